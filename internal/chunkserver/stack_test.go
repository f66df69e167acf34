package chunkserver

import (
	"bytes"
	"context"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/crashtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// freeze puts two layers over one, as the masters have it done.
func (c *testbed) freeze(l ashlar.LayerID, heads ...ashlar.LayerID) {
	c.tb.Helper()
	err := c.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
		m := &wire.Cut{Group: 1, Epoch: g.Epoch, Layer: l, Gen: 2, Heads: heads, Term: 1}
		return c.asMaster(ctx, addr, m, nil)
	})
	if err != nil {
		c.tb.Fatal(err)
	}
}

// asMaster makes a request as a node that runs now.
func (c *testbed) asMaster(ctx context.Context, addr string, req, reply wire.Message) error {
	for _, n := range c.nodes {
		if n.cs != nil {
			return n.cli.Call(ctx, addr, req, reply)
		}
	}
	return ashlar.NotReady
}

// merge merges a layer up into another, as the masters have it done.
func (c *testbed) merge(l, into ashlar.LayerID) {
	c.tb.Helper()
	c.runMerge(func(e ashlar.Epoch, at wire.MergeReply) wire.Message {
		return &wire.Merge{Group: 1, Epoch: e, Layer: l, Into: into, Chunk: at.Chunk, Off: at.Off, Term: 1}
	})
	c.remove(l)
}

func (c *testbed) runMerge(request func(ashlar.Epoch, wire.MergeReply) wire.Message) {
	c.tb.Helper()
	var at wire.MergeReply
	var epoch ashlar.Epoch
	for !at.Done {
		err := c.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
			if g.Epoch != epoch {
				epoch, at = g.Epoch, wire.MergeReply{}
			}
			return c.asMaster(ctx, addr, request(epoch, at), &at)
		})
		if err != nil {
			c.tb.Fatal(err)
		}
	}
}

func (c *testbed) remove(layers ...ashlar.LayerID) {
	c.tb.Helper()
	err := c.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
		return c.asMaster(ctx, addr, &wire.DeleteLayers{Group: 1, Epoch: g.Epoch, Layers: layers, Term: 1}, nil)
	})
	if err != nil {
		c.tb.Fatal(err)
	}
}

// I-10: nobody writes to a frozen layer, and both that lie over it have all that
// was acknowledged.
func TestAFrozenLayerShowsUnderTwo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 3)
		c.makeGroup(1, 0, 1, 2)
		want := pattern(100<<10, 1)
		c.mustWrite(1, 5, 0, 0, want)
		c.freeze(5, 10, 11)
		c.freeze(5, 10, 11) // its answer was lost
		wantKind(t, c.write(1, 5, 0, 0, want[:100]), ashlar.WrongGeneration)
		if _, err := c.read(1, 5, 0, 0, 4096); ashlar.KindOf(err) != ashlar.WrongGeneration {
			t.Fatalf("reading it: %v", err)
		}
		c.mustRead(1, 10, 0, 0, want[:96<<10])
		changed := bytes.Clone(want)
		copy(changed[5000:], pattern(10, 2)) // a part of a block
		c.mustWrite(1, 10, 0, 5000, pattern(10, 2))
		c.mustRead(1, 10, 0, 0, changed[:96<<10])
		c.mustRead(1, 11, 0, 0, want[:96<<10])
		c.wantEqual(t)
		c.lead(2)
		c.mustRead(1, 10, 0, 0, changed[:96<<10])
	})
}

// I-10: who has not heard that a file's layer was merged into another is not told that the
// file has no data, whatever has become of the group since.
func TestAMergedLayerIsNotTakenForAnEmptyOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 3)
		c.makeGroup(1, 0, 1, 2)
		want := pattern(4096, 1)
		c.mustWrite(1, 5, 0, 0, want)
		c.freeze(5, 10, 11)
		c.remove(11)
		c.merge(5, 10)
		for range 2 {
			if got, err := c.read(1, 5, 0, 0, 4096); ashlar.KindOf(err) != ashlar.WrongGeneration {
				t.Fatalf("reading it: %v, %d bytes", err, len(got))
			}
			wantKind(t, c.write(1, 5, 0, 0, want), ashlar.WrongGeneration)
			c.mustRead(1, 10, 0, 0, want)
			c.lead(2)
			for _, n := range c.nodes {
				n.kill()
			}
			for _, n := range c.nodes {
				n.start()
			}
		}
	})
}

