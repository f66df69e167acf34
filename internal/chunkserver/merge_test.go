package chunkserver

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// snapshotAndChange writes chunk 0 of layer 5, puts layer 10 over it, and changes that. It returns
// the data that layer 10 shows.
func (c *testbed) snapshotAndChange(before, off, n int) []byte {
	c.tb.Helper()
	want := make([]byte, max(before, off+n))
	copy(want, pattern(before, 1))
	c.mustWrite(1, 5, 0, 0, want[:before])
	c.freeze(5, 10, 11)
	copy(want[off:], pattern(n, 2))
	c.mustWrite(1, 10, 0, uint32(off), want[off:off+n])
	c.remove(11)
	return want
}

func (c *testbed) mustReadEverywhere(t *testing.T, want []byte) {
	t.Helper()
	for lead := range c.nodes {
		c.lead(lead)
		c.mustRead(1, 10, 0, 0, want)
	}
}

func TestAMergeIsChargedForTheDataThatItCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, x := range []struct{ before, changed, want int }{{testChunk, 4096, 4096}, {8192, 4096, 4096}, {testChunk, testChunk - 8192, 8192}} {
			c := newTestbed(t, 1)
			c.makeGroup(1, 0)
			want := c.snapshotAndChange(x.before, 0, x.changed)
			s, charged := c.nodes[0].cs.incarnation.Load().primary(1), 0
			for at := (wire.MergeReply{}); !at.Done; {
				step, err := upwardMerge{&s.merger}.advance(t.Context(), &wire.Merge{Group: 1, Epoch: s.epoch(), Layer: 5, Into: 10}, &at)
				if err != nil {
					t.Fatal(err)
				}
				at, charged = step.next, charged+int(step.bytes)
			}
			if charged != x.want {
				t.Errorf("%d of %d bytes changed, and the merge copied %d", x.changed, x.before, charged)
			}
			c.mustRead(1, 10, 0, 0, want)
		}
	})
}

func TestAMergeEndsOnAFullDisk(t *testing.T) {
	for name, x := range map[string]struct{ before, off, n int }{
		"one block changed":        {testChunk, 8192, 4096},
		"most blocks changed":      {testChunk, 0, 600 << 10},
		"overwritten and appended": {600 << 10, 100 << 10, 600 << 10},
	} {
		for full := range 2 { // the primary, the other
			runInBubble(t, name, func(t *testing.T) {
				c := newTestbed(t, 2)
				c.makeGroup(1, 0, 1)
				want := c.snapshotAndChange(x.before, x.off, x.n)
				fs := c.nodes[full].fs
				u, _ := fs.Usage("disk")
				fs.SetCapacity(u.Total - u.Free + testReserve/4) // as after a repair that used all it may
				c.merge(5, 10)
				if after, _ := fs.Usage("disk"); after.Free < testReserve/4 || c.inSync(1) != 2 {
					t.Errorf("%d bytes are free after the merge, and %d replicas are in sync", after.Free, c.inSync(1))
				}
				c.wantEqual(t)
				c.mustReadEverywhere(t, want)
			})
		}
	}
}

// Neither half of the chunk fits on the disk a second time.
func TestAMergeNeedsSpaceForOnlyOneUnit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lowerUnits, units = 4, 7
		for full := range 2 { // the primary, the other
			c := newTestbed(t, 2)
			c.makeGroup(1, 0, 1)
			for i := range uint32(units) {
				layer, seq := ashlar.LayerID(5), c.nextSeq()
				if i == lowerUnits {
					c.freeze(5, 10)
				}
				if i >= lowerUnits {
					layer = 10
				}
				err := c.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
					w := c.makeWrite(g, layer, 0, i*mergeUnit, pattern(mergeUnit, byte(i)), seq)
					w.ChunkSize = 8 * mergeUnit
					return c.client.Call(ctx, addr, w, nil)
				})
				if err != nil {
					t.Fatal(err)
				}
			}
			fs := c.nodes[full].fs
			u, _ := fs.Usage("disk")
			fs.SetCapacity(u.Total - u.Free + testReserve/4 + mergeUnit*3/2)
			c.merge(5, 10)
			for lead := range c.nodes {
				c.lead(lead)
				for i := range uint32(units) {
					c.mustRead(1, 10, 0, i*mergeUnit, pattern(mergeUnit, byte(i)))
				}
			}
		}
	})
}

