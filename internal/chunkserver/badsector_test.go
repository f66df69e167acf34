package chunkserver

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// badSector is a placement group whose only in-sync replica cannot read a page of a chunk in layer 5.
type badSector struct {
	*testbed
	first    uint32            // a block whose record is in the page
	want     map[uint32][]byte // by block
	remapped *atomic.Bool      // nil if a write does not make the page readable
}

// withBadSectors runs a test for each kind of bad sector. Replica 1 is offline, and has all data.
func withBadSectors(t *testing.T, test func(*testing.T, *badSector)) {
	for _, kind := range []string{"records", "records that stay unreadable", "records and control page", "header"} {
		runInBubble(t, kind, func(t *testing.T) {
			c := &badSector{testbed: newTestbedWith(t, 2, func(n *node) { n.patience = time.Millisecond }), first: 1000, want: map[uint32][]byte{}}
			page := int64(2)
			if kind == "header" {
				page, c.first = 0, 100
			}
			c.makeGroup(1, 0, 1)
			c.leader.describesLayers.Store(true)
			c.put(0, pattern(4096, 1))
			c.put(c.first, pattern(4096, 2))
			c.put(c.first+1, make([]byte, 4096)) // zeros look like a hole, so the digest cannot rebuild the records
			c.put(c.first+2, pattern(4096, 3))
			c.mustSync(5)
			c.leave(1)
			n := c.nodes[0]
			n.stop()
			if kind == "records that stay unreadable" {
				n.failPage(page)
			} else {
				c.remapped = n.failPageUntilWritten(page)
			}
			if kind == "records and control page" {
				n.failPage(page + testDataOff/4096)
			}
			n.start()
			c.wantUnreadable(5, c.first)
			c.wantPageKept()
			test(t, c)
		})
	}
}

func (c *badSector) put(block uint32, data []byte) {
	if c.first*4096 < testChunk { // the masters describe only chunks of this size
		c.mustWrite(1, 5, 0, block*4096, data)
	} else {
		c.writeLargeChunk(block, data)
	}
	c.want[block] = data
}

func (c *badSector) wantPageKept() {
	c.tb.Helper()
	if c.remapped != nil && c.remapped.Load() {
		c.tb.Fatal("the page was given up too early")
	}
}

// wantRepairedOnReturn checks that no read is wrong, and that both replicas have all data once replica 1 is back.
// A page that stays unreadable can leave its changed blocks and its zeros damaged.
func (c *badSector) wantRepairedOnReturn() {
	c.tb.Helper()
	c.mustSync(5)
	c.nodes[0].stop()
	c.nodes[0].start()
	c.wantDataOrDamage()
	c.rejoin(1, 2)
	if c.remapped == nil { // the page has lost the records of the change too
		c.wantDataOrDamage()
		c.mustRead(1, 5, 0, c.first*4096, c.want[c.first])
		c.leave(0)
		c.wantDataOrDamage()
		return
	}
	c.wantData(5)
	c.leave(0)
	c.wantData(5)
}

func (c *badSector) wantDataOrDamage() {
	c.tb.Helper()
	for block, want := range c.want {
		if got, err := c.read(1, 5, 0, block*4096, 4096); ashlar.KindOf(err) != ashlar.Corrupt && !bytes.Equal(got, want) {
			c.tb.Fatalf("block %d has wrong data (error: %v)", block, err)
		}
	}
}

func (c *badSector) wantData(layer ashlar.LayerID) {
	c.tb.Helper()
	for block, want := range c.want {
		c.mustRead(1, layer, 0, block*4096, want)
	}
}

