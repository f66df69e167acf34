package chunkserver

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/stripe"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// fakeTier is the leader's state of one tier. Its shard set never changes.
type fakeTier struct {
	policies []wire.TierPolicy
	sets     []wire.ShardSet
	report   wire.GroupTier                // of group 1
	enabled  map[ashlar.SessionID]bool     // ReportTier.StripesEnabled
	reclaim  map[ashlar.SessionID][]uint32 // ReportTier.ReclaimPools
}

// holds reports whether a disk is a holder of the set.
func (f *fakeTier) holds(d ashlar.DiskID) bool {
	return len(f.sets) > 0 && slices.ContainsFunc(f.sets[0].Holders, func(h wire.ShardHolder) bool { return h.Disk == d })
}

// reportTier needs f.mu.
func (f *fakeLeader) reportTier(m *wire.ReportTier, reply *wire.TierMap) error {
	if len(m.Groups) > 0 {
		f.tier.report = m.Groups[0]
	}
	*reply = wire.TierMap{Policies: f.tier.policies, Sets: f.tier.sets, Settled: true}
	if m.StripesEnabled && f.tier.enabled == nil {
		f.tier.enabled = map[ashlar.SessionID]bool{}
	}
	if delete(f.tier.enabled, m.Session); m.StripesEnabled {
		f.tier.enabled[m.Session] = true
	}
	reply.StripesEnabled = len(f.tier.enabled) > 0
	if f.tier.reclaim == nil {
		f.tier.reclaim = map[ashlar.SessionID][]uint32{}
	}
	f.tier.reclaim[m.Session] = m.ReclaimPools
	reply.ReclaimPools = slices.Concat(slices.Collect(maps.Values(f.tier.reclaim))...)
	for _, name := range slices.Sorted(maps.Keys(f.byName)) {
		for _, d := range f.byName[name].disks {
			if f.tier.holds(d) {
				reply.Disks = append(reply.Disks, wire.DiskAddr{Disk: d, Addr: f.byName[name].addr})
			}
		}
	}
	b, err := wire.Encode(nil, reply)
	reply.Digest = xxhash.Sum64(b) | 1
	return err
}

const (
	tierLayer     = 5
	tierRetention = 20 * time.Second
	// firstHolder is the first of the three nodes with shards. Group 1 is on the nodes 0 and 1, and node 2 is spare.
	firstHolder = 3
)

// tierBed is a testbed with a tier of the code 2+1.
type tierBed struct {
	*testbed
	t    *testing.T
	want []byte // of chunk 0
	// hook sees the requests to each node, and can fail them.
	hook       atomic.Pointer[func(node int, m wire.Message) error]
	shardReads atomic.Int64
}

func runTierTest(t *testing.T, test func(*tierBed)) {
	runTierTestWith(t, tierRetention, 5*time.Second, test)
}

func runTierTestWith(t *testing.T, retention, auditEvery time.Duration, test func(*tierBed)) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := &tierBed{t: t}, 0
		c.testbed = newTestbedWith(t, firstHolder+3, func(n *node) {
			i := nodes
			nodes++
			n.limits.StripeRetention, n.limits.StripeAudit = retention, auditEvery
			n.intercept = func(m wire.Message) error {
				if isMessage[*wire.ReadShard](m) {
					c.shardReads.Add(1)
				}
				if hook := c.hook.Load(); hook != nil {
					return (*hook)(i, m)
				}
				return nil
			}
		})
		c.makeGroup(1, 0, 1)
		c.want = make([]byte, testChunk)
		c.overwrite(0, testChunk)
		test(c)
	})
}

func (c *tierBed) intercept(hook func(node int, m wire.Message) error) { c.hook.Store(&hook) }

func (c *tierBed) overwrite(off, n uint32) {
	for i := range c.want[off : off+n] {
		c.want[int(off)+i] = byte(1 + rand.IntN(255))
	}
	c.mustWrite(1, tierLayer, 0, off, c.want[off:off+n])
}

