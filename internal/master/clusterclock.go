package master

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// clockPollInterval is how often a master reads the other masters' clocks, and how long each may take to reply.
	clockPollInterval = time.Second
	// clockSampleLife is how long the clock of a master that has stopped replying still counts.
	clockSampleLife = 30 * time.Second
)

// clockSample is one reading of another master's time of day.
type clockSample struct {
	name string
	wall int64
	at   clock.Time
}

// wallAt extrapolates the reading on the monotonic clock.
func (s clockSample) wallAt(now clock.Time) int64 { return s.wall + int64(now.Sub(s.at)) }

// clusterClock computes the cluster time: the time of day on which most masters agree. It goes
// back when their clocks do. See docs/internals/protocol/time.md.
type clusterClock struct {
	mu      sync.Mutex
	samples []clockSample
	masters int // including those without a sample
	// reference is the last time on which a majority of all masters agreed. It breaks ties.
	reference clockSample
}

func clocksAgree(a, b int64) bool { return time.Duration(a-b).Abs() <= wire.ClockSkewMax }

// read returns the cluster time. That is the time of clk, unless the other masters outvote it.
func (c *clusterClock) read(clk clock.Clock) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	own, now := clk.Wall(), clk.Now()
	votes := func(wall int64) (n int) {
		if clocksAgree(wall, own) {
			n++
		}
		for _, s := range c.samples {
			if clocksAgree(wall, s.wallAt(now)) {
				n++
			}
		}
		return n
	}
	distance := func(wall int64) time.Duration { return time.Duration(wall - c.reference.wallAt(now)).Abs() }
	best, most := own, votes(own)
	for _, s := range c.samples {
		wall := s.wallAt(now)
		if clocksAgree(wall, best) {
			continue
		}
		if n := votes(wall); n > most || n == most && distance(wall) < distance(best) {
			best, most = wall, n
		}
	}
	if c.masters > 0 && most > c.masters/2 {
		c.reference = clockSample{wall: best, at: now}
	}
	return best
}

// update replaces the samples. fresh has an element for each other master, without a time if
// that master did not reply.
func (c *clusterClock) update(fresh []*clockSample, now clock.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.samples
	c.samples, c.masters = nil, len(fresh)+1
	for _, s := range fresh {
		if i := slices.IndexFunc(old, func(o clockSample) bool { return o.name == s.name }); s.wall == 0 && i >= 0 {
			s = &old[i]
		}
		if s.wall != 0 && now.Sub(s.at) < clockSampleLife {
			c.samples = append(c.samples, *s)
		}
	}
}

// others returns the samples of the other masters.
func (c *clusterClock) others() []clockSample {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.samples
}

// clusterTime returns the time of day on which most masters agree, in nanoseconds since 1970.
func (m *Master) clusterTime() int64 { return m.clocks.read(m.clk) }

// ClusterTime returns the time of day on which most masters agree, in nanoseconds since 1970.
// While the master is not running, it returns the machine's time.
func (r *Role) ClusterTime() int64 {
	if m := r.now.Load().master; m != nil {
		return m.clusterTime()
	}
	return r.cfg.Clock.Wall()
}

// getClock serves wire.GetClock.
func (m *Master) getClock(_ context.Context, r *rpc.Request) (wire.Message, error) {
	if l := m.core.Load(); l != nil && r.Peer.Role == wire.RoleNode { // each master asks once a second
		l.features.releases.Announce(r.Peer)
	}
	return &wire.ClockReply{Cluster: m.clusterTime(), Own: m.clk.Wall()}, nil
}

// pollClocks reads the other masters' clocks until the master stops. Followers do so too, so that
// a new leader knows the cluster time before its first operation.
func (m *Master) pollClocks() {
	m.clocks.mu.Lock()
	m.clocks.reference = clockSample{wall: m.storedTime(), at: m.clk.Now()}
	m.clocks.mu.Unlock()
	ticker := m.clk.NewTicker(clockPollInterval)
	defer ticker.Stop()
	for {
		m.sampleClocks()
		select {
		case <-ticker.C():
		case <-m.ctx.Done():
			return
		}
	}
}

// sampleClocks asks all other masters at once.
func (m *Master) sampleClocks() {
	members := m.members.Load()
	if members == nil {
		return
	}
	ctx, cancel := context.WithTimeout(m.ctx, clockPollInterval)
	defer cancel()
	var fresh []*clockSample
	var wg sync.WaitGroup
	for _, member := range *members {
		if member.ID == m.id.Load() {
			continue
		}
		s := &clockSample{name: member.Name}
		fresh = append(fresh, s)
		wg.Go(func() {
			var reply wire.ClockReply
			if m.cfg.RPC.Call(ctx, m.trans.addr(member.ID), &wire.GetClock{}, &reply) == nil {
				s.wall, s.at = reply.Own, m.clk.Now()
			}
		})
	}
	wg.Wait()
	m.clocks.update(fresh, m.clk.Now())
	m.clusterTime() // keeps the reference current
}
