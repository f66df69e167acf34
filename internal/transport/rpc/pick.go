package rpc

import "github.com/ashlarfs/ashlar/internal/wire"

// Small reads and writes share a connection, so that one packet and one wake-up serve several of them.
const (
	// smallMax is the most data of such a request.
	smallMax = 16 << 10
	// sharedMax is the number of waiting calls at which further ones use another connection.
	// The server can then use a second core for them.
	sharedMax = 16
)

func isSmall(m wire.Message) bool {
	switch m := m.(type) {
	case *wire.Read:
		return m.Len <= smallMax
	case *wire.Write:
		return m.Len <= smallMax
	case *wire.ReadShard:
		return m.Len <= smallMax
	case *wire.Replicate:
		return m.Write.Len <= smallMax
	}
	return false
}

func (c *clientConn) countWaiting(small bool, n int32) {
	c.waiting.Add(n)
	if !small {
		c.large.Add(n)
	}
}

// existing returns a connection for a message, or nil if there is none.
func (t *target) existing(m wire.Message) *clientConn {
	t.mu.Lock()
	defer t.mu.Unlock()
	best, _ := t.pick(classOf(m), isSmall(m))
	return best
}

// pick returns the connection with the fewest waiting calls, unless a small request can join others.
// If all connections are busy, it dials another one in the background. If there is none, it returns
// nil and a free slot. t.mu must be held.
func (t *target) pick(k class, small bool) (best *clientConn, empty int) {
	empty = -1
	for i := range classWidth[k] {
		c := t.conns[k][i]
		if c == nil {
			empty = i
			continue
		}
		waiting := c.waiting.Load()
		if small && c.large.Load() == 0 && waiting > 0 && waiting < sharedMax {
			return c, -1
		}
		if best == nil || waiting < best.waiting.Load() {
			best = c
		}
	}
	if best != nil && empty >= 0 && best.waiting.Load() > 0 && !t.client.o.Clock.Now().Before(t.trouble[k].until) {
		t.dial(k, empty)
	}
	return best, empty
}