// setMode sets a new revision of the tier's policy, and returns it.
func (c *tierBed) setMode(mode wire.TierMode) uint64 {
	set := wire.ShardSet{ID: 9, Code: wire.Code{Data: 2, Parity: 1}, Epoch: 1, Weight: 1}
	for i, n := range c.nodes[firstHolder:] {
		set.Holders = append(set.Holders, wire.ShardHolder{Disk: c.leader.byName[n.name].disks[0], Position: uint8(i), Role: wire.HolderComplete})
	}
	p := wire.TierPolicy{Mode: mode, Code: set.Code, AfterMs: 1000, Revision: uint64(time.Now().UnixNano())}
	c.leader.mu.Lock()
	defer c.leader.mu.Unlock()
	c.leader.tier.policies, c.leader.tier.sets = []wire.TierPolicy{p}, []wire.ShardSet{set}
	return p.Revision
}

func (c *tierBed) report() wire.GroupTier {
	c.leader.mu.Lock()
	defer c.leader.mu.Unlock()
	return c.leader.tier.report
}

func (c *tierBed) store(node int) *chunkstore.Disk { return c.nodes[node].cs.disks[0].store }

func (c *tierBed) stripeOn(node int) wire.StripeID {
	return chunkstore.StripeOf(c.store(node), chunkstore.Key{Group: 1, Layer: tierLayer})
}

func (c *tierBed) localBytes(node int) uint64 {
	totals, _ := c.store(node).Totals(1)
	return totals.LocalBytes
}

// awaitCold waits until nodes have no local data, and the same stripe.
func (c *tierBed) awaitCold(nodes ...int) wire.StripeID {
	c.t.Helper()
	c.eventually("the chunk is cold", func() bool {
		return !slices.ContainsFunc(nodes, func(i int) bool { return c.localBytes(i) > 0 || c.stripeOn(i) != c.stripeOn(nodes[0]) })
	})
	return c.stripeOn(nodes[0])
}

func (c *tierBed) encode() wire.StripeID {
	c.t.Helper()
	c.setMode(wire.TierEncode)
	return c.awaitCold(0, 1)
}

// shards counts the files of a stripe.
func (c *tierBed) shards(id wire.StripeID) (live, retired int) {
	for _, n := range c.nodes[firstHolder:] {
		store := shardstore.New(shardstore.Config{FS: n.fs, Dir: "disk"})
		err := store.Load()
		for errors.Is(err, fs.ErrNotExist) { // the running node has removed a directory that was just listed
			store = shardstore.New(shardstore.Config{FS: n.fs, Dir: "disk"})
			err = store.Load()
		}
		if err != nil {
			c.t.Fatal(err)
		}
		entries, _, _ := store.List(shardstore.Query{Limit: 1000}) // a directory may just have been removed
		for _, e := range entries {
			if e.Stripe == id && e.RetiredAt == 0 {
				live++
			} else if e.Stripe == id {
				retired++
			}
		}
	}
	return live, retired
}

func (c *tierBed) awaitShards(what string, id wire.StripeID, live, retired int) {
	c.t.Helper()
	c.eventually(what, func() bool { l, r := c.shards(id); return l == live && r == retired })
}

// staysLive fails if a stripe is retired during several audits.
func (c *tierBed) staysLive(id wire.StripeID) {
	c.t.Helper()
	for end, tick := time.Now().Add(2*tierRetention), time.Tick(500*time.Millisecond); time.Now().Before(end); <-tick {
		if live, _ := c.shards(id); live != 3 {
			c.t.Fatalf("%v has %d live shards", id, live)
		}
	}
}

func (c *tierBed) check() { c.t.Helper(); c.mustRead(1, tierLayer, 0, 0, c.want) }

// takeOffline stops the second replica.
func (c *tierBed) takeOffline() {
	c.nodes[1].stop()
	c.change(1, func(g *ashlar.Group) { g.Members[1].State = ashlar.Offline })
}

