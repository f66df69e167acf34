package rpc

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ServerConn is the serving side of one connection, or of the calls that one
// Client of the same process makes.
type ServerConn struct {
	server *Server
	number uint64 // in Server.conns
	slot   *socket.Slot
	peer   *Peer
	conn   net.Conn // nil for a local one
	link   *link
	share  *share
	w      *writer
	ctx    context.Context
	cancel context.CancelFunc
	value  atomic.Value
	tab    meter.Tab

	mu       sync.Mutex
	room     sync.Cond // signalled when one of the counts below falls, and at the end
	inflight int
	payload  int // bytes of request payloads
	buffers  int // bytes out of Request.Buffer
	ended    bool

	// Of the reader: here.go says who that is.
	br      *bufio.Reader
	scratch []byte
	held    int // answers that are queued and not flushed
	crowd   crowd
	lasts   lasting

	role     atomic.Uint64
	roleSeen uint64 // of Server.relieve

	stalled   int    // ticks without progress; of Server.watch
	wroteSeen uint64 // of Server.watch
}

func newServerConn(s *Server, p *Peer, l *link) *ServerConn {
	sc := &ServerConn{server: s, peer: p, link: l}
	sc.room.L = &sc.mu
	sc.ctx, sc.cancel = context.WithCancel(s.ctx)
	if l != nil {
		sc.conn = l.conn
		sc.w = newWriter(l, sc.close)
		sc.br = bufio.NewReaderSize(l.in, readBuffer)
	}
	return sc
}

type boxed struct{ v any }

// Value returns what SetValue set last, nil before.
func (c *ServerConn) Value() any {
	b, _ := c.value.Load().(boxed)
	return b.v
}

// SetValue attaches a handler's state to the connection.
func (c *ServerConn) SetValue(v any) { c.value.Store(boxed{v}) }

// Closed is closed when the connection is.
func (c *ServerConn) Closed() <-chan struct{} { return c.ctx.Done() }

func (c *ServerConn) close(err error) {
	c.cancel()
	c.mu.Lock()
	c.ended = true
	c.room.Broadcast()
	c.mu.Unlock()
	c.share.close()
	if c.conn != nil {
		c.w.fail(err)
		_ = c.conn.Close()
	}
}

// alive is called at every tick of Server.watch.
func (c *ServerConn) alive() {
	c.mu.Lock()
	working := c.inflight > 0
	c.mu.Unlock()
	if working || c.link.privacy.untold() {
		c.sayAlive()
	}
	_, busy := c.w.queued()
	if n := c.w.wrote.Load(); n != c.wroteSeen || !busy {
		c.wroteSeen, c.stalled = n, 0
	} else if c.stalled++; time.Duration(c.stalled)*aliveEvery >= stalledMax {
		c.close(ashlar.E("serve", ashlar.Timeout, c.peer.Addr, errors.New("the client has stopped reading replies")))
	}
}

func (c *ServerConn) sayAlive() {
	if f, err := newFrame(header{kind: kindAlive, flags: wire.FlagResponse}, nil); err == nil {
		_ = c.w.send(f, false, 0) // a failed connection is being closed already
	}
}

// drained tells whether the reader has read all that was received.
func (c *ServerConn) drained() bool { return c.br.Buffered() == 0 && c.link.raw.Buffered() == 0 }

// take waits until one more request with a payload of n bytes may be held.
func (c *ServerConn) take(n int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.ended && (c.inflight >= InflightMax || c.payload > 0 && c.payload+n > PayloadBytesMax) {
		if c.held > 0 { // answers leave first: what there is to wait for may take long
			c.mu.Unlock()
			c.flush()
			c.mu.Lock()
			continue
		}
		c.room.Wait()
	}
	if c.ended {
		return false
	}
	c.inflight++
	c.payload += n
	return true
}

func (c *ServerConn) give(payload, buffers int) {
	c.mu.Lock()
	c.inflight--
	c.payload -= payload
	c.buffers -= buffers
	c.room.Broadcast()
	c.mu.Unlock()
}

// readLoop serves the connection until it fails. It returns false if another
// goroutine goes on.
func (c *ServerConn) readLoop() bool {
	if c.held > 0 { // of who was relieved
		c.flush()
	}
	for {
		err := c.readRequest()
		if err == errRelieved { //nolint:errorlint // it is this very one
			return false
		}
		if c.held > 0 && (err != nil || c.held >= heldMax || !holdsRequest(c.br)) {
			c.flush()
		}
		if err == nil {
			continue
		}
		c.close(err)
		if garbled(err) {
			c.server.garbage(c.peer.Addr, "closed a client connection because the client sent invalid data", err)
		}
		return true
	}
}