// Who names the layer of a file that was made empty since, or is no more, is not told that it
// has no data; nor is one whose read had to wait until a damaged block was repaired.
func TestADeletedLayerIsNotTakenForAnEmptyOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		c.remove(5)
		g := c.groupNow(1)
		m := &wire.Read{Address: c.address(&g, 5, 0), Len: 4096}
		wantKind(t, c.once(1, m, &wire.ReadReply{}), ashlar.WrongGeneration)
		wantKind(t, c.once(1, &wire.Runs{Address: m.Address, Len: testChunk}, &wire.RunsReply{}), ashlar.WrongGeneration)
		_, _, err := clientRead{c.nodes[0].cs.incarnation.Load().all()[0], m, make([]byte, 4096)}.readRepaired(t.Context())
		wantKind(t, err, ashlar.WrongGeneration)
	})
}

// The primary is lost when another member has made a step of a merge and a third one has not.
// The next one, which has, sees to it that all have.
func TestAMemberThatMissedAStepOfAMergeMakesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		want := pattern(4096, 1)
		for i := range uint32(3) {
			c.mustWrite(1, 5, i, 0, want)
		}
		c.freeze(5, 10, 11)
		c.mustWrite(1, 10, 2, 0, want[:100]) // a chunk that both layers have
		c.remove(11)
		g := c.groupNow(1)
		step := &wire.Merge{Disk: g.Members[0].Disk, Group: 1, Epoch: g.Epoch, Layer: 5, Into: 10, Step: wire.MergeTake, Until: 2, Term: 1}
		if err := c.asMaster(t.Context(), g.Members[0].Addr, step, nil); err != nil {
			t.Fatal(err)
		}
		c.change(1, func(*ashlar.Group) {})
		c.merge(5, 10)
		for lead := range c.nodes {
			c.lead(lead)
			for i := range uint32(3) {
				c.mustRead(1, 10, i, 0, want)
			}
		}
		c.wantEqual(t)
	})
}

// A merge is ended when all members have taken everything. If one had ended it and another had
// something left in the lower layer, a scrub would take the upper ones to differ, and give the
// first what the second has there: nothing.
func TestAMergeEndsWhenAllMembersHaveEverything(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		c.makeGroup(1, 0)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		c.freeze(5, 10, 11)
		s, at := c.nodes[0].cs.incarnation.Load().all()[0], &wire.MergeReply{}
		for _, want := range []uint8{wire.MergeTake, wire.MergeEnd} {
			step, err := upwardMerge{&s.merger}.plan(&wire.Merge{Group: 1, Epoch: s.epoch(), Layer: 5, Into: 10}, at, true)
			if err != nil || step.Step != want || step.next.Done != (want == wire.MergeEnd) {
				t.Fatalf("step %+v: %v", step, err)
			}
			at = &step.next
		}
	})
}

// Another member has made a step of a merge that this one has not, where a block is damaged: that
// the other does not have the chunk in the lower layer does not mean that there was nothing in it.
func TestABlockIsMendedByWhatWasMerged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		want := pattern(64<<10, 1)
		for i := range uint32(2) {
			c.mustWrite(1, 5, i, 0, want)
		}
		c.freeze(5, 10, 11)
		c.remove(11)
		c.nodes[0].spoilData(t) // a block of the first chunk
		c.lead(0)
		c.mustRead(1, 10, 1, 0, want) // the other member has recorded the epoch
		g := c.groupNow(1)
		step := &wire.Merge{Disk: g.Members[1].Disk, Group: 1, Epoch: g.Epoch, Layer: 5, Into: 10, Step: wire.MergeTake, Until: 1, Term: 1}
		if err := c.asMaster(t.Context(), g.Members[1].Addr, step, nil); err != nil {
			t.Fatal(err)
		}
		c.mustRead(1, 10, 0, 0, want)
		c.merge(5, 10)
		c.mustRead(1, 10, 0, 0, want)
	})
}

