package rpc

import (
	"errors"
	"net"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// writer sends frames on one connection. Frames queued while others are being
// written leave together in one writev. A frame that finds the connection
// idle is written by its own goroutine without ever blocking it: what the
// socket does not take at once is left to the writer's goroutine.
type writer struct {
	conn   net.Conn
	sealer frameEncoder   // used only by whoever set busy
	direct *socket.Writer // nil if conn is no socket; used only by whoever set busy
	failed func(error)    // told once of a write error; without mu
	wake   chan struct{}  // buffered 1
	stop   chan struct{}  // closed by fail

	wrote atomic.Uint64 // bytes, for noticing a stall

	mu     sync.Mutex
	err    error       // set once
	busy   bool        // somebody writes, or run was woken to
	queue  []*frame    // state frameQueued
	active []*frame    // state frameWriting; retired by whoever set busy
	rest   net.Buffers // what writeNow leaves of active to run
	bytes  int         // of queue

	// Used only by whoever set busy.
	one   [1]*frame
	spare []*frame
	out   *output // of active
}

var errQueueFull = errors.New("the connection's send queue is full, because the peer is not reading fast enough")

// newWriter returns a writer whose run method must be running.
func newWriter(l *link, failed func(error)) *writer {
	return &writer{conn: l.conn, sealer: l.out, direct: socket.NewWriter(l.conn), failed: failed, wake: make(chan struct{}, 1), stop: make(chan struct{})}
}

// send queues f, or writes it here if direct is asked for and nobody else is
// writing. limit bounds the bytes queued, 0 for no bound. f belongs to the
// writer from now on, also when an error is returned.
func (w *writer) send(f *frame, direct bool, limit int) error {
	w.mu.Lock()
	if err := w.err; err != nil || limit > 0 && w.bytes > 0 && w.bytes+f.size() > limit {
		f.state = frameDone
		w.mu.Unlock()
		f.gone()
		if err == nil {
			err = errQueueFull
		}
		return err
	}
	if direct && w.direct != nil && !w.busy {
		w.busy = true
		f.state = frameWriting
		w.one[0] = f
		w.active = w.one[:]
		w.mu.Unlock()
		w.writeNow()
		return nil
	}
	f.state = frameQueued
	w.queue = append(w.queue, f)
	w.bytes += f.size()
	start := !w.busy
	w.busy = true
	w.mu.Unlock()
	if start {
		w.wakeUp()
	}
	return nil
}

func (w *writer) wakeUp() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// hold queues f for flush, or for whoever is writing. f belongs to the writer.
func (w *writer) hold(f *frame) {
	w.mu.Lock()
	if w.err != nil {
		f.state = frameDone
		w.mu.Unlock()
		f.gone()
		return
	}
	f.state = frameQueued
	w.queue = append(w.queue, f)
	w.bytes += f.size()
	w.mu.Unlock()
}

// flush writes what is queued here, without blocking, unless somebody is writing.
func (w *writer) flush() {
	w.mu.Lock()
	if w.busy || len(w.queue) == 0 {
		w.mu.Unlock()
		return
	}
	w.busy = true
	if w.direct == nil || len(w.queue) > heldMax {
		w.mu.Unlock()
		w.wakeUp()
		return
	}
	w.activate()
	w.mu.Unlock()
	w.writeNow()
}

// activate takes the frames from the queue that are written next. mu must be held.
func (w *writer) activate() {
	n, size := 0, 0
	for _, f := range w.queue {
		if n > 0 && size+f.size() > batchMax {
			break
		}
		f.state = frameWriting
		n, size = n+1, size+f.size()
	}
	all := w.queue
	w.active, w.queue, w.spare = all[:n], append(w.spare, all[n:]...), nil
	clear(all[n:])
	w.bytes -= size
}

// encode returns what is to be written of the active frames. If they can not be encoded that is
// nothing, and the reader finds the connection closed.
func (w *writer) encode() net.Buffers {
	w.out = outputPool.Get().(*output)
	bufs, err := w.out.fill(w.sealer, w.active)
	if err != nil {
		_ = w.conn.Close()
	}
	return bufs
}

// writeNow writes the active frames, at most heldMax, as far as that does not
// block; run takes it from there, and meets the error if there is one. busy was
// set.
func (w *writer) writeNow() {
	bufs := w.encode()
	n := w.direct.Write(bufs)
	w.wrote.Add(uint64(n))
	w.mu.Lock()
	if rest := socket.Beyond(bufs, n); len(rest) > 0 && w.err == nil {
		w.takeOver(&rest)
		w.rest = rest
		w.mu.Unlock()
		w.wakeUp()
		return
	}
	var done [heldMax]*frame
	batch := w.retire()
	k := copy(done[:], batch)
	clear(batch)
	if &batch[0] != &w.one[0] { // the array of one is not the queue's to grow into
		w.spare = batch[:0]
	}
	more := len(w.queue) > 0
	w.busy = more
	w.mu.Unlock()
	for _, f := range done[:k] {
		f.gone()
	}
	if more {
		w.wakeUp()
	}
}

// retire marks the active frames done and returns them; the caller calls gone
// on each after it has released mu, which must be held.
func (w *writer) retire() []*frame {
	batch := w.active
	for _, f := range batch {
		f.state = frameDone
		if f.free != nil {
			close(f.free)
			f.free = nil
		}
	}
	w.out.recycle()
	w.active, w.out = nil, nil
	return batch
}

// gone tells the owner and gives the frame back.
func (f *frame) gone() {
	if o := f.owner; o != nil {
		f.owner = nil
		o.frameGone()
	}
	f.recycle()
}

// run writes what is queued until fail.
func (w *writer) run() {
	for {
		select {
		case <-w.wake:
			for w.batch() {
			}
		case <-w.stop:
			w.mu.Lock()
			var left []*frame
			if w.rest != nil {
				w.rest = nil
				left = w.retire()
			}
			w.mu.Unlock()
			for _, f := range left {
				f.gone()
			}
			return
		}
	}
}

// batch writes what is queued, up to batchMax; false means there was nothing.
func (w *writer) batch() bool {
	w.mu.Lock()
	if bufs := w.rest; bufs != nil {
		w.rest = nil
		w.mu.Unlock()
		return w.writeOut(bufs)
	}
	w.mu.Unlock()
	runtime.Gosched() // whoever can run now may have a frame for this batch
	w.mu.Lock()
	if w.err != nil || len(w.queue) == 0 {
		w.busy = false
		w.mu.Unlock()
		return false
	}
	w.activate()
	w.mu.Unlock()
	return w.writeOut(w.encode())
}

// writeOut writes bufs and retires the active frames. A write deadline in the
// past is how detach asks for borrowed memory back.
func (w *writer) writeOut(bufs net.Buffers) bool {
	var failure error
	if w.direct != nil && len(bufs) <= socket.BuffersMax { // what is left after that blocks
		n := w.direct.Write(bufs)
		w.wrote.Add(uint64(n))
		bufs = socket.Beyond(bufs, n)
	}
	for len(bufs) > 0 {
		n, err := bufs.WriteTo(w.conn)
		w.wrote.Add(uint64(n))
		if err == nil {
			break
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			failure = err
			break
		}
		// The deadline goes before the requests are looked at: one that comes
		// later sets it again.
		_ = w.conn.SetWriteDeadline(time.Time{})
		w.mu.Lock()
		w.takeOver(&bufs)
		w.mu.Unlock()
	}
	w.mu.Lock()
	batch := w.retire()
	w.mu.Unlock()
	for i, f := range batch {
		batch[i] = nil
		f.gone()
	}
	if len(batch) > 0 && &batch[0] != &w.one[0] { // the array of one is not the queue's to grow into
		w.spare = batch[:0]
	}
	if failure != nil {
		w.fail(failure)
		w.failed(failure)
		return false
	}
	return true
}

// takeOver copies what is left to send of the active frames into private
// memory, if anyone asked for theirs. mu must be held.
func (w *writer) takeOver(bufs *net.Buffers) {
	asked := false
	for _, f := range w.active {
		asked = asked || f.free != nil
	}
	if !asked {
		return
	}
	private := slices.Concat(*bufs...)
	*bufs = net.Buffers{private}
	for _, f := range w.active {
		if f.free != nil {
			close(f.free)
			f.free = nil
		}
		f.payload = nil
	}
}

// fail stops the writer: what is queued is dropped and send returns err.
func (w *writer) fail(err error) {
	w.mu.Lock()
	if w.err != nil {
		w.mu.Unlock()
		return
	}
	w.err = err
	dropped := w.queue
	w.queue, w.bytes = nil, 0
	for _, f := range dropped {
		f.state = frameDone
	}
	close(w.stop)
	w.mu.Unlock()
	for _, f := range dropped {
		f.gone()
	}
}

// detach returns when f's payload is not read any more: a queued frame is
// dropped, one being written is taken over. f must have been lent a payload.
func (w *writer) detach(f *frame) {
	w.mu.Lock()
	switch f.state {
	case frameQueued:
		for i, q := range w.queue {
			if q == f {
				w.queue = append(w.queue[:i], w.queue[i+1:]...)
				w.bytes -= f.size()
				break
			}
		}
		f.state = frameDone
		w.mu.Unlock()
		f.gone()
	case frameWriting:
		if f.payload == nil { // taken over before
			w.mu.Unlock()
			return
		}
		if f.free == nil {
			f.free = make(chan struct{})
		}
		free := f.free
		w.mu.Unlock()
		_ = w.conn.SetWriteDeadline(time.Unix(1, 0))
		<-free
	default:
		w.mu.Unlock()
	}
}

// queued returns the bytes waiting to be written.
func (w *writer) queued() (n int, busy bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.bytes, w.busy
}
