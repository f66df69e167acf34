package sim

import (
	"bytes"
	"io"
	"net"
	"os"
	"slices"
	"syscall"
	"time"
)

// endpoint is one end of a connection. Network.mu guards all of it.
type endpoint struct {
	n               *Network
	host            *host
	remote          string // the other machine
	local, far      string // addresses
	farHost         *host
	link            *link // to the other machine
	peer            *endpoint
	readBy, writeBy deadline

	// What this end sends: segments on their way, in order.
	queue   []*segment
	flying  int       // bytes sent and not read at the other end
	last    time.Time // when the newest segment arrives
	blocked uint64    // counts the times that the way was blocked

	// What it has received.
	incoming bytes.Buffer // sent by the other end and not read
	arrived  int          // how many of these bytes can be read
	eof      bool
	wake     chan struct{} // closed when something changed; nil while no goroutine waits

	err    error // the connection is broken
	closed bool  // by this process, or its end
}

// segment is what one write sent, or the end of the stream.
type segment struct {
	size  int
	fin   bool
	reset bool
	at    time.Time
	armed bool
}

func newEndpoint(n *Network, h *host, remote, local, far string) *endpoint {
	e := &endpoint{n: n, host: h, remote: remote, local: local, far: far, farHost: n.host(remote), link: n.link(h.name, remote)}
	h.ends = append(h.ends, e)
	return e
}

// signal wakes who waits at this end.
func (e *endpoint) signal() {
	if e.wake != nil {
		close(e.wake)
		e.wake = nil
	}
}

// forget takes the end out of its machine.
func (e *endpoint) forget() {
	if i := slices.Index(e.host.ends, e); i >= 0 {
		e.host.ends = slices.Delete(e.host.ends, i, i+1)
	}
}

// gone ends this end without a word to the other.
func (e *endpoint) gone() {
	e.forget()
	if e.err == nil {
		e.err = syscall.ECONNRESET
	}
	e.queue = nil
	e.signal()
}

// fail breaks this end. One that is closed has something to send still, or is broken
// already.
func (e *endpoint) fail(err error) {
	if e.err != nil || e.closed && len(e.queue) == 0 {
		return
	}
	e.n.trace.add("broken %s %s %v", e.local, e.far, err)
	e.err = err
	e.gone()
}

// blockedNow tells whether nothing this end sends is taken.
func (e *endpoint) blockedNow() bool {
	return e.link.cut || !e.farHost.up
}

// keepalive begins the wait after which a kernel gives up a connection whose
// other end says nothing.
func (e *endpoint) keepalive() {
	e.blocked++
	mark := e.blocked
	wait := keepaliveTime
	if len(e.queue) > 0 {
		wait = userTimeout
	}
	e.n.after(wait, func() {
		if e.blocked != mark {
			return
		}
		e.fail(syscall.ETIMEDOUT)
		if e.peer != nil && e.link.cut {
			e.peer.fail(syscall.ETIMEDOUT)
		}
	})
}

// resume sends again what was held back: one segment, and twice as many after every
// round trip, as kernels do that have lost some.
func (e *endpoint) resume() {
	if e.blockedNow() {
		return
	}
	e.blocked++
	for _, s := range e.queue {
		s.armed = false
	}
	e.last = time.Now().Add(time.Duration(e.n.rng.Int64N(int64(retransmitMax))))
	there, back := e.link, e.n.link(e.remote, e.host.name)
	for i, s := range e.queue {
		if i > 0 && i&(i+1) == 0 {
			e.last = e.last.Add(e.n.delay(there) + e.n.delay(back))
		}
		s.at = e.last
	}
	e.arm()
	if e.peer != nil && e.peer.err != nil { // the other kernel has forgotten the connection, so keepalive probes still fail
		e.keepalive()
	}
}

// send puts a segment on its way.
func (e *endpoint) send(s *segment) {
	at := time.Now().Add(e.n.delay(e.link) + time.Duration(s.size)*time.Second/bandwidth)
	if at.Before(e.last) {
		at = e.last
	}
	s.at, e.last = at, at
	e.queue = append(e.queue, s)
	e.flying += s.size
	e.link.sent += int64(s.size)
	if e.blockedNow() {
		if len(e.queue) == 1 {
			e.keepalive()
		}
		return
	}
	e.arm()
}

// arm sets the timer of the first segment.
func (e *endpoint) arm() {
	if len(e.queue) == 0 || e.queue[0].armed {
		return
	}
	s := e.queue[0]
	s.armed = true
	e.n.after(time.Until(s.at), func() {
		if len(e.queue) > 0 && e.queue[0] == s && s.armed {
			e.arrive(s)
		}
	})
}

