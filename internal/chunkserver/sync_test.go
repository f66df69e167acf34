package chunkserver

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// flushBed is a cluster, and a client that writes to one object.
type flushBed struct {
	*testbed
	store  *object.Store
	ref    *object.Ref
	groups []ashlar.PGID
}

// newFlushBed makes a group for each pair of disks, and writes to some chunks without a sync.
func newFlushBed(c *testbed, chunks int, pairs [][2]ashlar.DiskID) *flushBed {
	b := &flushBed{testbed: c, store: object.New(masters{c, 51}, c.newClient(51), object.Options{})}
	c.tb.Cleanup(b.store.Close)
	c.leader.mu.Lock()
	for i, p := range pairs {
		id := ashlar.PGID(i + 1)
		c.leader.groups[id] = &ashlar.Group{ID: id, Epoch: 1, Members: []ashlar.Member{{Disk: p[0], State: ashlar.InSync}, {Disk: p[1], State: ashlar.InSync}}}
		b.groups = append(b.groups, id)
	}
	c.leader.bump()
	c.leader.mu.Unlock()
	b.ref = &object.Ref{Unsynced: new(object.Unsynced), Object: wire.Object{Layer: 5, Gen: 1, Layout: ashlar.Layout{
		ChunkSize: testChunk, Segments: []ashlar.Segment{{StripeUnit: testChunk, Groups: b.groups}},
	}}}
	for i := range chunks {
		if err := b.store.WriteAt(b.tb.Context(), b.ref, pattern(4096, byte(i)), uint64(i)*testChunk, 0); err != nil {
			b.tb.Fatal(err)
		}
	}
	return b
}

func (b *flushBed) flush() error {
	ctx, cancel := context.WithTimeout(b.tb.Context(), time.Minute)
	defer cancel()
	return b.store.SyncGroups(ctx, b.ref, b.groups)
}

func (b *flushBed) mustFlushWithin(limit time.Duration) {
	b.tb.Helper()
	began := time.Now()
	if err := b.flush(); err != nil || time.Since(began) > limit {
		b.tb.Fatalf("the flush returns %v after %v, want success within %v", err, time.Since(began), limit)
	}
}

// cutPower cuts the power of all nodes, and starts some again. The other nodes' replicas go offline.
func (b *flushBed) cutPower(survivors ...*node) {
	for _, n := range b.nodes {
		n.kill()
		n.fs, n.boot = n.fs.CrashClone(nil), "boot 2"
		if !slices.Contains(survivors, n) {
			for _, id := range b.groups {
				b.change(id, func(g *ashlar.Group) { b.leader.out(g, b.leader.byName[n.name].disks[0], ashlar.Offline) })
			}
		}
	}
	for _, n := range survivors {
		n.start()
		b.eventually("registered", func() bool { return n.cs.incarnation.Load() != nil })
	}
}

func TestAFlushSendsOneSyncPerNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 10 * time.Millisecond
		var messages atomic.Int32
		counters := new(meter.Node)
		c := newTestbedWith(t, 3, func(n *node) {
			n.meter = counters
			n.intercept = func(m wire.Message) error {
				switch m.(type) {
				case *wire.Sync, *wire.SyncBatch, *wire.ReplicaSync, *wire.ReplicaSyncBatch, *wire.LastLoss:
					messages.Add(2) // with the reply
					clock.Sleep(t.Context(), n.clk, roundTrip)
				}
				return nil
			}
		})
		b := newFlushBed(c, 100, slices.Repeat([][2]ashlar.DiskID{{1, 2}, {1, 3}, {2, 1}, {2, 3}, {3, 1}, {3, 2}}, 4))
		b.mustFlushWithin(2 * roundTrip)
		if n := messages.Load(); n != 18 {
			t.Errorf("%d messages, want 18", n)
		}
		for _, service := range []meter.Service{meter.Data, meter.Replica} {
			if n := counters.Services[service].Counts()[meter.Sync].Requests; n != 24 {
				t.Errorf("service %v counts %d syncs for 24 groups", service, n)
			}
		}
	})
}