// A chunk is made the same on all members while one of them has merged what shows in it, and its
// primary has not: that is no difference.
func TestWhatAMemberHasMergedIsLeftThere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		want := pattern(64<<10, 1)
		c.mustWrite(1, 5, 0, 0, want)
		c.freeze(5, 10, 11)
		c.mustWrite(1, 10, 0, 0, want[:4096])
		c.remove(11)
		g := c.groupNow(1)
		step := &wire.Merge{Disk: g.Members[1].Disk, Group: 1, Epoch: g.Epoch, Layer: 5, Into: 10, Step: wire.MergeTake, Until: 1, Term: 1}
		if err := c.asMaster(t.Context(), g.Members[1].Addr, step, nil); err != nil {
			t.Fatal(err)
		}
		s := c.nodes[0].cs.incarnation.Load().all()[0]
		if _, err := s.repairChunk(t.Context(), chunkstore.Key{Group: 1, Layer: 10}, g.Epoch); err != nil {
			t.Fatal(err)
		}
		for lead := range c.nodes {
			c.lead(lead)
			c.mustRead(1, 10, 0, 0, want)
		}
	})
}

// The primary is lost when another member has made a step of a merge and a third one has not, soon
// after a write to the layer that is merged: the next one has noted it as in flight still.
func TestAWriteBeforeAMergeIsNotMadeEqualAfterIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 3)
		c.makeGroup(1, 0, 1, 2)
		want := pattern(4096, 1)
		c.mustWrite(1, 5, 0, 0, want)
		c.freeze(5, 10, 11)
		c.remove(11)
		g := c.groupNow(1)
		m := wire.Merge{Group: 1, Epoch: g.Epoch, Layer: 5, Into: 10, Step: wire.MergeTake, Until: 1, Term: 1}
		if err := (upwardMerge{&c.nodes[0].cs.incarnation.Load().all()[0].merger}).closeLower(t.Context(), &m); err != nil {
			t.Fatal(err)
		}
		m.Disk = g.Members[1].Disk
		c.toMember(0, 1, &m)
		c.nodes[0].kill()
		c.dead(0)
		for _, lead := range []int{1, 2} {
			c.lead(lead)
			c.mustRead(1, 10, 0, 0, want)
		}
	})
}

// A member has made a step of a merge, and then a write that the next primary has not: that it is
// undone there leaves what was merged.
func TestUndoingAWriteLeavesWhatWasMerged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 3)
		c.makeGroup(1, 0, 1, 2)
		want := pattern(64<<10, 1)
		for i := range uint32(2) {
			c.mustWrite(1, 5, i, 0, want)
		}
		c.freeze(5, 10, 11)
		c.mustWrite(1, 10, 1, 0, want[:4096]) // a chunk that both layers have
		c.remove(11)
		g := c.groupNow(1)
		c.toMember(0, 1, &wire.Merge{Disk: g.Members[1].Disk, Group: 1, Epoch: g.Epoch, Layer: 5, Into: 10, Step: wire.MergeTake, Until: 2, Term: 1})
		for i := range uint32(2) {
			w := c.makeWrite(&g, 10, i, 8192, pattern(5000, 2), c.nextSeq())
			c.toMember(0, 1, &wire.Replicate{Disk: g.Members[1].Disk, Op: 100 + uint64(i), Write: *w})
		}
		c.nodes[0].kill()
		c.dead(0)
		for _, lead := range []int{2, 1} {
			c.lead(lead)
			for i := range uint32(2) {
				c.mustRead(1, 10, i, 0, want)
			}
		}
	})
}

