package master

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

var code21 = wire.Code{Data: 2, Parity: 1}

// fakeShards plays the chunkservers' part of the cold tiers. Every member has files until the data is
// recalled, and does at once what its role asks.
type fakeShards struct {
	mu       sync.Mutex
	tierMap  wire.TierMap // the last that any node has received
	recalled bool
	holding  func(*wire.Holding)   // unless nil, it changes each report
	group    func(*wire.GroupTier) // likewise
	extra    []wire.Holding        // files of sets that the map may lack
}

func (s *fakeShards) with(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *fakeShards) current() (m wire.TierMap) {
	s.with(func() { m = s.tierMap })
	return m
}

// attach makes a chunkserver send wire.ReportTier until it stops.
func (s *fakeShards) attach(f *fakeServer) *fakeServer {
	ctx, cancel := context.WithCancel(context.Background())
	stop := f.cancel
	f.cancel = func() { cancel(); stop() }
	f.wg.Go(func() {
		var known wire.TierMap
		for tick := time.Tick(200 * time.Millisecond); ctx.Err() == nil; <-tick {
			var reply wire.TierMap
			if f.leader.Call(ctx, s.report(f, &known), &reply) == nil && reply.Digest != known.Digest {
				known = reply
				s.with(func() { s.tierMap = reply })
			}
		}
	})
	return f
}

func (s *fakeShards) report(f *fakeServer, m *wire.TierMap) *wire.ReportTier {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := &wire.ReportTier{Session: f.reg.Session, Digest: m.Digest, Holdings: slices.Clone(s.extra)}
	for _, p := range m.Policies {
		s.recalled = s.recalled || p.Mode == wire.TierRecall
	}
	if s.recalled {
		q.Holdings = nil
	}
	for _, set := range m.Sets {
		for _, h := range set.Holders {
			held := wire.Holding{Disk: h.Disk, Set: set.ID, Position: h.Position, Pool: set.Pool, Code: set.Code, Counted: true, CompleteIn: set.Epoch}
			if held.Stored = !s.recalled && h.Role != wire.HolderReleased; held.Stored {
				held.Shards, held.Bytes = 1, 1<<20
			}
			if s.holding != nil {
				s.holding(&held)
			}
			q.Holdings = append(q.Holdings, held) // the leader must ignore the disks of other nodes
		}
	}
	f.snapshot(func() {
		for _, g := range f.groups {
			for _, p := range m.Policies {
				report := wire.GroupTier{Group: g.ID, Stripes: 1, ColdBytes: 2 << 20, StoredBytes: 3 << 20, Done: p.Revision}
				if s.group != nil {
					s.group(&report)
				}
				q.Groups = append(q.Groups, report)
			}
		}
	})
	return q
}

// newTier starts a cluster with one disk on each node, whose default pool has two replicas and a 2+1 tier.
func newTier(t *testing.T, nodes int) (*cluster, []*fakeServer, *fakeShards) {
	c, servers := newPool(t, wire.SetPool{Replicas: 2}, nodes, 1)
	shards := new(fakeShards)
	for _, s := range servers {
		shards.attach(s)
	}
	c.do(c.dial("admin"), &wire.SetTier{Pool: "default", Code: code21, AfterMs: 1000}, nil)
	c.awaitTier("all sets are open", allOpen)
	return c, servers, shards
}

func allOpen(st report.TierStatus) bool {
	return st.Sets.Open > 0 && st.Sets == report.ShardSetCounts{Open: st.Sets.Open} && !st.Partial
}

func (c *cluster) awaitTier(what string, ok func(report.TierStatus) bool) (st report.TierStatus) {
	c.t.Helper()
	eventually(c.t, what, func() bool {
		all := c.status().Tiers
		if len(all) == 1 {
			st = all[0]
		}
		return len(all) == 1 && ok(st)
	})
	return st
}

// refused fails the test unless the leader refuses an administrator's request with a text.
func (c *cluster) refused(m wire.Message, kind ashlar.Kind, text string) {
	c.t.Helper()
	if err := c.dial("admin").Do(c.ctx(), ashlar.Cred{}, m, nil); !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
		c.t.Fatalf("%T returned %v, want %v with %q", m, err, kind, text)
	}
}

func TestATierGetsSetsIsFlushedAndIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, shards := newTier(t, 4)
		st, m, conn := c.status().Tiers[0], shards.current(), c.dial("admin")
		if st.State != "on" || st.Code != "2+1" || st.Sets.Open != 4 || st.SurvivesDomains != 1 || !st.RebuildsDomain || st.UsableBytes>>30 != 266 {
			t.Errorf("the status is %+v", st)
		}
		if !m.Settled || len(m.Sets) != 4 || len(m.Disks) != 4 || m.Sets[0].Weight == 0 || m.Sets[0].Unsettled || m.Policies[0].Mode != wire.TierEncode {
			t.Errorf("the map is %+v", m)
		}
		c.refused(&wire.SetPool{Name: "default", Update: true, Replicas: 1}, ashlar.Invalid, "needs 2 replicas")
		c.refused(&wire.SetPool{Name: "default", Update: true, Domain: ashlar.DomainRack}, ashlar.Invalid, "only 1 rack")
		c.refused(&wire.SetTier{Pool: "default", Code: wire.Code{Data: 4, Parity: 2}}, ashlar.Invalid, "--replicas 3")

		shards.with(func() { shards.group = func(g *wire.GroupTier) { g.Done = 0 } })
		c.do(conn, &wire.FlushTier{Pool: "default"}, nil)
		eventually(t, "the nodes learn of the flush", func() bool { return shards.current().Policies[0].Flush })
		shards.with(func() { shards.group = nil })
		c.awaitTier("the flush ends", func(st report.TierStatus) bool { return st.State == "on" })

		c.do(conn, &wire.RemoveTier{Pool: "default"}, nil)
		eventually(t, "the tier is gone", func() bool {
			m := shards.current()
			return len(c.status().Tiers)+len(m.Sets)+len(m.Policies) == 0
		})
		c.refused(&wire.RemoveTier{Pool: "default"}, ashlar.NotExist, "has no tier")
	})
}

func TestADrainEndsOnlyWhenTheDiskHasNoShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, shards := newLabeledTier(t)
		conn := c.adminConn()
		c.refused(&wire.SetDisk{Disk: 4, Drain: true}, ashlar.Busy, "would have no other place")
		shards.setHolding(func(h *wire.Holding) { h.CompleteIn = 0 })
		c.addColdNode(shards, 7)
		if err := conn.DrainDisk(c.ctx(), 4); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(c.ctx(), 15*time.Second)
		defer cancel()
		if err := conn.WaitDiskDrained(ctx, 4, nil); !errors.Is(err, context.DeadlineExceeded) || c.status().Disks[3].State != "draining" {
			t.Fatalf("the wait returned %v before the shards were copied", err)
		}
		c.refused(&wire.SetDisk{Disk: 4, Remove: true}, ashlar.Busy, "may still need shards")
		why, err := c.explain(&wire.Explain{Disk: 4, LostNodes: []string{"s4", "s5"}})
		if err != nil || len(why.Tiers) != 1 || why.Tiers[0].Moves[0].Why != "drain" || why.Tiers[0].Lost.Gone != 1 {
			t.Fatalf("the explanation is %+v, with the error %v", why, err)
		}
		shards.setHolding(nil)
		if err := errors.Join(conn.WaitDiskDrained(c.ctx(), 4, nil), conn.RemoveDisk(c.ctx(), 4, false)); err != nil {
			t.Fatal(err)
		}
	})
}

func TestDamagedShardsDrainADisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, shards := newLabeledTier(t)
		c.addColdNode(shards, 7)
		shards.setHolding(func(h *wire.Holding) {
			if h.Disk == 4 {
				h.Damaged, h.Repaired = placement.DamagedMax, placement.DamagedMax
			}
		})
		eventually(t, "the disk is drained", func() bool { return c.status().Disks[3].State == "drained" })
	})
}

func TestUnchangedReportsWriteNothingAndNeedASession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, servers, shards := newTier(t, 3)
		before, _ := c.leader().master.revision()
		<-time.After(20 * time.Second)
		digest := shards.current().Digest // the nodes may not have had the last map before
		if after, _ := c.leader().master.revision(); after != before {
			t.Errorf("the placement has changed from revision %d to %d", before, after)
		}
		var reply wire.TierMap
		s := servers[0]
		if err := s.leader.Call(c.ctx(), &wire.ReportTier{Session: s.reg.Session, Digest: digest}, &reply); err != nil || reply.Digest != digest || len(reply.Sets) > 0 {
			t.Errorf("a node with the current map gets %+v and %v", reply, err)
		}
		if err := s.leader.Call(c.ctx(), &wire.ReportTier{Session: s.reg.Session + 1000}, &reply); !errors.Is(err, ashlar.NoSession) {
			t.Errorf("a report without a session gets %v", err)
		}
	})
}

func TestARestoreWithdrawsReleasesAndRaisesTheEpochsOfSets(t *testing.T) {
	t.Parallel()
	store, err := kv.Open(kv.Options{Dir: "staging", InMemory: true})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	r := &reconciliation{tx: newStagedTx(t.Context(), store), term: 5000}
	s := &placement.ShardSet{ID: 9, Code: code21, Epoch: 3 << 32, Holders: []placement.Holder{
		{ShardHolder: wire.ShardHolder{Disk: 1, Role: wire.HolderComplete}}, {ShardHolder: wire.ShardHolder{Disk: 2, Role: wire.HolderReleased}},
	}}
	key.Store(r.tx, key.ShardSet(s.ID), s)
	if _, err := r.placeGroups(1, 1); err != nil {
		t.Fatal(err)
	}
	_, err = key.Load(r.tx, key.ShardSet(s.ID), s)
	if err != nil || s.Epoch>>32 != 5000 || !s.Unsettled || s.Holders[0].Role != wire.HolderFilling || s.Holders[1].Role != wire.HolderSource {
		t.Errorf("%s is %+v, with the error %v", key.String(key.ShardSet(s.ID)), s, err)
	}
}