// arrive delivers the first segment.
func (e *endpoint) arrive(s *segment) {
	if e.blockedNow() {
		s.armed = false
		e.keepalive()
		return
	}
	e.queue = slices.Delete(e.queue, 0, 1)
	p := e.peer
	e.n.trace.addPacket(e.local, e.far, s)
	switch {
	case p.err != nil || p.closed: // the other kernel knows no such connection
		e.flying -= s.size
		if !s.fin && !s.reset && !e.closed {
			e.n.after(e.n.delay(e.n.link(e.remote, e.host.name)), func() {
				if !e.n.link(e.remote, e.host.name).cut {
					e.fail(syscall.ECONNRESET)
				}
			})
		}
	case s.reset:
		p.fail(syscall.ECONNRESET)
	case s.fin:
		p.eof = true
		p.signal()
	default:
		p.arrived += s.size
		p.signal()
	}
	if e.closed && len(e.queue) == 0 {
		e.forget()
	}
	e.arm()
}

// closeLocked ends this end as its process does, or its kernel for it: what
// was sent still arrives, and is sent again until it does; what was not read makes
// it a reset.
func (e *endpoint) closeLocked() {
	if e.closed {
		return
	}
	e.closed = true
	if e.err == nil && e.peer != nil {
		e.send(&segment{fin: e.arrived == 0, reset: e.arrived > 0})
	}
	if len(e.queue) == 0 {
		e.forget()
	}
	if e.peer != nil {
		e.peer.flying = 0
		e.peer.signal()
	}
	e.arrived = 0
	e.signal()
}

func (e *endpoint) opError(op string, err error) error {
	if errno, ok := err.(syscall.Errno); ok {
		err = os.NewSyscallError(op, errno)
	}
	return &net.OpError{Op: op, Net: "tcp", Source: address(e.local), Addr: address(e.far), Err: err}
}

func (e *endpoint) Read(p []byte) (int, error) {
	e.n.mu.Lock()
	defer e.n.mu.Unlock()
	for {
		switch {
		case e.closed:
			return 0, e.opError("read", net.ErrClosed)
		case e.readBy.over():
			return 0, e.opError("read", os.ErrDeadlineExceeded)
		case len(p) == 0:
			return 0, nil
		case e.arrived > 0:
			n := copy(p, e.incoming.Next(min(len(p), e.arrived)))
			e.arrived -= n
			if e.peer.flying >= windowBytes { // only then can a writer be waiting
				e.peer.signal()
			}
			e.peer.flying -= n
			return n, nil
		case e.err != nil:
			return 0, e.opError("read", e.err)
		case e.eof:
			return 0, io.EOF
		}
		e.wait(&e.readBy)
	}
}

func (e *endpoint) Write(p []byte) (int, error) {
	e.n.mu.Lock()
	defer e.n.mu.Unlock()
	for {
		switch {
		case e.closed:
			return 0, e.opError("write", net.ErrClosed)
		case e.err != nil:
			return 0, e.opError("write", e.err)
		case e.writeBy.over():
			return 0, e.opError("write", os.ErrDeadlineExceeded)
		case e.flying < windowBytes:
			e.peer.incoming.Write(p)
			e.send(&segment{size: len(p)})
			return len(p), nil
		}
		e.wait(&e.writeBy)
	}
}

// wait lets go of the lock until something changed or a deadline passed.
func (e *endpoint) wait(d *deadline) {
	if e.wake == nil {
		e.wake = make(chan struct{})
	}
	wake := e.wake
	e.n.mu.Unlock()
	defer e.n.mu.Lock()
	if d.at.IsZero() {
		<-wake
		return
	}
	t := time.NewTimer(time.Until(d.at))
	defer t.Stop()
	select {
	case <-wake:
	case <-t.C:
	}
}

func (e *endpoint) Close() error {
	e.n.mu.Lock()
	defer e.n.mu.Unlock()
	if e.closed {
		return e.opError("close", net.ErrClosed)
	}
	e.closeLocked()
	return nil
}

// CloseWrite ends what this end sends.
func (e *endpoint) CloseWrite() error {
	e.n.mu.Lock()
	defer e.n.mu.Unlock()
	if e.closed || e.err != nil {
		return e.opError("close", net.ErrClosed)
	}
	e.send(&segment{fin: true})
	return nil
}

func (e *endpoint) LocalAddr() net.Addr  { return address(e.local) }
func (e *endpoint) RemoteAddr() net.Addr { return address(e.far) }

// deadline is a read or write deadline.
type deadline struct{ at time.Time }

func (d *deadline) over() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

func (e *endpoint) setDeadline(t time.Time, which ...*deadline) error {
	e.n.mu.Lock()
	defer e.n.mu.Unlock()
	if e.closed {
		return e.opError("set", net.ErrClosed)
	}
	for _, d := range which {
		d.at = t
	}
	e.signal()
	return nil
}

func (e *endpoint) SetDeadline(t time.Time) error { return e.setDeadline(t, &e.readBy, &e.writeBy) }

func (e *endpoint) SetReadDeadline(t time.Time) error { return e.setDeadline(t, &e.readBy) }

func (e *endpoint) SetWriteDeadline(t time.Time) error { return e.setDeadline(t, &e.writeBy) }