func TestEachReplicaKeepsABatchedFlushAfterAPowerLoss(t *testing.T) {
	for _, tt := range []struct {
		name     string
		unknown  wire.Message // to the nodes
		newEpoch bool
	}{
		{name: "current nodes"},
		{name: "older primary", unknown: &wire.SyncBatch{}},
		{name: "older member", unknown: &wire.ReplicaSyncBatch{}},
		{name: "one outdated epoch", newEpoch: true},
	} {
		for survivor, role := range []string{"primary", "member"} {
			runInBubble(t, tt.name+"/"+role, func(t *testing.T) {
				c := newTestbedWith(t, 2, func(n *node) {
					n.intercept = func(m wire.Message) error {
						if tt.unknown != nil && m.Kind() == tt.unknown.Kind() {
							return ashlar.Unsupported
						}
						return nil
					}
				})
				b := newFlushBed(c, 3, [][2]ashlar.DiskID{{1, 2}, {1, 2}, {1, 2}})
				if tt.newEpoch {
					c.change(2, func(*ashlar.Group) {})
					c.mustWrite(2, 5, 1, 0, pattern(4096, 1))
				}
				b.mustFlushWithin(100 * time.Millisecond)
				b.cutPower(c.nodes[survivor])
				for i, g := range b.groups {
					c.mustRead(g, 5, uint32(i), 0, pattern(4096, byte(i)))
				}
			})
		}
	}
}

func TestABatchedFlushReportsLostWritesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFlushBed(newTestbed(t, 2), 2, [][2]ashlar.DiskID{{1, 2}, {1, 2}})
		b.cutPower(b.nodes[0])
		// The client learns the new epochs, so its batch succeeds.
		if err := b.store.ReadAt(t.Context(), b.ref, make([]byte, 8192), testChunk-4096); err != nil {
			t.Fatal(err)
		}
		if err := b.flush(); !errors.Is(err, object.ErrUnsyncedLost) {
			t.Errorf("the flush returns %v", err)
		}
		b.mustFlushWithin(0)
	})
}

// I-4, I-7
func TestASyncBatchChecksEachGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFlushBed(newTestbed(t, 2), 3, [][2]ashlar.DiskID{{1, 2}, {1, 2}, {2, 1}})
		check := func(what string, m wire.Message, want ...bool) {
			t.Helper()
			caller, addr := b.client, b.nodes[0].addr
			if _, ok := m.(*wire.ReplicaSyncBatch); ok {
				caller, addr = b.nodes[0].cli, b.nodes[1].addr
				wantKind(t, b.client.Call(t.Context(), addr, m, nil), ashlar.Auth)
			}
			var reply wire.SyncBatchReply
			began := time.Now()
			if err := caller.Call(t.Context(), addr, m, &reply); err != nil || !slices.Equal(reply.Synced, want) || time.Since(began) > 0 {
				t.Errorf("%s: got %v, %v after %v, want %v at once", what, reply.Synced, err, time.Since(began), want)
			}
		}
		batch := func(session ashlar.SessionID, g ashlar.PGID, e ashlar.Epoch) *wire.SyncBatch {
			return &wire.SyncBatch{Address: wire.Address{Session: session, Layer: 5, Gen: 1}, Groups: []wire.GroupEpoch{{Group: g, Epoch: e}, {Group: 1, Epoch: 1}}}
		}
		check("valid", batch(b.sid, 2, 1), true, true)
		check("older epoch", batch(b.sid, 2, 0), false, true)
		check("newer epoch", batch(b.sid, 2, 2), false, true)
		check("another primary", batch(b.sid, 3, 1), false, true)
		check("unknown group", batch(b.sid, 9, 1), false, true)
		check("another session", batch(51, 2, 1), false, false)
		check("member's epoch", &wire.ReplicaSyncBatch{Syncs: []wire.ReplicaSync{
			{Disk: 2, Address: wire.Address{Group: 2, Epoch: 2, Layer: 5}}, {Disk: 2, Address: wire.Address{Group: 1, Epoch: 1, Layer: 5}},
		}}, false, true)
		b.fence(b.sid)
		check("fenced session", batch(b.sid, 2, 1), false, false)
	})
}