func TestIdleChunksAreEncodedAndSmallOnesStay(t *testing.T) {
	runTierTest(t, func(c *tierBed) {
		c.encode()
		c.mustWrite(1, tierLayer, 1, 0, pattern(ashlar.RegionSize, 1))
		revision := c.setMode(wire.TierEncode)
		c.eventually("the work is reported", func() bool { return c.report().Done == revision })
		if r := c.report(); r.Stripes != 1 || r.ColdBytes != testChunk || r.StoredBytes != testChunk*3/2 || r.HotBytes != ashlar.RegionSize || r.BacklogBytes != 0 {
			c.t.Errorf("the report is %+v", r)
		}
		c.nodes[firstHolder].kill()
		c.check()
	})
}

func TestThePrimaryListsTheLayersOfAShardSet(t *testing.T) {
	runTierTest(t, func(c *tierBed) {
		set, g := c.encode().Set, c.groupNow(1)
		c.mustWrite(1, tierLayer+1, 0, 0, pattern(4096, 1))
		for _, q := range []struct {
			set   wire.ShardSetID
			after ashlar.LayerID
			want  []ashlar.LayerID
		}{{set, 0, []ashlar.LayerID{tierLayer}}, {set, tierLayer, nil}, {set + 1, 0, nil}} {
			var page wire.ColdLayers
			err := c.asMaster(c.t.Context(), c.nodes[0].addr, &wire.ListColdLayers{Group: 1, Epoch: g.Epoch, Sets: []wire.ShardSetID{q.set}, After: q.after}, &page)
			if err != nil || page.More || !slices.Equal(page.Layers, q.want) {
				c.t.Errorf("%+v: got %+v, %v", q, page, err)
			}
		}
	})
}

func TestOnlyPartialOverwritesReadShards(t *testing.T) {
	runTierTest(t, func(c *tierBed) {
		c.encode()
		if c.overwrite(8192, 8192); c.shardReads.Load() != 0 {
			c.t.Errorf("an aligned overwrite has read %d shards", c.shardReads.Load())
		}
		if c.mustRead(1, tierLayer, 0, 0, c.want[:4096]); c.shardReads.Load() != 1 {
			c.t.Errorf("a read of one block has read %d shards", c.shardReads.Load())
		}
		c.overwrite(40000, 100)
		c.wantStored(tierLayer, c.want, 0, 1)
	})
}

func TestAReplicaThatCannotReachTheShardsGetsThePartlyWrittenBlock(t *testing.T) {
	runTierTest(t, func(c *tierBed) {
		c.encode()
		epoch := c.groupNow(1).Epoch
		c.nodes[1].cli.Close() // it can still answer
		c.overwrite(40000, 100)
		got := make([]byte, 4096)
		if _, _, err := c.store(1).Read(chunkstore.Key{Group: 1, Layer: tierLayer}, 36864, 4096, got); err != nil || !bytes.Equal(got, c.want[36864:][:4096]) {
			c.t.Errorf("the replica lacks the write: %v", err)
		}
		if now := c.groupNow(1).Epoch; now != epoch {
			c.t.Errorf("the epoch has risen from %d to %d", epoch, now)
		}
	})
}

func TestAWriteDuringTheEncodingCancelsIt(t *testing.T) { // I-18
	runTierTest(t, func(c *tierBed) {
		var first atomic.Pointer[wire.StripeID]
		c.intercept(func(node int, m wire.Message) error {
			if seal, ok := m.(*wire.SealShard); ok && node == firstHolder && first.CompareAndSwap(nil, &seal.Stripe) {
				return c.write(1, tierLayer, 0, 0, c.want[:4096]) // it changes no checksum
			}
			return nil
		})
		if id := c.encode(); id == *first.Load() {
			c.t.Error("the chunk references the stripe that was encoded before the write")
		}
		c.awaitShards("the first stripe is removed", *first.Load(), 0, 0)
		c.check()
	})
}