// Snapshots of a file are removed one after the other. The master's request to merge the lowest
// layer into the next comes once more, late: when that has been merged itself.
func TestNothingIsMergedIntoALayerThatWasMerged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		want := pattern(4096, 1)
		c.mustWrite(1, 5, 0, 0, want)
		c.freeze(5, 10, 11)
		c.freeze(10, 20, 21)
		c.remove(11, 21)
		merge := func(l, into ashlar.LayerID) error {
			g := c.groupNow(1)
			return c.asMaster(t.Context(), g.Members[0].Addr, &wire.Merge{Group: 1, Epoch: g.Epoch, Layer: l, Into: into, Term: 1}, &wire.MergeReply{})
		}
		if err := merge(10, 20); err != nil {
			t.Fatal(err)
		}
		wantKind(t, merge(5, 10), ashlar.Stale)
		c.remove(10)
		c.mustRead(1, 20, 0, 0, want)
		if err := merge(5, 20); err != nil {
			t.Fatal(err)
		}
		c.remove(5)
		c.mustRead(1, 20, 0, 0, want)
		c.wantEqual(t)
	})
}

// A layer is merged into the one over it while it is looked for the next chunk with data: the
// upper one was looked through, and the lower one not yet.
func TestAMergeHidesNoDataFromWhoLooksForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const base, lower, upper = 4, 5, 256 // their chunks are in two directories, 00 and 01
		var c *testbed
		var armed atomic.Bool
		merged := make(chan struct{})
		meanwhile := func() {
			go func() { defer close(merged); c.merge(lower, upper) }()
			s, over := c.nodes[0].cs.incarnation.Load().all()[0], span(upper, 1, 0, 1, true)
			c.eventually("the merge is done, or waits", func() bool {
				select {
				case <-merged:
					t.Error("the merge did not wait for the search")
					return true
				default:
				}
				s.mu.Lock()
				defer s.mu.Unlock()
				free := s.sm.TryLine(over)
				s.sm.Unline(over)
				return !free
			})
		}
		c = newTestbedWith(t, 1, func(n *node) {
			n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
				if op.Kind == errfs.Open && strings.Contains(op.Path, "/00/") && armed.CompareAndSwap(true, false) {
					meanwhile()
				}
				return nil
			})
		})
		c.makeGroup(1, 0)
		c.mustWrite(1, base, 0, 0, pattern(4096, 1))
		c.zero(1, base, 0, 0, 4096)
		c.freeze(base, lower, lower+1)
		c.mustWrite(1, lower, 7, 0, pattern(4096, 1))
		c.freeze(lower, upper, upper+1)
		c.remove(upper + 1)
		c.nodes[0].stop() // so that the search has to open the file of chunk 0
		c.nodes[0].start()
		c.mustRead(1, upper, 7, 0, pattern(4096, 1))
		armed.Store(true)
		if got := c.runs(1, upper, 0); got != "next 7" || armed.Load() {
			t.Fatalf("there is data in chunk 7, and it said %q", got)
		}
		<-merged
		c.mustRead(1, upper, 7, 0, pattern(4096, 1))
	})
}