// I-17
func TestAScrubRepairsABadSectorAmongTheRecords(t *testing.T) {
	for i, name := range []string{"primary", "member"} {
		runInBubble(t, name, func(t *testing.T) {
			c := &badSector{testbed: newTestbed(t, 2), first: 1000, want: map[uint32][]byte{}}
			c.makeGroup(1, 0, 1)
			c.put(0, pattern(4096, 1))
			c.put(c.first, pattern(4096, 2))
			c.mustSync(5)
			n := c.nodes[i]
			c.leave(i)
			remapped := n.failPageUntilWritten(2)
			c.rejoin(i, 2)
			c.lead(0)
			if c.mustRead(1, 5, 0, 0, c.want[0]); remapped.Load() {
				t.Fatal("the page was repaired before the scrub")
			}
			if err := c.nodes[0].scrubLayer(5); err != nil || !remapped.Load() {
				t.Fatalf("the scrub returns %v; the page was rewritten: %v", err, remapped.Load())
			}
			c.leave(1 - i)
			c.wantData(5)
		})
	}
}

// A failing disk can accept every repair, and never read it back. I-17
func TestRepairsOfTheSameBlockEndSoon(t *testing.T) {
	runInBubble(t, "primary", func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		r, attempts := c.nodes[0].onlyReplica(), 0
		err := r.repairer(r.epoch()).Do(t.Context(), func() error {
			attempts++
			return &chunkstore.Damage{Key: r.key(wire.ChunkKey{Layer: 5}), Regions: []chunkstore.Region{{Len: 4096}}}
		})
		if err == nil || attempts < 2 || attempts > 20 {
			t.Errorf("the result after %d attempts is %v", attempts, err)
		}
	})
}

// I-15, I-16, I-17
func TestAWritePassesABadSectorWithoutASource(t *testing.T) {
	withBadSectors(t, func(_ *testing.T, c *badSector) {
		c.put(c.first+2, pattern(4096, 4))
		if c.remapped != nil {
			c.mustRead(1, 5, 0, (c.first+2)*4096, pattern(4096, 4))
		}
		c.wantRepairedOnReturn()
	})
}

// I-15, I-16, I-17
func TestATruncationPassesABadSectorWithoutASource(t *testing.T) {
	withBadSectors(t, func(_ *testing.T, c *badSector) {
		c.cutBy(0, &wire.Cut{Group: 1, Layer: 5, Gen: 2, Term: 1, Truncate: true, From: 1, Cuts: []wire.ChunkCut{{Len: (c.first+2)*4096 + 100}}})
		c.truncations = map[ashlar.LayerID]ashlar.Generation{5: 1}
		clear(c.want[c.first+2][100:])
		c.wantRepairedOnReturn()
	})
}

// I-15, I-16, I-17
func TestAMergePassesABadSectorAfterAMinute(t *testing.T) {
	withBadSectors(t, func(t *testing.T, c *badSector) {
		c.change(1, func(g *ashlar.Group) { g.Members = g.Members[:1] })
		c.leader.locked(func() { c.leader.health.removed = c.leader.byName[c.nodes[1].name].disks })
		c.freeze(5, 6)
		if c.mergeWithin(chunkstore.ReadErrorPatience/2) == nil {
			t.Fatal("the merge has not waited for the error to pass")
		}
		c.wantPageKept()
		if err := c.mergeWithin(3 * chunkstore.ReadErrorPatience); err != nil {
			t.Fatal(err)
		}
		c.wantUnreadable(6, c.first)
	})
}

// I-16
func TestAMergeKeepsABadSectorWhileAReplicaIsAbsent(t *testing.T) {
	withBadSectors(t, func(t *testing.T, c *badSector) {
		c.freeze(5, 6)
		if c.mergeWithin(3*chunkstore.ReadErrorPatience) == nil {
			t.Fatal("the merge has not waited for the replica")
		}
		if c.first*4096 >= testChunk { // a header is replaced after a minute
			c.wantPageKept()
		}
		c.rejoin(1, 2)
		c.wantData(6)
		c.merge(5, 6)
		c.wantData(6)
	})
}

