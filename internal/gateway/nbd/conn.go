package nbd

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// conn is a connection that has chosen an export (Transmission).
//
// Its workers use the leader/followers pattern. The worker that has read a request passes the reader role to another
// worker, and then executes the request and sends its reply. A request therefore needs one handover and no queue.
type conn struct {
	server *Server
	ctx    context.Context
	net    net.Conn
	share  *share
	open   *opened
	dev    Device

	lastRead chan struct{}       // closed when no more requests are read
	delayed  *semaphore.Weighted // connDelayedMax

	structured bool
	status     bool // base:allocation was chosen

	workers    sync.WaitGroup
	readerRole chan struct{} // closed after the last request
	waiting    atomic.Int32  // workers that wait for the reader role

	// Only the worker with the reader role uses these.
	r       *bufio.Reader
	head    [requestHeader]byte
	started int   // workers
	ended   error // why no more is read
	goodbye bool  // the client has sent NBD_CMD_DISC

	wrote    atomic.Bool // the client has sent a change
	reported uint64      // the losses that need no more report; guarded by open.loss.mu

	memory *semaphore.Weighted // connMemoryMax

	mu      sync.Mutex
	ready   []*task // answered, not yet sent
	sending bool    // somebody sends, and will send what is ready

	// Of whoever sends.
	spare  []*task        // alternates with ready (double buffering)
	vec    net.Buffers    // the replies at hand
	left   net.Buffers    // what of vec is not sent yet
	quick  *socket.Writer // nil if the connection is no socket
	broken bool           // the client takes no more replies
}

func newConn(ctx context.Context, h *handshake) *conn {
	return &conn{
		server: h.server, ctx: ctx, net: h.net, share: h.share, open: h.dev, dev: h.dev.dev,
		structured: h.structured, status: h.meta == h.share, r: h.r,
		lastRead: make(chan struct{}), delayed: semaphore.NewWeighted(connDelayedMax),
		readerRole: make(chan struct{}, 1), memory: semaphore.NewWeighted(connMemoryMax),
		quick: socket.NewWriter(h.net), reported: h.dev.loss.confirmed.Load(),
	}
}

// run serves until the client leaves, breaks the protocol or is gone, or the
// server stops, and every request that was read is done.
func (c *conn) run() error {
	c.started = 1
	c.readerRole <- struct{}{}
	c.work()
	c.workers.Wait()
	clean := c.goodbye && !c.broken
	c.open.goodbye.Store(clean)
	if clean && c.reported > c.open.loss.confirmed.Load() {
		c.open.loss.mu.Lock()
		c.confirmLosses()
		c.open.loss.mu.Unlock()
	}
	if !clean || c.wrote.Load() { // a probe such as nbdinfo says nothing about the writer
		c.share.interrupted.Store(!clean)
	}
	return c.ended
}

// work alternates between reading a request and executing it.
func (c *conn) work() {
	for {
		c.waiting.Add(1)
		_, ok := <-c.readerRole
		if c.waiting.Add(-1); !ok {
			return
		}
		t, err := c.next()
		if err != nil {
			if !errors.Is(err, io.EOF) {
				c.ended = err
			}
			close(c.readerRole)
			close(c.lastRead)
			return
		}
		c.passReaderRole()
		c.serve(t)
	}
}

// passReaderRole lets another worker read. The number of workers is the peak number of concurrent requests.
func (c *conn) passReaderRole() {
	if c.waiting.Load() == 0 && c.started < connRequestsMax {
		c.started++
		c.workers.Go(c.work)
	}
	c.readerRole <- struct{}{}
}

// next reads a request with its data. The caller has the reader role.
func (c *conn) next() (*task, error) {
	if _, err := io.ReadFull(c.r, c.head[:]); err != nil {
		return nil, err
	}
	r, ok := parseRequest(&c.head)
	if !ok || r.cmd == cmdWrite && r.n > payloadMax {
		return nil, errRules
	}
	if r.cmd == cmdDisconnect {
		c.goodbye = true
		return nil, io.EOF
	}
	if r.cmd == cmdWrite || r.cmd == cmdWriteZeroes || r.cmd == cmdTrim {
		c.wrote.Store(true)
	}
	code := c.check(r)
	size := 0
	if code == 0 {
		size = r.buffer()
	}
	t, err := c.newTask(size)
	if err != nil {
		return nil, err
	}
	t.request, t.code = r, code
	if r.cmd == cmdWrite {
		if code == 0 {
			err = c.receive(t.data(int(r.n)))
		} else {
			_, err = c.r.Discard(int(r.n))
		}
	}
	if err != nil {
		c.free(t)
		return nil, err
	}
	return t, nil
}

// receive reads the data of a write. Who takes long over it is given up, if that is so much that
// others could have to wait for the memory.
func (c *conn) receive(p []byte) error {
	if len(p) > memoryMax/connectionsMax/2 {
		defer time.AfterFunc(timeFor(len(p)), func() { _ = c.net.SetReadDeadline(time.Unix(1, 0)) }).Stop()
	}
	_, err := io.ReadFull(c.r, p)
	return err
}

// timeFor is how long so many bytes may take.
func timeFor(bytes int) time.Duration { return stallMax + time.Duration(bytes>>20)*time.Second }

// answer sends a reply, or leaves that to whoever is sending.
func (c *conn) answer(t *task) {
	c.mu.Lock()
	c.ready = append(c.ready, t)
	if c.sending {
		c.mu.Unlock()
		return
	}
	c.sending = true
	for len(c.ready) > 0 {
		batch := c.ready
		c.ready = c.spare
		c.mu.Unlock()
		c.send(batch)
		for i, t := range batch {
			c.free(t)
			batch[i] = nil
		}
		c.spare = batch[:0]
		c.mu.Lock()
	}
	c.sending = false
	c.mu.Unlock()
}

// send writes replies, in one system call if the client keeps up.
func (c *conn) send(batch []*task) {
	if c.broken {
		return
	}
	c.vec = c.vec[:0]
	for _, t := range batch {
		if t.hangUp {
			c.hangUp()
			return
		}
		c.vec = append(c.vec, t.out)
	}
	c.left = c.vec
	if c.quick != nil {
		c.left = socket.Beyond(c.left, c.quick.Write(c.vec[:min(len(c.vec), socket.BuffersMax)]))
	}
	if len(c.left) > 0 && c.wait() != nil {
		c.hangUp()
	}
}

// wait writes what is left, however long that takes a client that goes on taking
// it. Whoever takes nothing for stallMax is given up: others wait for the memory.
func (c *conn) wait() error {
	bytes := 0
	for _, b := range c.left {
		bytes += len(b)
	}
	if err := c.net.SetWriteDeadline(time.Now().Add(timeFor(bytes))); err != nil {
		return err
	}
	if _, err := c.left.WriteTo(c.net); err != nil {
		return err
	}
	return c.net.SetWriteDeadline(time.Time{})
}

// hangUp ends the connection without another word. What is being done goes on.
func (c *conn) hangUp() {
	c.broken = true
	_ = c.net.SetReadDeadline(time.Unix(1, 0))
}