// Power fails on all members during the first writes to parts of blocks since their layer
// was frozen: each block is wholly as it was before, or after. I-8
func TestPowerLossUndoesATornFirstWriteOverALayer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for seed := range crashtest.Seeds(t, 3) {
			rng := rand.New(rand.NewPCG(seed, 7))
			c := newTestbed(t, 2)
			c.makeGroup(1, 0, 1)
			const chunks = 6
			before := pattern(64<<10, 1)
			after := bytes.Clone(before)
			for i := range uint32(chunks) {
				c.mustWrite(1, 5, i, 0, before)
			}
			c.freeze(5, 10, 11)
			for i := range uint32(chunks) {
				c.mustWrite(1, 10, i, 0, before[:4096]) // the file is there
			}
			g := c.groupNow(1)
			if err := c.once(1, &wire.Sync{Address: c.address(&g, 10, 0)}, nil); err != nil {
				t.Fatal(err)
			}
			for off := uint32(4096); off < 64<<10; off += 4096 {
				p := pattern(1000, byte(off>>12))
				for i := range uint32(chunks) {
					c.mustWrite(1, 10, i, off+1500, p)
				}
				copy(after[off+1500:], p)
			}
			for _, n := range c.nodes {
				n.kill()
				n.fs, n.boot = n.fs.CrashClone(rng), "boot 2"
			}
			for _, n := range c.nodes {
				n.start()
			}
			for i := range uint32(chunks) {
				got, err := c.read(1, 10, i, 0, 64<<10)
				if err != nil {
					t.Fatal(err)
				}
				for at := 0; at < len(got); at += 4096 {
					if b := got[at : at+4096]; !bytes.Equal(b, before[at:at+4096]) && !bytes.Equal(b, after[at:at+4096]) {
						t.Errorf("wrong data with seed %d: chunk %d at %d is neither as before nor as after", seed, i, at)
					}
				}
			}
			c.eventually("in-sync again", func() bool { return c.inSync(1) == 2 })
			c.wantEqual(t)
		}
	})
}

// A file with a snapshot is cut just when a member begins to be brought up to date that knows
// nothing of the snapshot: it does not show what was cut off either, when it serves.
func TestWhatIsCutOffDuringACatchUpStaysHidden(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var armed atomic.Bool
		var member atomic.Pointer[replica]
		var c *testbed
		c = newTestbedWith(t, 2, func(n *node) {
			if n.name != "n2" {
				return
			}
			n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
				if strings.HasPrefix(op.Path, "disk/groups") && armed.CompareAndSwap(true, false) {
					s := c.nodes[1].cs.incarnation.Load().all()[0] // it records the epoch
					s.mu.Lock()
					s.target.copying++ // a new attempt waits for what is left of an earlier one
					s.mu.Unlock()
					member.Store(s)
				}
				return nil
			})
		})
		c.makeGroup(1, 0)
		want := pattern(4096, 1)
		for i := range uint32(3) {
			c.mustWrite(1, 5, i, 0, want)
		}
		c.freeze(5, 10, 11)
		armed.Store(true)
		c.change(1, func(g *ashlar.Group) {
			g.Members = append(g.Members, ashlar.Member{Disk: c.leader.byName["n2"].disks[0], State: ashlar.Syncing})
		})
		c.eventually("the member is told of the layers", func() bool {
			s := member.Load()
			if s == nil {
				return false
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.target.pass > 0
		})
		err := c.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
			return c.asMaster(ctx, addr, &wire.Cut{Group: 1, Epoch: g.Epoch, Layer: 10, Gen: 2, Truncate: true, From: 1, Term: 1}, nil)
		})
		if err != nil {
			t.Fatal(err)
		}
		s := member.Load()
		s.mu.Lock()
		s.target.copying--
		s.mu.Unlock()
		c.eventually("in-sync", func() bool { return c.inSync(1) == 2 })
		c.lead(1)
		c.mustRead(1, 11, 2, 0, want)
		g := c.groupNow(1)
		m := &wire.Read{Address: c.address(&g, 10, 2), Len: 4096}
		m.Gen = 2
		var rep wire.ReadReply
		if err := c.once(1, m, &rep); err != nil || !rep.Zero {
			t.Errorf("what was cut off is there again: %v", err)
		}
	})
}

// What is damaged lies below the layer that is read, or written in part.
func TestDamageInALayerBelowIsMended(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		want := pattern(64<<10, 1)
		for i := range uint32(3) {
			c.mustWrite(1, 5, i, 0, want)
		}
		c.freeze(5, 10, 11)
		for i := range c.nodes {
			c.nodes[i].spoilData(t)
		}
		// The primary's first chunk and the other's second: each has a good copy.
		c.lead(0)
		c.mustRead(1, 10, 0, 0, want)
		c.mustWrite(1, 10, 1, 100, pattern(50, 2))
		if c.inSync(1) != 2 {
			t.Fatal("a member was thrown out")
		}
		c.lead(1)
		changed := bytes.Clone(want)
		copy(changed[100:], pattern(50, 2))
		c.mustRead(1, 10, 1, 0, changed)
		c.mustRead(1, 11, 1, 0, want)
	})
}