// mergeWithin repeats the merge of layer 5 into layer 6 until it succeeds or the time is over.
func (c *badSector) mergeWithin(limit time.Duration) error {
	for began, tick := time.Now(), time.Tick(10*time.Second); ; <-tick {
		g, at := c.groupNow(1), new(wire.MergeReply)
		err := c.asMaster(context.Background(), g.Members[0].Addr, &wire.Merge{Group: 1, Epoch: g.Epoch, Layer: 5, Into: 6, Term: 1}, at)
		if at.Done || err != nil && time.Since(began) > limit {
			return err
		}
	}
}

// I-15, I-17
func TestAResyncCopiesAMissingChunkWithABadSector(t *testing.T) {
	runInBubble(t, "records", func(t *testing.T) {
		c, data := newTestbedWith(t, 2, func(n *node) { n.patience = time.Millisecond }), pattern(4096, 1)
		c.makeGroup(1, 0, 1)
		c.writeLargeChunk(0, data)
		c.mustSync(5)
		if err := c.nodes[1].cs.disks[0].store.DeleteChunks(1, []wire.ChunkKey{{Layer: 5}}); err != nil {
			t.Fatal(err)
		}
		c.leave(1)
		c.nodes[0].stop()
		c.nodes[0].failPageUntilWritten(2)
		c.nodes[0].start()
		c.rejoin(1, 2)
		c.leave(0)
		c.mustRead(1, 5, 0, 0, data)
		c.mustRead(1, 5, 0, 1000*4096, make([]byte, 4096))
	})
}

// The chunk has no content digest, and the other replica misses a write and the truncation. I-15, I-16
func TestATruncationUnderABadRecordIsNotUndone(t *testing.T) {
	for name, again := range map[string]bool{"lost once": false, "lost again": true} {
		runInBubble(t, name, func(t *testing.T) {
			c := newTestbedWith(t, 2, func(n *node) { n.c.leader.unfinished.Store(true) })
			want := c.makeGroupWithData(0, 1)
			c.awaitCommits()
			c.leave(1)
			c.mustWrite(1, 5, 0, 4096, pattern(4096, 2))
			c.mustSync(5)
			c.nodes[0].damageChunk(t, 5, "record")
			c.truncateFirstChunk(2, 100)
			clear(want[100:])
			if again {
				c.nodes[0].damageChunk(t, 5, "record")
			}
			if c.rejoin(1, 2); again {
				c.wantUnreadable(5, 0)
				c.salvage(5)
			}
			c.mustRead(1, 5, 0, 0, want[:4096])
		})
	}
}

// I-16
func TestAChangeKeepsAPageWhoseReadErrorPasses(t *testing.T) {
	withBadSectors(t, func(_ *testing.T, c *badSector) {
		if c.remapped == nil {
			return
		}
		time.AfterFunc(time.Second, func() { c.remapped.Store(true) })
		c.put(c.first+2, pattern(4096, 4))
		c.mustRead(1, 5, 0, c.first*4096, c.want[c.first])
	})
}

// The file ends in the unreadable page, so a write that extends it must replace that page. Nobody reads
// or scrubs the page's blocks. I-11
func TestAPageThatAWriteGivesUpIsRepairedInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 2, func(n *node) { n.audit = 20 * time.Millisecond })
		c.makeGroup(1, 0, 1)
		const off = 2 << 20
		err := c.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
			w := c.makeWrite(g, 5, 0, off, nil, c.nextSeq())
			w.Flags, w.Len, w.Sums, w.ChunkSize = wire.WriteZero, 4096, nil, 4<<20
			return c.client.Call(ctx, addr, w, nil)
		})
		c.mustSync(5)
		n := c.nodes[1]
		n.close(t)
		if err := errors.Join(err, n.fs.MakeUnreadable(chunkFiles(t, n.fs, "disk/chunks")[0], 4096)); err != nil {
			t.Fatal(err)
		}
		c.writeLargeChunk(0, pattern(4096, 1))
		c.eventually("the page is repaired", func() bool {
			info := n.cs.disks[0].info()
			return info.Damaged > 0 && info.Damaged == info.Repaired
		})
		c.wantAlone(1, pattern(4096, 1))
		c.mustRead(1, 5, 0, off, make([]byte, 4096))
	})
}