func TestNoDataIsReleasedUnlessAllShardsAreSealed(t *testing.T) { // I-18
	runTierTest(t, func(c *tierBed) {
		c.intercept(func(node int, m wire.Message) error {
			if isMessage[*wire.SealShard](m) && node == firstHolder+2 {
				return ashlar.IO
			}
			return nil
		})
		c.setMode(wire.TierEncode)
		c.eventually("the failure is reported", func() bool { return c.report().Pause == wire.TierFailing })
		if c.localBytes(0) != testChunk || c.localBytes(1) != testChunk {
			c.t.Errorf("the replicas have %d and %d bytes", c.localBytes(0), c.localBytes(1))
		}
	})
}

func TestANewReplicaGetsReferencesWithoutReadingShards(t *testing.T) {
	runTierTest(t, func(c *tierBed) {
		id := c.encode()
		c.setMode(wire.TierKeep)
		c.overwrite(4096, 4096)
		c.change(1, func(g *ashlar.Group) {
			g.Members = append(g.Members, ashlar.Member{Disk: c.nodes[2].cs.disks[0].number(), State: ashlar.Syncing})
		})
		c.eventually("in sync", func() bool { return c.inSync(1) == 3 })
		if c.shardReads.Load() != 0 || c.stripeOn(2) != id || c.localBytes(2) != 4096 {
			c.t.Errorf("%d shards were read, and the replica has %v and %d bytes", c.shardReads.Load(), c.stripeOn(2), c.localBytes(2))
		}
		c.wantStored(tierLayer, c.want, 2)
	})
}

// refuseReleases keeps the second replica from releasing blocks.
func (c *tierBed) refuseReleases() {
	c.intercept(func(node int, m wire.Message) error {
		if isMessage[*wire.ReleaseBlocks](m) && node == 1 {
			return ashlar.NoSpace
		}
		return nil
	})
}

func TestAStripeStaysWhileAnyReplicaReferencesIt(t *testing.T) { // I-18
	runTierTest(t, func(c *tierBed) {
		first := c.encode()
		c.refuseReleases()
		c.overwrite(0, testChunk/2)
		second := c.awaitCold(0)
		c.staysLive(first)
		c.hook.Store(nil)
		if c.awaitCold(0, 1) != second {
			c.t.Error("the chunk was encoded a third time")
		}
		c.awaitShards("the first stripe is retired", first, 0, 3)
		retired := time.Now()
		if c.awaitShards("the first stripe is removed", first, 0, 0); time.Since(retired) < tierRetention-time.Second {
			c.t.Errorf("the stripe was removed after %v", time.Since(retired))
		}
		c.check()
	})
}

func TestADegradedGroupDeletesNoStripe(t *testing.T) { // I-18
	runTierTest(t, func(c *tierBed) {
		id := c.encode()
		c.takeOffline()
		c.remove(tierLayer)
		c.staysLive(id)
		if pause := c.report().Pause; pause != wire.TierGroupDegraded {
			c.t.Errorf("the pause is %d", pause)
		}
		c.rejoin(1, 2)
		c.awaitShards("the stripe is removed", id, 0, 0)
	})
}

func TestAPrimaryLeavesTheStripesOfLaterEpochsAlone(t *testing.T) { // I-18
	runTierTest(t, func(c *tierBed) {
		id, b := c.encode(), stripe.NewBuilder(wire.Code{Data: 2, Parity: 1}, nil, 0)
		b.Add(0, 1, pattern(4096, 1))
		e, err := b.Finish()
		id.Epoch, id.ShardSize = id.Epoch+100, e.ShardSize
		shards := c.nodes[2].cs.incarnation.Load().shards
		if err = errors.Join(err, shards.Store(c.t.Context(), &shards.Map().Sets[0], id, e, stripe.Chunk{})); err != nil {
			c.t.Fatal(err)
		}
		c.staysLive(id)
	})
}

