package chunkserver

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/chunkserver/scrub"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// scrubbedChunks is the number of chunks in each group of an interruptedScrub.
const scrubbedChunks = 3 * scrub.Parallel

// interruptedScrub has two groups on three nodes, with their primaries on n1. Each chunk has a damaged
// block on n3.
type interruptedScrub struct {
	*testbed
	intercept atomic.Pointer[func(wire.Message) error] // sees the requests to n2
}

func newInterruptedScrub(t *testing.T) *interruptedScrub {
	c := new(interruptedScrub)
	c.testbed = newTestbedWith(t, 3, func(n *node) {
		if n.name != "n2" {
			return
		}
		n.intercept = func(m wire.Message) error {
			if f := c.intercept.Load(); f != nil {
				return (*f)(m)
			}
			return nil
		}
	})
	for _, g := range []ashlar.PGID{1, 2} {
		c.makeGroup(g, 0, 1, 2)
		for i := range uint32(scrubbedChunks) {
			c.mustWrite(g, 5, i, 0, pattern(4096, 1))
		}
	}
	c.awaitCommits() // a new primary would copy the last write again, which repairs it
	c.nodes[2].spoil(0)
	return c
}

// run scrubs on n1. It calls interrupt in the second step of group 1, and fails that step. It passes
// all other requests to n2 through others.
func (c *interruptedScrub) run(t *testing.T, interrupt func(), others func(wire.Message) error) wire.ScrubReply {
	var once sync.Once
	first := c.groupNow(1).Epoch
	replica := c.nodes[0].cs.incarnation.Load().primary(1)
	intercept := func(m wire.Message) error {
		if q, ok := m.(*wire.ChunkSums); ok && q.Group == 1 && q.Epoch == first && q.Chunk >= scrub.Parallel {
			once.Do(func() {
				interrupt()
				_ = replica.until(t.Context(), func(g *replication.Group) (bool, error) { return g.Epoch() > first, nil }) // it fails if the replica is closed
			})
			return ashlar.NotReady
		}
		return others(m)
	}
	c.intercept.Store(&intercept)
	return c.scrubOn(t, c.nodes[0])
}

func accept(wire.Message) error { return nil }

// wantComplete checks that both groups were scrubbed and repaired, and which replicas of group 1 were reported.
func (c *interruptedScrub) wantComplete(t *testing.T, rep wire.ScrubReply, verified ...ashlar.DiskID) {
	t.Helper()
	const all = 2 * scrubbedChunks
	if rep.Chunks != all || rep.Total != all || rep.Skipped != 0 || rep.Damaged != all || rep.Repaired != all {
		t.Errorf("the scrub ended with %+v, want %d verified and repaired chunks", rep, all)
	}
	var reports []wire.ReportScrub
	c.leader.locked(func() { reports = c.leader.scrubReports })
	i := slices.IndexFunc(reports, func(r wire.ReportScrub) bool { return r.Group == 1 })
	if i < 0 || !reports[i].Done || !slices.Equal(slices.Sorted(slices.Values(reports[i].Verified)), verified) {
		t.Errorf("the reports are %+v, want group 1 verified on the disks %v", reports, verified)
	}
}

func TestAManualScrubContinuesOnTheNewPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newInterruptedScrub(t)
		c.wantComplete(t, c.run(t, func() { c.first(1, 1) }, accept), 1, 2, 3)
	})
}

func TestAManualScrubContinuesAfterItsReplicaWasDrained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newInterruptedScrub(t)
		// A real drain copies the group first, and then needs no second scrub.
		n1 := c.nodes[0].cs
		n1.incarnation.Load().primary(1).copiedAt.Store(int64(n1.clk.Now()) + 1)
		drain := func() { c.change(1, func(g *ashlar.Group) { g.Members = g.Members[1:] }) }
		c.wantComplete(t, c.run(t, drain, accept), 2, 3)
	})
}

func TestAManualScrubReturnsToAGroupThatWasUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newInterruptedScrub(t)
		var available atomic.Bool
		renew := func() { c.change(1, func(*ashlar.Group) {}) }
		rep := c.run(t, renew, func(m wire.Message) error {
			switch m := m.(type) {
			case *wire.ChunkSums:
				if m.Group == 2 {
					available.Store(true)
				}
			case *wire.Adopt:
				if !available.Load() && m.Group.ID == 1 {
					return ashlar.NotReady
				}
			}
			return nil
		})
		c.wantComplete(t, rep, 1, 2, 3)
	})
}

func TestAManualScrubCountsTheChunksThatAnOlderPrimaryCannotScrub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newInterruptedScrub(t)
		rep := c.run(t, func() { c.first(1, 1) }, func(m wire.Message) error {
			if _, ok := m.(*wire.ContinueScrub); ok {
				return ashlar.Unsupported
			}
			return nil
		})
		if rep.Chunks != scrubbedChunks+scrub.Parallel || rep.Skipped != scrubbedChunks-scrub.Parallel {
			t.Errorf("the scrub ended with %+v, want all but the first step of group 1 skipped", rep)
		}
		c.leader.locked(func() {
			if r := c.leader.scrubReports; len(r) != 1 || r[0].Group != 2 {
				t.Errorf("the reports are %+v, want only one of group 2", r)
			}
		})
	})
}

func TestAManualScrubSkipsNothingOfADeletedGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newInterruptedScrub(t)
		remove := func() {
			c.leader.locked(func() {
				delete(c.leader.groups, 1)
				c.leader.bump()
			})
		}
		if rep := c.run(t, remove, accept); rep.Chunks != scrubbedChunks+scrub.Parallel || rep.Skipped != 0 {
			t.Errorf("the scrub ended with %+v", rep)
		}
	})
}

func TestAManualScrubIncludesAGroupThatWasJustHandedOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newInterruptedScrub(t)
		if err := c.fromLeader(1, &wire.Yield{Group: 1, Epoch: c.groupNow(1).Epoch, Term: 1}); err != nil {
			t.Fatal(err)
		}
		c.first(1, 1)
		replica := c.nodes[0].cs.incarnation.Load().primary(1)
		c.eventually("the role is handed over", func() bool { return !replica.isPrimary() })
		replica.mu.Lock()
		if replica.yielded != 0 {
			replica.yielded = replica.yielded.Add(time.Minute) // a slow test must not miss the overlap
		}
		replica.mu.Unlock()
		c.wantComplete(t, c.scrubOn(t, c.nodes[0]), 1, 2, 3)
	})
}

func TestAScrubReportsTheChunksAndRecordsOfDeletedLayers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		for _, layer := range []ashlar.LayerID{3, 4, 5} {
			c.mustWrite(1, layer, 0, 0, pattern(4096, 1))
		}
		c.freeze(5, 6, 7)
		if err := c.nodes[1].cs.disks[0].store.SetStacks(1, []wire.Stacked{{Layer: 9, Parent: 8}}); err != nil {
			t.Fatal(err)
		}
		c.leader.locked(func() { c.leader.health.deleted = []ashlar.LayerID{3, 5, 7, 9} })
		c.scrubOn(t, c.nodes[0])
		if got, want := c.health().freed, []ashlar.LayerID{3, 7, 9}; !slices.Equal(got, want) {
			t.Errorf("the scrub freed %v, want %v", got, want)
		}
	})
}
