package rpc

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A connection that is outdated is replaced without a call noticing: another is made and takes
// its slot, and it is closed when the last call on it is answered.

const (
	// renewAfter is how long a connection stays for which the server had no certificate.
	renewAfter = 2 * time.Second
	// reloadEvery is how often a client reads the trust file of its node.
	reloadEvery = 500 * time.Millisecond
	// replacedMin is how long one stays at least that was replaced: the masters show a node as
	// gone while the connection of its last renewal is.
	replacedMin = 3 * time.Second
)

var errReplaced = errors.New("a newer connection has replaced this connection")

// changes returns a channel that has a value after a key ring has changed.
func changes(r *trust.KeyRing) (changed <-chan struct{}, stop func()) {
	ch := make(chan struct{}, 1)
	return ch, r.OnChange(func() {
		select {
		case ch <- struct{}{}:
		default:
		}
	})
}

// admits tells why a server is not spoken to. To callers it is one that is down: nothing is
// wrong with what they have shown, and other servers will do.
func admits(r *trust.KeyRing, server *Peer) error {
	if err := r.Admits(&server.Principal, server.Addr); err != nil {
		return ashlar.E("", ashlar.Unreachable, "", errors.New(err.Error()))
	}
	return nil
}

// outdated tells whether the connection rests on the secret although certificates might do, or on a CA
// that is being replaced, or its keys are worn.
func (c *clientConn) outdated() bool {
	if _, ok := c.link.out.(*tlsStream); ok && max(c.link.received.Load(), c.w.wrote.Load()) > tlsBytesMax {
		return true
	}
	own := c.client.id.KeyRing.Credential()
	if own == nil || c.peer.Principal.Kind != wire.PrincipalSecret && own.Of(c.peer.Principal.Authority) {
		return false
	}
	return own != c.credential || c.client.o.Clock.Now().Sub(c.made) >= renewAfter
}

// followNode reloads the credentials of a client that acts as the node of its machine. A hung disk
// can block it, so Close does not wait for it.
func (c *Client) followNode() {
	for clock.Sleep(c.ctx, c.o.Clock, reloadEvery) {
		c.id.KeyRing.Reload()
	}
}

// KeyRing returns the client's credentials.
func (c *Client) KeyRing() *trust.KeyRing { return c.id.KeyRing }

// GoOnce runs f in the background until the client is closed. It does nothing if it was called before.
func (c *Client) GoOnce(f func(context.Context)) (started bool) {
	if c.background.Swap(true) || !c.begin() {
		return false
	}
	go func() {
		defer c.tasks.Done()
		f(c.ctx)
	}()
	return true
}

// renew begins to replace the connections that are outdated, and closes those that were and
// have nothing left to do.
func (t *target) renew() {
	t.mu.Lock()
	for k := range classes {
		for slot, c := range t.conns[k] {
			if c != nil && c.outdated() {
				t.dial(k, slot)
			}
		}
	}
	replaced := slices.Concat(t.replaced[:]...)
	t.mu.Unlock()
	for _, c := range replaced {
		if t.client.o.Clock.Now().Sub(c.replaced) < replacedMin {
			continue
		}
		c.closeIf(errReplaced, func() bool {
			_, busy := c.w.queued()
			return len(c.slots) == 0 && !busy
		})
	}
}
