package oncrpc

import (
	"context"
	"net/netip"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/fair"
)

// A client that stops reading replies, or stops in the middle of a call, keeps what its calls hold
// until its connection times out. So each client address gets only a fair share of the server's
// calls and memory, and each connection is guaranteed enough to make progress.
var (
	// callLimits bounds the calls in progress over TCP. One client's share is too small to fill the
	// gateway's connection to the masters (rpc.InflightMax).
	callLimits = fair.Limits{Shared: 1024, Guaranteed: 32, Reserve: 8192}
	// memoryLimits bounds the bytes of calls and replies. Those below recordStep do not count.
	memoryLimits = fair.Limits{Shared: 256 << 20, Guaranteed: 3 << 20, Reserve: 512 << 20}
	// datagramLimits bounds the calls in progress over UDP.
	datagramLimits = fair.Limits{Shared: 512, Guaranteed: 16, Reserve: 1024}
)

// stallMax replaces slowMax while so many connections are stalled that the guarantees are at risk.
const stallMax = 5 * time.Second

type pool = fair.Pool[netip.Addr]

// user returns who the connection's calls are charged to.
func (c *Conn) user() fair.User[netip.Addr] {
	return fair.User[netip.Addr]{Client: c.Remote.Addr(), Conn: c.Number}
}

// share is the part of the server's resources that one call holds.
type share struct {
	s      *Server
	c      *Conn
	pooled bool // it counts in Server.calls; otherwise its connection was half-open
	memory int64
}

// newShare waits until a connection may have one more call. It returns nil if ctx ends first.
func (s *Server) newShare(ctx context.Context, c *Conn) *share {
	if a := c.admission; !a.in.Load() {
		select {
		case a.own <- struct{}{}:
			return &share{s: s, c: c}
		case <-a.entered:
		case <-ctx.Done():
			return nil
		}
	}
	if s.calls.Take(ctx, c.user(), 1) != nil {
		return nil
	}
	return &share{s: s, c: c, pooled: true}
}

// take takes n bytes of memory. A call that already holds memory does not wait, to avoid a deadlock.
func (m *share) take(ctx context.Context, n int) bool {
	if m == nil || n < recordStep || !m.c.admission.in.Load() { // nil: a datagram
		return true
	}
	all, user := m.s.memory, m.c.user()
	if m.memory > 0 && !all.TryTake(user, int64(n)) || m.memory == 0 && all.Take(ctx, user, int64(n)) != nil {
		return false
	}
	m.memory += int64(n)
	return true
}

func (m *share) release() {
	if m.memory > 0 {
		m.s.memory.Give(m.c.user(), m.memory)
	}
	if m.pooled {
		m.s.calls.Give(m.c.user(), 1)
	} else {
		<-m.c.admission.own
	}
}

// Reserve takes n bytes of the server's memory for results, until they are sent. If it returns false, the client must
// repeat the call later.
func (c *Call) Reserve(ctx context.Context, n int) bool { return c.share.take(ctx, n) }

// watchTransfer closes a connection if the transfer of one record lasts slowMax, or lasts stallMax
// while resources are scarce. The client then reconnects and repeats its calls. done must be
// called at the end of the transfer.
func (s *Server) watchTransfer(c *Conn) (done func()) {
	ended := make(chan struct{})
	timer := time.AfterFunc(stallMax, func() {
		for waited := stallMax; waited < slowMax && !s.memory.Scarce() && !s.calls.Scarce(); waited += time.Second {
			select {
			case <-ended:
				return
			case <-time.After(time.Second):
			}
		}
		s.log.Warn("rpc: closed the connection of a client that stopped in the middle of a call or reply", "client", c.Remote)
		c.Close()
	})
	return func() {
		timer.Stop()
		close(ended)
	}
}
