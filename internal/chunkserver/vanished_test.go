package chunkserver

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// close has a node close the files of all its chunks.
func (n *node) close(t *testing.T) {
	t.Helper()
	synctest.Wait() // the start of an epoch briefly uses the open chunks
	n.evict(t)
}

// evict has a node close the files of the chunks that are not in use.
func (n *node) evict(t *testing.T) {
	t.Helper()
	for i := range chunkstore.HandlesDefault + 10 { // holes are kept open, too
		if _, _, err := n.cs.disks[0].store.Info(chunkstore.Key{Group: 99, Layer: 1, Index: uint32(i)}); err != nil {
			t.Fatal(err)
		}
	}
}

// unlink removes the files of all chunks of a node behind its back, none of which it
// has open.
func (n *node) unlink(t *testing.T) {
	t.Helper()
	n.cs.disks[0].store.Chunks() // as it is asked for twice a second
	n.close(t)
	files := chunkFiles(t, n.fs, "disk/chunks")
	if len(files) == 0 {
		t.Fatal("it has no chunks")
	}
	for _, p := range files {
		if err := n.fs.Remove(p); err != nil {
			t.Fatal(err)
		}
	}
}

// Files of chunks vanish from a disk: rm(1), fsck(8). What they held is read from the
// other member, and made anew, whoever finds it first: a reader, a writer, a scrub.
func TestAChunkWhoseFileIsGoneComesFromAnotherMember(t *testing.T) {
	for i, who := range []string{"the primary", "another member"} {
		runInBubble(t, who, func(t *testing.T) {
			c := newTestbed(t, 2)
			c.makeGroup(1, 0, 1)
			want := pattern(64<<10, 1)
			for i := range uint32(3) {
				c.mustWrite(1, 5, i, 64<<10, want)
			}
			c.lead(0)
			n := c.nodes[i]
			n.unlink(t)
			c.mustRead(1, 5, 0, 64<<10, want)
			c.mustRead(1, 5, 0, 0, make([]byte, 4096))
			c.mustWrite(1, 5, 1, 64<<10+100, pattern(50, 2))
			if d, r := c.scrub(t); d == 0 || d != r {
				t.Fatalf("%d damaged, %d repaired", d, r)
			}
			c.eventually("all is mended, and it says so", func() bool {
				i := n.cs.disks[0].info()
				return i.Damaged > 0 && i.Damaged == i.Repaired && len(chunkFiles(t, n.fs, "disk/chunks")) == 3
			})
			if d, _ := c.scrub(t); d != 0 {
				t.Fatalf("%d damaged after the repair", d)
			}
			if c.inSync(1) != 2 {
				t.Error("a member was thrown out")
			}
			// It has all of it again.
			c.nodes[1-i].kill()
			c.dead(1 - i)
			c.mustRead(1, 5, 0, 64<<10, want)
			c.mustRead(1, 5, 2, 64<<10, want)
			copy(want[100:], pattern(50, 2))
			c.mustRead(1, 5, 1, 64<<10, want)
		})
	}
}

// Of a chunk whose file is gone on the last in-sync member, the one that returns keeps
// what it has: it is not told that there was never any.
func TestAMemberThatReturnsKeepsWhatIsGoneElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		away := c.nodes[1]
		away.kill()
		c.dead(1)
		c.nodes[0].unlink(t)
		if _, err := c.read(1, 5, 0, 0, 4096); ashlar.KindOf(err) != ashlar.Corrupt {
			t.Fatalf("what nobody has now is read: %v", err)
		}
		away.start()
		c.eventually("in sync again", func() bool { return c.inSync(1) == 2 })
		c.wantAlone(1, pattern(4096, 1))
	})
}

// I-15
func TestAWriteWhoseFileVanishesBeforeItsSyncIsNoHoleAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 1, 0)
		c.leader.describesLayers.Store(true)
		c.mustWrite(1, 5, 0, 128<<10, want)
		n := c.nodes[0]
		n.unlink(t)
		c.mustSync(5)
		n.stop()
		n.start()
		c.wantUnreadable(5, 128<<10/4096)
	})
}

func TestAScrubDoesNotBlameADiskForAnInterruptedDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newCountedPair(t)
		p.put(5, 0)
		p.put(6, 1)
		p.lead(0)
		if damaged, repaired := p.scrub(t); damaged != 2 || repaired != 2 {
			t.Errorf("%d blocks differed and %d were repaired, want 2", damaged, repaired)
		}
		for i, n := range p.nodes {
			if damaged := n.cs.disks[0].info().Damaged; damaged > 0 {
				t.Errorf("disk %d counts %d damaged blocks", i, damaged)
			}
		}
	})
}

// A power loss leaves the file of a new chunk without a header. Its layer is then frozen, and the
// file is removed from the primary's disk.
func TestTheLossOfAFileThatNeverHeldDataIsNoDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		c.awaitCommits()
		for _, n := range c.nodes {
			n.kill()
			n.boot = "boot 2"
			if err := vfs.ReplaceFile(n.fs, strings.TrimSuffix(chunkFiles(t, n.fs, "disk/chunks")[0], "0")+"1", nil); err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range c.nodes {
			n.start()
			c.eventually("registered", func() bool { return n.cs.incarnation.Load() != nil })
		}
		c.eventually("in-sync", func() bool { return c.inSync(1) == 2 })
		c.lead(0)
		c.freeze(5, 10)
		c.nodes[0].unlink(t)
		c.mustRead(1, 10, 1, 0, make([]byte, 4096))
	})
}
