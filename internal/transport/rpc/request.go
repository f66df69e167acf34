package rpc

import (
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Request is one request being served. Msg and its payload are valid until
// the handler has returned and its answer was sent; a handler that keeps any
// of it longer copies it.
type Request struct {
	Peer *Peer
	Conn *ServerConn
	Msg  wire.Message

	id       uint64
	deadline time.Time
	began    meter.Instant // 0 if it is not counted
	held     int           // bytes of payload counted in Conn
	pooled   []byte
	buffers  [][]byte
	buffered int        // bytes of buffers counted in Conn
	charged  [sides]int // bytes counted in the ledger
	onSent   []func()
	local    chan localReply // not nil for a local request
	into     wire.Payloader  // of Client.Direct: the answer's payload goes there
}

// Buffer returns n bytes for the payload of the answer. They go back to a
// pool when the answer was sent. It waits while the answers that the
// connection has not taken hold too much, but never for a second buffer.
func (r *Request) Buffer(n int) []byte {
	c := r.Conn
	c.mu.Lock()
	for len(r.buffers) == 0 && !c.ended && c.full(n) {
		c.room.Wait()
	}
	c.buffers += n
	c.mu.Unlock()
	if len(r.buffers) == 0 {
		r.charge(answers, n, await)
	} else {
		r.overdraw(n)
	}
	return r.buffer(n)
}

// BufferNow is Buffer for a Quick: it returns nil instead of waiting.
func (r *Request) BufferNow(n int) []byte {
	if r.into != nil {
		return r.into.PayloadBuffer(n)
	}
	r.Conn.mu.Lock()
	if r.Conn.full(n) || !r.charge(answers, n, decline) {
		r.Conn.mu.Unlock()
		return nil
	}
	r.Conn.buffers += n
	r.Conn.mu.Unlock()
	return r.buffer(n)
}

// overdraw counts bytes of an answer that can not wait for capacity.
func (r *Request) overdraw(n int) {
	if !r.charge(answers, n, overdraw) {
		r.Conn.close(ashlar.E("serve", ashlar.Overloaded, r.Peer.Addr, errors.New("too many replies are waiting for the client to read them")))
	}
}

// buffer returns a buffer that was counted.
func (r *Request) buffer(n int) []byte {
	b := GetBuffer(n)
	r.buffers = append(r.buffers, b)
	r.buffered += n
	return b
}

// OnSent makes f be called when the answer was sent, or will never be. f must
// not block.
func (r *Request) OnSent(f func()) { r.onSent = append(r.onSent, f) }

// payloadBuffer returns where to receive the payload.
func (r *Request) payloadBuffer(n int) []byte {
	p, ok := r.Msg.(wire.Payloader)
	if !ok {
		return nil
	}
	b := GetBuffer(n)
	if presetPayload(r.Msg, b) {
		r.pooled = b
	} else {
		PutBuffer(b)
	}
	return p.PayloadBuffer(n)
}

func (r *Request) serve() {
	defer r.Conn.server.running.Done()
	if m, err := r.handle(); err != ErrLater { //nolint:errorlint // it is this very one, and r may be over
		r.answer(m, err)
	}
}

// Context returns a context that ends at the request's deadline or with its connection.
// The caller must call release when it no longer needs the context.
func (r *Request) Context() (ctx context.Context, release func()) {
	if r.deadline.IsZero() {
		return r.Conn.ctx, func() {}
	}
	return context.WithDeadline(r.Conn.ctx, r.deadline)
}

// handle calls the handler.
func (r *Request) handle() (wire.Message, error) {
	ctx, release := r.Context()
	defer release()
	if err := ctx.Err(); err != nil { // nobody waits for it any more
		return nil, err
	}
	return r.Conn.server.handler(r.Msg.Kind())(ctx, r)
}

// ErrLater is returned by a Handler that leaves it to somebody else to call
// Request.Answer, who may have done so already.
var ErrLater = errors.New("the request handler will send its reply later (an internal signal, not a failure)")

// Answer ends a request that a Quick took for Later, or a Handler by ErrLater. It does
// not block.
func (r *Request) Answer(m wire.Message, err error) { r.answer(m, err) }

// answer sends the reply, or notes that there is none to be sent.
func (r *Request) answer(m wire.Message, err error) {
	if r.local != nil {
		r.answerLocal(m, err)
		return
	}
	f := r.reply(m, err)
	if f == nil {
		return
	}
	r.Conn.mu.Lock()
	alone := r.Conn.inflight == 1
	r.Conn.mu.Unlock()
	_ = r.Conn.w.send(f, alone, 0) // a failed connection is being closed already
}

// reply returns the frame that answers the request, nil if none does.
func (r *Request) reply(m wire.Message, err error) *frame {
	r.count(m, err)
	if r.id == 0 { // one-way
		r.frameGone()
		return nil
	}
	h := header{flags: wire.FlagResponse, id: r.id}
	if err != nil {
		m = errorMessage(err)
		h.flags |= wire.FlagError
	} else if m == nil {
		m = new(wire.Empty)
	}
	f, err := newFrame(h, m)
	if err != nil {
		h.flags |= wire.FlagError
		if f, err = newFrame(h, errorMessage(ashlar.E("answer", kindOf(err), "", err))); err != nil {
			r.frameGone()
			r.Conn.close(err)
			return nil
		}
	}
	if n := f.size() - r.buffered; n > requestBytes {
		r.overdraw(n)
	}
	f.owner = r
	return f
}

// frameGone implements frameOwner: the answer was sent or dropped.
func (r *Request) frameGone() {
	for _, f := range r.onSent {
		f()
	}
	for _, b := range r.buffers {
		PutBuffer(b)
	}
	if r.pooled != nil {
		PutBuffer(r.pooled)
	}
	r.Conn.share.give(r.charged)
	r.Conn.give(r.held, r.buffered)
	r.onSent, r.buffers, r.pooled = nil, nil, nil
}