// I-5: a node that stops closes its replicas, which cancels their requests. Its lease is still valid.
func TestAClosedPrimaryDoesNotAcknowledgeASyncThatAMemberHasMissed(t *testing.T) {
	for name, chunks := range map[string]int{"single": 1, "batch": 2} {
		runInBubble(t, name, func(t *testing.T) {
			paused, resume := context.WithCancel(t.Context())
			defer resume()
			c := newTestbedWith(t, 2, func(n *node) {
				n.intercept = func(m wire.Message) error {
					switch m.(type) {
					case *wire.ReplicaSync, *wire.ReplicaSyncBatch:
						<-paused.Done()
						return ashlar.NotReady
					}
					return nil
				}
			})
			b := newFlushBed(c, chunks, slices.Repeat([][2]ashlar.DiskID{{1, 2}}, chunks))
			flushed := make(chan error, 1)
			go func() { flushed <- b.flush() }()
			synctest.Wait()
			for _, r := range c.nodes[0].cs.incarnation.Load().all() {
				r.close(ashlar.NoLease)
			}
			synctest.Wait()
			if len(flushed) > 0 {
				t.Fatalf("the flush returns %v before the member has synced", <-flushed)
			}
			resume()
			for _, id := range b.groups {
				c.change(id, func(g *ashlar.Group) { c.leader.out(g, 1, ashlar.Offline) })
			}
			if err := <-flushed; err != nil {
				t.Fatal(err)
			}
			b.cutPower(c.nodes[1])
			for i, g := range b.groups {
				c.mustRead(g, 5, uint32(i), 0, pattern(4096, byte(i)))
			}
		})
	}
}

// Disks 2 and 3 are on one node. No sync that involves disk 3 is ever answered.
func TestAHungDiskFailsAloneAndAsEarlyAsWithoutBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 2, func(n *node) {
			if n.name != "n2" {
				return
			}
			n.disks = []DiskConfig{{Path: "good"}, {Path: "hung"}}
			n.intercept = func(m wire.Message) error {
				single, _ := m.(*wire.ReplicaSync)
				if _, batch := m.(*wire.ReplicaSyncBatch); batch || single != nil && single.Disk == 3 {
					<-t.Context().Done()
				}
				return nil
			}
		})
		newFlushBed(c, 2, [][2]ashlar.DiskID{{1, 2}, {1, 3}}).mustFlushWithin(memberSlow + 100*time.Millisecond)
		if good, hung := c.inSync(1), c.inSync(2); good != 2 || hung != 1 {
			t.Errorf("the groups have %d and %d in-sync replicas, want 2 and 1", good, hung)
		}
	})
}

func TestABatchedFlushOutlivesAStalledDiskOfItsPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s *stuckFS
		c := newTestbedWith(t, 2, func(n *node) {
			if n.name == "n2" {
				n.disks, s = []DiskConfig{{Path: "good"}, {Path: "hung"}}, sticky(n)
			}
		})
		t.Cleanup(s.answer)
		b := newFlushBed(c, 2, [][2]ashlar.DiskID{{2, 1}, {3, 1}})
		s.stall("hung", nil)
		b.mustFlushWithin(1100 * time.Millisecond) // a client looks for a new primary after one second
		if good, hung := c.inSync(1), c.inSync(2); good != 2 || hung != 1 {
			t.Errorf("the groups have %d and %d in-sync replicas, want 2 and 1", good, hung)
		}
		s.answer()
		c.eventually("the disk is back", func() bool { return c.inSync(2) == 2 })
	})
}
