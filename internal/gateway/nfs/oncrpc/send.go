package oncrpc

import (
	"net"
	"runtime"
	"sync"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// gatherMax is how much of short answers is sent together, in bytes.
const gatherMax = 8 << 10

// send sends an answer. If that fails the connection ends, and the client asks again by another.
func (c *Conn) send(b []byte) {
	if c.udp != nil {
		c.udp.send(b[4:])
		return
	}
	w := xdr.NewWriter(b)
	w.SetUint32(0, lastFragment|uint32(len(b)-4))
	c.out.send(b)
}

// sender writes records to a connection. Short ones that are ready at about the same time share a system
// call, which takes longer than to make them.
type sender struct {
	c      net.Conn
	others func() bool          // tells whether more calls than one are being carried out
	watch  func() (done func()) // bounds the time of a write that blocks

	writing chan struct{}  // a mutex: it guards the next two, and is taken before mu
	now     *socket.Writer // nil if c is no socket
	parts   [1][]byte

	mu       sync.Mutex
	gathered []byte // is written by who began it
}

func (s *sender) use(c net.Conn) { s.c, s.now = c, socket.NewWriter(c) }

// send returns when b is written, or will be before another call of send returns. send may write to the spare capacity
// of b.
func (s *sender) send(b []byte) {
	s.mu.Lock()
	fits := len(s.gathered)+len(b) <= gatherMax
	if fits && s.gathered != nil {
		s.gathered = append(s.gathered, b...)
		s.mu.Unlock()
		return
	}
	gathers := fits && s.others()
	if gathers {
		s.gathered = b
	}
	s.mu.Unlock()
	if gathers {
		runtime.Gosched() // to those that wait for nothing else
	}
	s.writing <- struct{}{}
	defer func() { <-s.writing }()
	if gathers {
		s.mu.Lock()
		b, s.gathered = s.gathered, nil
		s.mu.Unlock()
	}
	s.write(b)
}

// write writes b. writing must be held.
func (s *sender) write(b []byte) {
	if s.now != nil {
		s.parts[0] = b
		b, s.parts[0] = b[s.now.Write(s.parts[:]):], nil
	}
	if len(b) == 0 {
		return
	}
	defer s.watch()()
	if _, err := s.c.Write(b); err != nil {
		_ = s.c.Close()
	}
}