// hold answers a request by the next flush.
func (c *ServerConn) hold(r *Request, m wire.Message, err error) {
	if f := r.reply(m, err); f != nil {
		c.w.hold(f)
		c.held++
	}
}

func (c *ServerConn) flush() {
	c.held = 0
	c.w.flush()
}

// readRequest reads one frame and starts its handler. An error ends the
// connection; a request that merely makes no sense is answered with one.
func (c *ServerConn) readRequest() error {
	br := c.br
	hb, err := br.Peek(wire.HeaderSize)
	if err != nil {
		return err
	}
	var h header
	if err := h.parse(hb); err != nil {
		return err
	}
	if h.flags != 0 {
		return ashlar.E("frame", ashlar.Corrupt, "", fmt.Errorf("the request has invalid flags %#x (a bug or version mismatch in the sender)", h.flags))
	}
	if _, err := br.Discard(wire.HeaderSize); err != nil {
		return err
	}
	r := c.admit(&h)
	if r == nil {
		return net.ErrClosed
	}
	body, err := readBody(br, int(h.body), &c.scratch)
	if err != nil {
		r.frameGone()
		return err
	}
	if r.Msg = wire.New(h.kind); r.Msg == nil {
		err = wire.UnknownKind(h.kind)
	} else if c.server.handler(h.kind) == nil {
		err = ashlar.E("request", ashlar.Unsupported, fmt.Sprintf("kind %d", h.kind), nil)
	} else {
		err = wire.Decode(body, r.Msg)
	}
	var dst []byte
	if err == nil && h.payload > 0 {
		if dst = r.payloadBuffer(int(h.payload)); len(dst) != int(h.payload) {
			err = ashlar.E("request", ashlar.Corrupt, "", fmt.Errorf("message kind %d has an unexpected payload (a bug or version mismatch in the sender)", h.kind))
		}
	}
	if err != nil {
		if _, derr := br.Discard(int(h.payload)); derr != nil {
			r.frameGone()
			return derr
		}
		r.answer(nil, err)
		return nil
	}
	if _, err := io.ReadFull(br, dst); err != nil {
		r.frameGone()
		return err
	}
	r.arrived()
	if h.deadline > 0 {
		r.deadline = time.Now().Add(time.Duration(h.deadline) * time.Millisecond)
	}
	return c.dispatch(r)
}

// admit waits until there is capacity for a request; nil if the connection ends first.
func (c *ServerConn) admit(h *header) *Request {
	if !c.take(int(h.payload)) {
		return nil
	}
	r := &Request{Peer: c.peer, Conn: c, id: h.id, held: int(h.payload)}
	if n := requestBytes + int(h.body+h.payload); !r.charge(requests, n, decline) {
		c.flush()
		if r.charge(requests, n, await); c.ctx.Err() != nil {
			r.frameGone()
			return nil
		}
	}
	return r
}

// dispatch has a request served that was read.
func (c *ServerConn) dispatch(r *Request) error {
	if err := c.server.vet(r); err != nil {
		c.hold(r, nil, err)
		return nil
	}
	if q := c.server.quick[r.Msg.Kind()]; q != nil && r.pooled == nil {
		switch m, err, what := q(r, c.drained()); what {
		case Answered:
			c.hold(r, m, err)
			return nil
		case Later:
			return nil
		}
	}
	if c.serves(r) {
		return c.serveHere(r)
	}
	c.server.run(r)
	return nil
}

// holdsRequest tells whether a whole request was received that is not read yet.
func holdsRequest(br *bufio.Reader) bool {
	if br.Buffered() < wire.HeaderSize {
		return false
	}
	b, _ := br.Peek(wire.HeaderSize)
	var h header
	return h.parse(b) == nil && br.Buffered() >= wire.HeaderSize+int(h.body)+int(h.payload)
}

// full tells whether n more bytes out of Request.Buffer are too many. mu must be
// held.
func (c *ServerConn) full(n int) bool { return c.buffers > 0 && c.buffers+n > PayloadBytesMax }

// readBody reads n bytes into memory that is valid until the next call.
func readBody(br *bufio.Reader, n int, scratch *[]byte) ([]byte, error) {
	if n > cap(*scratch) {
		*scratch = make([]byte, max(n, 4<<10))
	}
	b := (*scratch)[:n]
	if cap(*scratch) > headKept {
		*scratch = nil
	}
	_, err := io.ReadFull(br, b)
	return b, err
}