func TestAScrubDoesNotBlameADiskForAnInterruptedMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newCountedPair(t)
		want := p.snapshotAndChange(64<<10, 5000, 3000)
		g := p.groupNow(1)
		p.toMember(1, 0, &wire.Merge{Disk: g.Members[0].Disk, Group: 1, Epoch: g.Epoch, Layer: 5, Into: 10, Step: wire.MergeFill, Len: 64 << 10, Term: 1})
		states := func(node int) string {
			s, _, err := p.nodes[node].cs.disks[0].store.Sums(chunkstore.Key{Group: 1, Layer: 10})
			if err != nil {
				t.Fatal(err)
			}
			return string(s)
		}
		if states(0) == states(1) {
			t.Fatal("the replicas did not differ")
		}
		if damaged, _ := p.scrub(t); damaged > 0 || states(0) != states(1) {
			t.Errorf("the scrub counts %d damaged blocks, or leaves the replicas different", damaged)
		}
		if damaged := p.nodes[0].cs.disks[0].info().Damaged; damaged > 0 {
			t.Errorf("the primary's disk counts %d damaged blocks", damaged)
		}
		p.mustReadEverywhere(t, want)
	})
}

// A replica of an older release ignores wire.MergeSynced, and fills the chunk that the others fold.
func TestReplicasAgreeIfOneFillsAndAnotherFolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		want := c.snapshotAndChange(256<<10, 5000, 3000)
		g := c.groupNow(1)
		c.toMember(0, 1, &wire.Merge{Disk: g.Members[1].Disk, Group: 1, Epoch: g.Epoch, Layer: 5, Into: 10, Step: wire.MergeTake, Until: 1, Term: 1})
		c.merge(5, 10)
		c.wantEqual(t)
		c.mustReadEverywhere(t, want)
	})
}

// A replica may change its lower chunk only when no other replica can lose the covering write. I-8.
func TestAWriteIsDurableEverywhereBeforeAnyReplicaDiscardsWhatItCovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		want := c.snapshotAndChange(256<<10, 4096, 4096)
		s := c.nodes[0].cs.incarnation.Load().primary(1)
		m := &wire.Merge{Group: 1, Epoch: s.epoch(), Layer: 5, Into: 10, Step: wire.MergeTake, Len: wire.MergeSynced}
		remote := func(d ashlar.DiskID) wire.Message { step := *m; step.Disk = d; return &step }
		notHere := func() error { return nil }
		if err := (upwardMerge{&s.merger}).syncedOnAll(m, notHere, remote); err != nil {
			t.Fatal(err)
		}
		for _, n := range c.nodes {
			n.kill()
			n.fs, n.boot = n.fs.CrashClone(nil), "boot 2"
		}
		for _, n := range c.nodes {
			n.start()
		}
		c.eventually("in-sync again", func() bool { return c.inSync(1) == 2 })
		c.mustReadEverywhere(t, want)
	})
}

// The primary has folded a chunk with a damaged block, and the other replica has not merged it yet.
func TestAFoldedBlockIsRepairedFromALowerChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		want := c.snapshotAndChange(64<<10, 8192, 4096)
		c.nodes[0].spoilData(t)
		c.lead(0)
		c.mustRead(1, 10, 0, 8192, want[8192:12288]) // the primary serves
		s := c.nodes[0].cs.incarnation.Load().primary(1)
		if err := s.d.store.Fold(chunkstore.Key{Group: 1, Layer: 10}, s.epoch()+1, nil); err != nil {
			t.Fatal(err)
		}
		if got, err := c.read(1, 10, 0, 0, 64<<10); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("the repair changed the data: %v", err)
		}
	})
}
