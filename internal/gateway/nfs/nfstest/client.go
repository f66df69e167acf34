// Package nfstest is a client of NFS 4.1 (RFC 8881) and NFS 3 (v3.go) for tests and benchmarks, of any server. It shares
// no code with package nfs and caches only in ReadCached. It recovers as a hard mount of Linux does:
//
//   - When a connection ends, calls without an answer are sent by the next, in the same slots and with the
//     same numbers.
//   - What is answered with DELAY or GRACE is asked for again after a pause.
//   - When the server does not know the session, all calls in it are waited for. Then the client makes another
//     with the client id that it has, and goes on with its state ids.
//   - Writes that are not committed are sent again if the server's verifier has changed.
//
// Unlike Linux it neither reclaims nor opens anew: state that the server has lost is ErrLost.
//
// A Client may be used by several goroutines. Mutexes are leaves, and nobody waits while holding one.
package nfstest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Config says what is mounted.
type Config struct {
	// Dial connects to the server. After an error it is called again, for as long as somebody waits.
	Dial func(ctx context.Context) (net.Conn, error)
	// Name tells the client from others. One with the name of an earlier one is that one, started anew.
	Name string
	// Path is the directory.
	Path string
	// Slots is how many calls are under way at most, if the server allows as many: up to 64, which 0 means too.
	Slots int
	// Timeout is how long an answer is waited for before the connection is given up for another; 0 is for ever.
	Timeout time.Duration
	// Callbacks gives the client a back channel. Lock then waits to be notified, and ReadCached asks for delegations.
	Callbacks bool
	// Version3 makes the client speak NFS 3.
	Version3 bool
	// NoRenewal makes the client send nothing by itself, so its lease expires while it is idle.
	NoRenewal bool
}

// Counts says what a client has recovered from.
type Counts struct {
	Retransmitted int64 // calls that were sent again by another connection
	Delayed       int64 // answers that said to ask again
	Sessions      int64 // after the first
	Rewritten     int64 // writes that were sent again for another verifier
}

// renewEvery is well within the lease of every server.
const renewEvery = 15 * time.Second

// Client is a mount, as one user uses it.
type Client struct {
	*mount
	uid uint32
}

// mount is what all users share.
type mount struct {
	transport
	root     Handle
	verifier [8]byte
	session  atomic.Pointer[session]

	recovering chan struct{} // a mutex, of the next two
	id         uint64
	createSeq  uint32

	cache   cache
	waiters sync.Map // of lockWaiter to chan struct{}

	delayed, sessions, rewritten atomic.Int64

	mu     sync.Mutex
	owners uint64   // how many there are
	idle   []uint64 // those that have no file open
}

// Mount begins a session, as root.
func Mount(ctx context.Context, conf Config) (*Client, error) {
	conf.Slots = min(cmp.Or(conf.Slots, slotsMax), slotsMax)
	c := &Client{mount: &mount{recovering: make(chan struct{}, 1)}}
	c.init(conf)
	c.serve = c.calledBack
	rand.Read(c.verifier[:]) // never fails
	var err error
	if conf.Version3 {
		err = c.mount3(ctx)
	} else if err = c.establish(ctx); err == nil {
		err = c.findRoot(ctx)
	}
	if err != nil {
		c.Abandon()
		return nil, fmt.Errorf("mount %s: %w", conf.Path, err)
	}
	if !conf.Version3 && !conf.NoRenewal {
		c.StartRenewal()
	}
	return c, nil
}

func (c *Client) findRoot(ctx context.Context) error {
	err := c.do(ctx, reads, func(q *call) { q.op(opPutRootFH).op(opGetFH) }, func(r *reply) {
		r.op(opPutRootFH)
		c.root = r.handle()
	})
	for name := range strings.SplitSeq(c.conf.Path, "/") {
		if name != "" && err == nil {
			var a Attr
			a, err = c.Lookup(ctx, c.root, name)
			c.root = a.Handle
		}
	}
	return err
}

// StartRenewal undoes Config.NoRenewal.
func (c *Client) StartRenewal() { c.tasks.Go(c.renew) }

// renew keeps the lease.
func (c *Client) renew() {
	for pause(c.lifetime, renewEvery) == nil {
		_ = c.Renew(c.lifetime) // the next call is told the same
	}
}

// Root returns the directory that was mounted.
func (c *Client) Root() Handle { return c.root }

// As returns the same mount as another user uses it, whose group is root's.
func (c *Client) As(uid uint32) *Client { return &Client{c.mount, uid} }

// Counts returns what the mount has recovered from so far.
func (c *Client) Counts() Counts {
	return Counts{c.retransmitted.Load(), c.delayed.Load(), c.sessions.Load(), c.rewritten.Load()}
}

// Unmount has the server forget the client, all of whose files must be closed.
func (c *Client) Unmount(ctx context.Context) error {
	defer c.Abandon()
	if c.Version3() {
		return c.freeAll(ctx)
	}
	if err := c.returnAll(ctx); err != nil {
		return err
	}
	if err := acquire(ctx, c.recovering); err != nil {
		return err
	}
	if err := c.destroySession(ctx, c.session.Load()); err != nil {
		return err
	}
	err := c.alone(ctx, opDestroyClientID, func(q *call) { q.Uint64(c.id) }, func(*reply) {})
	if errors.Is(err, errStaleClientID) { // the first answer was lost
		return nil
	}
	return err
}

// Abandon ends the mount without a word to the server, as the death of its machine does.
func (c *Client) Abandon() { c.close() }