func TestAReplicaCallsNoStripeUnusedOnceItsEpochHasEnded(t *testing.T) { // I-18
	runTierTest(t, func(c *tierBed) {
		r, request := c.nodes[1].onlyReplica(), &wire.FindUnusedStripes{Attempt: wire.Attempt{Group: 1, Epoch: c.groupNow(1).Epoch}}
		c.change(1, func(*ashlar.Group) {})
		c.eventually("the replica is in the new epoch", func() bool { return r.epoch() > request.Epoch })
		if _, err := findUnusedStripes(r, request); ashlar.KindOf(err) != ashlar.WrongEpoch {
			c.t.Errorf("the replica returns %v", err)
		}
	})
}

func TestStripesAreDeletedAfterAScrubHasRestoredAReplicasHeader(t *testing.T) {
	runTierTest(t, func(c *tierBed) {
		c.mustSync(tierLayer)
		c.nodes[1].damageHeader(c.t)
		if damaged, repaired := c.scrub(c.t); damaged == 0 || repaired != damaged {
			c.t.Fatalf("the scrub has repaired %d of %d blocks", repaired, damaged)
		}
		first := c.encode()
		c.overwrite(0, testChunk/2)
		c.awaitShards("the first stripe is removed", first, 0, 0)
	})
}

func TestAReplicaThatKeepsRefusingTheAuditIsReported(t *testing.T) {
	runTierTest(t, func(c *tierBed) {
		c.encode()
		c.intercept(func(node int, m wire.Message) error {
			if isMessage[*wire.FindUnusedStripes](m) {
				<-time.After(time.Second) // a slow audit is not repeated in every pass
				return ashlar.NotReady
			}
			return nil
		})
		c.eventually("the failure is reported", func() bool { return c.report().Pause == wire.TierFailing })
		c.hook.Store(nil)
		c.eventually("the report ends", func() bool { return c.report().Pause == wire.TierRunning })
	})
}

func TestARetiredStripeIsReinstatedIfItIsReferenced(t *testing.T) { // I-18
	runTierTest(t, func(c *tierBed) {
		id := c.encode()
		if err := c.nodes[2].cs.incarnation.Load().shards.Retire(c.t.Context(), []wire.StripeID{id}); err != nil {
			c.t.Fatal(err)
		}
		c.check()
		c.awaitShards("the stripe is reinstated", id, 3, 0)
	})
}

func TestAReplicaKeepsTheLastCopyOfALostStripe(t *testing.T) { // I-16
	runTierTest(t, func(c *tierBed) {
		c.refuseReleases()
		c.setMode(wire.TierEncode)
		lost := c.awaitCold(0)
		c.loseStripe(lost)
		c.eventually("the chunk is encoded again", func() bool { return c.stripeOn(1) != lost && !c.stripeOn(1).IsZero() })
		c.awaitCold(0, 1)
		c.check()
	})
}

func TestReadsWaitWhileTooManyShardsAreUnreachable(t *testing.T) {
	runTierTest(t, func(c *tierBed) {
		c.encode()
		c.nodes[firstHolder].kill()
		c.nodes[firstHolder+1].kill()
		c.nodes[0].pauseRepairQueue() // it would wait for a mutex, which stops the fake time
		g := c.groupNow(1)
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
		defer cancel()
		err := c.asMaster(ctx, c.nodes[0].addr, &wire.Read{Address: c.address(&g, tierLayer, 0), Len: 4096}, new(wire.ReadReply))
		if ashlar.KindOf(err) != ashlar.NotReady || c.store(0).Unresolved().Count(1) > 0 {
			c.t.Errorf("the read returns %v, and %d chunks are unresolved", err, c.store(0).Unresolved().Count(1))
		}
		r := c.nodes[0].onlyReplica()
		if result, err := r.scrubChunk(chunkstore.Key{Group: 1, Layer: tierLayer}, r.epoch()); err != nil || !result.Partial || result.Damaged > 0 {
			c.t.Errorf("the scrub returns %+v and %v for a chunk that it cannot verify", result, err)
		}
		c.overwrite(0, 4096)
		c.nodes[firstHolder].start()
		c.check()
	})
}