// spoilData restarts a node with the first block of one chunk changed: of chunk 0
// on the first node, of chunk 1 on the second.
func (n *node) spoilData(t *testing.T) {
	t.Helper()
	n.stop()
	at := 0
	if n != n.c.nodes[0] {
		at = 1
	}
	f, err := n.fs.Open(chunkFiles(t, n.fs, "disk/chunks")[at])
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte{0xee}, 64<<10); err != nil {
		t.Fatal(err)
	}
	_ = f.Close()
	n.start()
	n.c.eventually("in-sync again", func() bool { return n.cs.incarnation.Load() != nil && n.c.inSync(1) == len(n.c.nodes) })
}

// Files are cloned, written, deleted and merged while members come and go.
func TestClonesStayRightWhileMembersComeAndGo(t *testing.T) {
	for seed := range crashtest.Seeds(t, 2) {
		runInBubble(t, strconv.FormatUint(seed, 10), func(t *testing.T) { clonesStayRight(t, seed) })
	}
}

func clonesStayRight(t *testing.T, seed uint64) {
	const size, chunks = 48 << 10, 3
	rng := rand.New(rand.NewPCG(seed, 7))
	c := newTestbed(t, 3)
	c.makeGroup(1, 0, 1, 2)
	type image = [chunks][]byte
	var model image
	for i := range model {
		model[i] = pattern(size, byte(i))
		c.mustWrite(1, 100, uint32(i), 0, model[i])
	}
	head, next := ashlar.LayerID(100), ashlar.LayerID(101)
	snaps := map[ashlar.LayerID]image{}
	under := map[ashlar.LayerID]ashlar.LayerID{} // frozen layer -> its snapshot
	over := map[ashlar.LayerID]ashlar.LayerID{}  // frozen layer -> what goes on over it
	down := -1
	for range 60 {
		switch what := rng.IntN(8); {
		case what == 0:
			c.freeze(head, next, next+1)
			snaps[next+1] = image{bytes.Clone(model[0]), bytes.Clone(model[1]), bytes.Clone(model[2])}
			under[head], over[head] = next+1, next
			head, next = next, next+2
		case what == 1 && down < 0 && c.inSync(1) == 3:
			down = rng.IntN(3)
			c.nodes[down].kill()
			c.dead(down)
		case what == 2 && down >= 0:
			c.nodes[down].start()
			down = -1
		case what == 3: // the lowest snapshot goes
			for l := ashlar.LayerID(100); l < next; l++ {
				if s, ok := under[l]; ok {
					c.remove(s)
					c.merge(l, over[l])
					delete(under, l)
					delete(snaps, s)
					break
				}
			}
		default:
			i, off := rng.IntN(chunks), rng.IntN(size-9000)
			data := pattern(1+rng.IntN(9000), byte(rng.Uint32()))
			c.mustWrite(1, head, uint32(i), uint32(off), data)
			copy(model[i][off:], data)
		}
	}
	if down >= 0 {
		c.nodes[down].start()
	}
	c.eventually("in-sync", func() bool { return c.inSync(1) == 3 })
	c.wantEqual(t)
	for lead := range c.nodes {
		c.lead(lead)
		for i := range model {
			c.mustRead(1, head, uint32(i), 0, model[i])
			for l, s := range snaps {
				c.mustRead(1, l, uint32(i), 0, s[i])
			}
		}
	}
	for _, n := range c.nodes {
		if list, _ := n.cs.disks[0].store.Keys(1, wire.ChunkKey{}, 1000); len(list) > chunks*(len(snaps)+1) {
			t.Errorf("%s has chunks %v for %d snapshots", n.name, list, len(snaps))
		}
	}
}
