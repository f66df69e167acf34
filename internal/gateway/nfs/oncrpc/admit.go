package oncrpc

import (
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// A connection is half-open until a call of it is welcome. It is served meanwhile, but one call at a time, has no part in
// what the others share, and is closed when newer ones need its place.
const (
	halfOpenMax = 256
	// connectionsMax is how many are let in, and machineMax how many of one address.
	connectionsMax = 8192
	machineMax     = 1024
)

// Welcomer is a Handler that refuses some callers. Other handlers welcome every call.
type Welcomer interface {
	Welcomes(*Call) bool
}

// machines counts the connections that were let in, by their addresses.
type machines struct {
	mu sync.Mutex
	in map[netip.Addr]int
}

// add changes a count, unless it would be above machineMax.
func (m *machines) add(a netip.Addr, by int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.in[a]+by > machineMax {
		return false
	}
	if m.in[a] += by; m.in[a] == 0 {
		delete(m.in, a)
	}
	return true
}

// admission is whether a connection was let in.
type admission struct {
	slot    *socket.Slot
	own     chan struct{} // holds the one call of a half-open connection
	in      atomic.Bool
	entered chan struct{} // is closed after that is set
}

// admit admits the connection of a call if the call is welcome and the server is not full.
func (s *Server) admit(call *Call) {
	a, from := call.Conn.admission, call.Conn.Remote.Addr()
	if a == nil || a.in.Load() { // otherwise no other call of it is under way
		return
	}
	if h, is := s.handler.(Welcomer); is && !h.Welcomes(call) || !s.machines.add(from, 1) {
		return
	}
	if !a.slot.Admit() {
		s.machines.add(from, -1)
		return
	}
	a.in.Store(true)
	close(a.entered)
}