// removeTier returns when no disk has a reference, a shard of a stripe, or the feature flag.
func (c *tierBed) removeTier(id wire.StripeID) {
	c.t.Helper()
	revision := c.setMode(wire.TierRecall)
	c.eventually("the recall is reported", func() bool { return c.report().Done == revision })
	if live, retired := c.shards(id); live+retired > 0 || !c.stripeOn(0).IsZero() || !c.stripeOn(1).IsZero() {
		c.t.Errorf("%d shards and the references %v and %v are left", live+retired, c.stripeOn(0), c.stripeOn(1))
	}
	c.leader.mu.Lock()
	c.leader.tier = fakeTier{}
	c.leader.mu.Unlock()
	c.awaitNoFlag()
}

func (c *tierBed) awaitNoFlag() {
	c.t.Helper()
	c.eventually("no disk has the feature flag", func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *node) bool { return chunkstore.StripesEnabled(n.cs.disks[0].store) })
	})
}

func TestRemovingTheTierLeavesNoReferenceShardOrFlag(t *testing.T) {
	runTierTest(t, func(c *tierBed) {
		c.removeTier(c.encode())
		c.wantStored(tierLayer, c.want, 0, 1)
	})
}

func TestAReplicaThatIsRestoredAfterTheTiersRemovalGetsItsDataBack(t *testing.T) {
	runTierTest(t, func(c *tierBed) {
		id, n := c.encode(), c.nodes[1]
		synctest.Wait() // the clone reads the node's shared memory
		snapshot := n.fs.KillClone()
		c.removeTier(id)
		n.kill()
		n.fs = snapshot
		c.rejoin(1, 2)
		c.awaitNoFlag()
		c.wantStored(tierLayer, c.want, 0, 1)
	})
}

func TestNoStripeIsRemovedWhileAReferencedOneIsMissing(t *testing.T) { // I-16
	runTierTest(t, func(c *tierBed) {
		first := c.encode()
		c.overwrite(0, testChunk/2)
		second := c.awaitCold(0, 1)
		c.awaitShards("the first stripe is removed", first, 0, 0)
		// The replicas return to the first stripe in a new epoch, as disks do that are restored from snapshots.
		for i := range 2 {
			source, err := chunkstore.OpenStripeSource(c.store(i), chunkstore.Key{Group: 1, Layer: tierLayer})
			if err != nil {
				c.t.Fatal(err)
			}
			to := source.Cold()
			source.Close()
			to.Ref, to.Verified = wire.StripeRef{ID: first, Layout: to.Ref.Layout}, true
			if err := chunkstore.Release(c.store(i), chunkstore.Key{Group: 1, Layer: tierLayer}, to); err != nil {
				c.t.Fatal(err)
			}
		}
		c.change(1, func(*ashlar.Group) {})
		c.eventually("the loss is known", func() bool { return c.store(0).Unresolved().Count(1) > 0 })
		for end, tick := time.Now().Add(2*tierRetention), time.Tick(time.Second); time.Now().Before(end); <-tick {
			if live, retired := c.shards(second); live+retired != 3 {
				c.t.Fatalf("the second stripe has %d shards", live+retired)
			}
		}
	})
}

// breakStripe damages the first pages of two shards, and has their holders find that.
func (c *tierBed) breakStripe(pages int) {
	c.t.Helper()
	holders := c.nodes[firstHolder : firstHolder+2]
	for _, n := range holders {
		f, err := n.fs.Open(chunkFiles(c.t, n.fs, "disk/shards")[0])
		if err == nil {
			_, err = f.WriteAt(make([]byte, pages*4096), 4096)
			err = errors.Join(err, f.Close())
		}
		if err != nil {
			c.t.Fatal(err)
		}
	}
	for _, n := range holders {
		if rep := c.scrubOn(c.t, n); rep.Damaged == rep.Repaired {
			c.t.Fatalf("the scrub of a holder reports %+v", rep)
		}
	}
}

