package rpc

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// target is one address with the connections to it.
type target struct {
	client *Client
	addr   string

	mu      sync.Mutex
	conns   [classes][2]*clientConn
	dials   [classes][2]*dialing
	trouble [classes]trouble
	// replaced are those that have lost their slot, and wait for answers.
	replaced [classes][]*clientConn
}

// trouble is the backoff of a class: the ticket of data connections may be
// refused where others are let in.
type trouble struct {
	err    error // of the last attempt, nil after a success
	length time.Duration
	until  clock.Time
}

// dialing is a connection attempt that any number of callers wait for.
type dialing struct {
	done chan struct{}
	conn *clientConn
	err  error
}

// live returns the connections of a class.
func (t *target) live(k class) []*clientConn {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := slices.Clone(t.replaced[k])
	for _, c := range t.conns[k] {
		if c != nil {
			out = append(out, c)
		}
	}
	return out
}

// first returns a connection of a class if there is one.
func (t *target) first(k class) *clientConn {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.conns[k] {
		if c != nil {
			return c
		}
	}
	return nil
}

// get returns a connection for a message. It waits for a new one if there is none.
func (t *target) get(ctx context.Context, m wire.Message) (*clientConn, error) {
	k := classOf(m)
	t.mu.Lock()
	best, empty := t.pick(k, isSmall(m))
	if best != nil {
		t.mu.Unlock()
		return best, nil
	}
	if left := t.trouble[k].until.Sub(t.client.o.Clock.Now()); t.trouble[k].err != nil && left > 0 {
		err := t.trouble[k].err
		t.mu.Unlock()
		clock.Sleep(ctx, t.client.o.Clock, min(left, backoffPause))
		return nil, err
	}
	d := t.dial(k, empty)
	t.mu.Unlock()
	select {
	case <-d.done:
		return d.conn, d.err
	case <-ctx.Done():
		err := contextError(ctx, t.addr)
		return nil, ashlar.E("call", ashlar.KindOf(err), t.addr, &unsent{errors.New("the connection is still being established")})
	}
}

// dial starts an attempt for a slot unless one is under way. mu must be held.
func (t *target) dial(k class, slot int) *dialing {
	if d := t.dials[k][slot]; d != nil {
		return d
	}
	d := &dialing{done: make(chan struct{})}
	c := t.client
	if !c.begin() {
		d.err = ErrClosed
		close(d.done)
		return d
	}
	t.dials[k][slot] = d
	go func() {
		defer c.tasks.Done()
		conn, err := t.connect(k)
		t.mu.Lock()
		t.dials[k][slot] = nil
		if err != nil {
			d.err = t.failed(k, err)
		} else {
			t.trouble[k] = trouble{}
			if old := t.conns[k][slot]; old != nil {
				old.replaced = c.o.Clock.Now()
				t.replaced[k] = append(t.replaced[k], old)
			}
			t.conns[k][slot] = conn
			d.conn = conn
		}
		t.mu.Unlock()
		close(d.done)
		if conn != nil {
			conn.start(func() { t.remove(k, slot, conn) })
			if c.ctx.Err() != nil { // Close may have missed it
				conn.close(ErrClosed)
			}
		}
	}()
	return d
}

// failed notes a failure and begins or lengthens the backoff. mu must be held.
func (t *target) failed(k class, err error) error {
	limit := backoffSilent
	kind := kindOf(err)
	if socket.Short(err) { // no descriptors, or no memory: that says nothing of who is called
		kind = ashlar.Overloaded
	}
	if socket.Refused(err) || kind == ashlar.NotReady || kind == ashlar.Overloaded {
		limit = backoffRefused
	}
	tr := &t.trouble[k]
	tr.length = min(max(2*tr.length, backoffMin), limit)
	tr.until = t.client.o.Clock.Now().Add(tr.length)
	switch kind {
	case ashlar.Auth, ashlar.Version, ashlar.WrongCluster, ashlar.NotReady, ashlar.Fenced, ashlar.NoSession, ashlar.Overloaded:
	default:
		kind = ashlar.Unreachable
	}
	if e, ok := errors.AsType[*ashlar.Error](err); ok && kind == ashlar.Auth && e.Op == "handshake" && e.Err != nil {
		err = e.Err // the kind is said once
	}
	tr.err = ashlar.E("connect", kind, t.addr, &unsent{err})
	return tr.err
}

// pardon ends the backoff of a class if the server was there and refused what it was shown.
func (t *target) pardon(k class) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if tr := &t.trouble[k]; tr.err != nil && kindOf(tr.err) != ashlar.Unreachable {
		*tr = trouble{}
	}
}

func (t *target) remove(k class, slot int, conn *clientConn) {
	t.mu.Lock()
	if t.conns[k][slot] == conn {
		t.conns[k][slot] = nil
	}
	t.replaced[k] = slices.DeleteFunc(t.replaced[k], func(c *clientConn) bool { return c == conn })
	t.mu.Unlock()
}

// connect makes one connection and runs the hooks on it.
func (t *target) connect(k class) (*clientConn, error) {
	c := t.client
	conn, err := c.dial(c.ctx, t.addr, k)
	if err != nil {
		if ashlar.KindOf(err) != ashlar.Other {
			c.log.Warn("the handshake with a server failed", "addr", t.addr, "err", err)
		}
		return nil, err
	}
	c.tasks.Go(conn.w.run)
	c.tasks.Go(conn.readLoop)
	if k != classData {
		return conn, nil
	}
	c.mu.Lock()
	hooks := c.hooks
	c.mu.Unlock()
	if err := conn.attach(c.ctx, hooks); err != nil {
		conn.close(err)
		return nil, err
	}
	return conn, nil
}