func TestAScrubRecordsTheBlocksThatABrokenStripeHasLost(t *testing.T) {
	for _, pages := range []int{1, testChunk / 2 / 4096} {
		runTierTest(t, func(c *tierBed) {
			c.encode()
			c.nodes[0].pauseRepairQueue() // it would wait for a mutex, which stops the fake time
			c.intercept(func(_ int, m wire.Message) error {
				if isMessage[*wire.ListChunkStripes](m) { // the audit does not help
					return ashlar.NotReady
				}
				return nil
			})
			c.breakStripe(pages)
			r := c.nodes[0].onlyReplica()
			if err := scrubStripe(r, chunkstore.Key{Group: 1, Layer: tierLayer}, r.epoch()); err != nil || c.store(0).Unresolved().Count(1) == 0 {
				c.t.Errorf("the loss of %d pages is not recorded (error: %v)", pages, err)
			}
		})
	}
}

func TestABrokenStripeIsReplacedIfItStillHasTheColdBlocks(t *testing.T) {
	runTierTest(t, func(c *tierBed) {
		first := c.encode()
		c.overwrite(0, 4096) // the first page of each data shard
		c.overwrite(stripe.UnitSize, 4096)
		c.breakStripe(1)
		c.awaitShards("the broken stripe is removed", first, 0, 0)
		c.awaitCold(0, 1)
		c.nodes[firstHolder].kill()
		c.check()
	})
}

// loseStripe deletes all shards of a stripe.
func (c *tierBed) loseStripe(id wire.StripeID) {
	c.t.Helper()
	c.intercept(func(_ int, m wire.Message) error {
		if change, ok := m.(*wire.ChangeShards); ok && change.Action == wire.ShardReinstate || isMessage[*wire.CheckShard](m) {
			return ashlar.NotReady
		}
		return nil
	})
	shards, ids := c.nodes[firstHolder].cs.incarnation.Load().shards, []wire.StripeID{id}
	if err := errors.Join(shards.Retire(c.t.Context(), ids), shards.Remove(c.t.Context(), ids)); err != nil {
		c.t.Fatal(err)
	}
	c.hook.Store(nil)
}

func TestAReplacedReplicaRepairsALostStripeBeforeItIsDeleted(t *testing.T) { // I-16
	runTierTest(t, func(c *tierBed) {
		c.takeOffline()
		c.change(1, func(g *ashlar.Group) { g.Members = g.Members[:1] })
		c.addEmptyReplica(2)
		c.setMode(wire.TierEncode)
		c.loseStripe(c.awaitCold(0, 2))
		c.nodes[1].start()
		c.eventually("the replaced replica is deleted", func() bool { return c.nodes[1].cs.incarnation.Load() != nil && c.store(1).Chunks() == 0 })
		c.check()
	})
}

func TestAReturningReplicaWithAnotherStripeKeepsNoCopyOfColdData(t *testing.T) {
	runTierTest(t, func(c *tierBed) {
		const upper = 10
		c.encode()
		c.freeze(tierLayer, upper, upper+1)
		changed := c.want[testChunk-2*ashlar.RegionSize:]
		copy(changed, bytes.Repeat([]byte{7}, len(changed)))
		c.mustWrite(1, upper, 0, testChunk-2*ashlar.RegionSize, changed)
		c.remove(upper + 1)
		c.eventually("both chunks are cold", func() bool { return c.localBytes(0)+c.localBytes(1) == 0 })
		c.takeOffline()
		c.merge(tierLayer, upper)
		c.intercept(func(_ int, m wire.Message) error {
			if isMessage[*wire.ListChunkStripes](m) || isMessage[*wire.WriteShard](m) { // the worker does not help
				return ashlar.NotReady
			}
			return nil
		})
		if c.rejoin(1, 2); c.localBytes(1) > c.localBytes(0) {
			c.t.Errorf("the replica has %d bytes, and the primary %d", c.localBytes(1), c.localBytes(0))
		}
		c.wantStored(upper, c.want, 0, 1)
	})
}

func TestATruncationDoesNotWaitForAReplicaThatCannotReachTheShards(t *testing.T) { // I-17
	runTierTest(t, func(c *tierBed) {
		c.encode()
		c.nodes[1].cli.Close() // it can still answer
		err := c.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
			return c.asMaster(ctx, addr, &wire.Cut{Group: 1, Epoch: g.Epoch, Layer: tierLayer, Gen: 2, Term: 1, Truncate: true, From: 1, Cuts: []wire.ChunkCut{{Len: 5000}}}, nil)
		})
		if err != nil {
			c.t.Fatal(err)
		}
	})
}

// I-10. The syncing replica lacks the lower layer's block, so it would keep zeros instead of its bytes.
func TestATruncationThatFailsOnThePrimaryLeavesASyncingReplicaAlone(t *testing.T) {
	runTierTest(t, func(c *tierBed) {
		const upper, kept = 10, 5000
		c.encode()
		c.setMode(wire.TierKeep)
		c.freeze(tierLayer, upper)
		var copying atomic.Bool
		failed := make(chan struct{})
		c.intercept(func(_ int, m wire.Message) error {
			switch part, ok := m.(*wire.StoreColdBlocks); {
			case ok && !copying.Load(): // the copy stalls after its first block
				first := part.Blocks
				first.List = first.List[:1]
				if err := chunkstore.StoreCold(c.store(2), chunkstore.Key{Group: 1, Layer: tierLayer}, &first, part.Ref, part.Epoch); err != nil {
					c.t.Error(err)
				}
				copying.Store(true)
				<-failed
			case isMessage[*wire.ReadShard](m):
				return ashlar.NotReady
			}
			return nil
		})
		c.change(1, func(g *ashlar.Group) {
			g.Members = append(g.Members, ashlar.Member{Disk: c.nodes[2].cs.disks[0].number(), State: ashlar.Syncing})
		})
		c.eventually("a part of the lower layer is copied", copying.Load)
		cut := &wire.Cut{Group: 1, Epoch: c.groupNow(1).Epoch, Layer: upper, Gen: 2, Term: 1, Truncate: true, From: 1, Cuts: []wire.ChunkCut{{Len: kept}}}
		if err := c.asMaster(c.t.Context(), c.nodes[0].addr, cut, nil); err == nil {
			c.t.Error("the truncation succeeds without shards")
		}
		close(failed)
		c.eventually("in sync", func() bool { return c.inSync(1) == 3 })

		c.hook.Store(nil)
		c.cutBy(0, cut)
		clear(c.want[kept:])
		c.wantStored(upper, c.want, 0, 1, 2)
	})
}

func TestIngestOfFiveTimesTheReplicasSlowsDownAndDoesNotFail(t *testing.T) {
	runTierTest(t, func(c *tierBed) {
		const capacity = 12
		for i := range 2 {
			u := c.store(i).Usage()
			c.nodes[i].fs.SetCapacity(u.Total - u.Free + capacity*testChunk)
		}
		c.setMode(wire.TierEncode)
		c.leader.mu.Lock()
		c.leader.tier.policies = []wire.TierPolicy{{Mode: wire.TierEncode, Code: wire.Code{Data: 2, Parity: 1}, AfterMs: 86_400_000, Revision: 1}}
		c.leader.mu.Unlock()
		c.eventually("the primary knows the tier", func() bool { return c.report().Group == 1 })
		for chunk := range uint32(5 * capacity) {
			c.mustWrite(1, tierLayer, chunk, 0, c.want)
		}
		c.check()
	})
}
