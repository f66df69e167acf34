package chunkserver

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

// What differs or is damaged beside a block that nobody has is repaired by a scrub.
func TestAScrubMendsWhatIsBesideABlockThatNobodyHas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		want := pattern(64<<10, 1)
		c.mustWrite(1, 5, 0, 0, want)
		c.nodes[0].spoil(2, 3, 9)
		c.nodes[1].spoil(3, 12)
		if d, r := c.scrub(t); d != 4 || r != 3 {
			t.Fatalf("%d damaged, %d repaired; want 4 and 3", d, r)
		}
		for i := range c.nodes {
			c.first(1, i)
			c.mustRead(1, 5, 0, 0, want[:3*4096])
			c.mustRead(1, 5, 0, 4*4096, want[4*4096:])
			if _, err := c.read(1, 5, 0, 3*4096, 4096); ashlar.KindOf(err) != ashlar.Corrupt {
				t.Fatalf("the block that nobody has is read: %v", err)
			}
		}
	})
}

// The epoch changes while a group is scrubbed. What comes after is compared all the same.
func TestAScrubGoesOnInTheNextEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var armed, interrupted atomic.Bool
		resume := make(chan struct{}) // waiting in a sync.Once would stop the clock
		c := &testbed{}
		c = newTestbedWith(t, 3, func(n *node) {
			if n.name != "n1" {
				return
			}
			n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
				if armed.Load() && op.Kind&errfs.Read != 0 && strings.HasPrefix(op.Path, "disk/chunks/") {
					if !interrupted.Swap(true) {
						l := c.nodes[0].cs.incarnation.Load()
						was := l.all()[0].epoch()
						c.dead(2)
						c.eventually("it has heard of the next epoch", func() bool { return l.all()[0].epoch() > was })
						close(resume)
					}
					<-resume
				}
				return nil
			})
		})
		c.makeGroup(1, 0, 1, 2)
		const chunks = 12
		for i := range uint32(chunks) {
			c.mustWrite(1, 5, i, 0, pattern(4096, 1))
		}
		c.nodes[1].spoil(0)
		armed.Store(true)
		if d, r := c.scrub(t); d != chunks || r != chunks {
			t.Errorf("%d blocks were found damaged and %d mended, of %d", d, r, chunks)
		}
	})
}

// damageHeader flips bits in the header of a node's only chunk, which it has not open.
func (n *node) damageHeader(t *testing.T) {
	t.Helper()
	n.close(t)
	f, err := n.fs.Open(chunkFiles(t, n.fs, "disk/chunks")[0])
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte{0xee}, 81); err != nil {
		t.Fatal(err)
	}
	_ = f.Close()
}

// A sector of the last copy can not be read any more, as is found when a disk is
// replaced. That is one block: all others are copied, and the group has its copies again.
func TestABlockThatNobodyHasKeepsNothingElseFromBeingCopied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 2, func(n *node) { n.patience = time.Nanosecond })
		c.makeGroup(1, 0)
		const chunks = 4
		data := pattern(64<<10, 1)
		for i := range uint32(chunks) {
			c.mustWrite(1, 5, i, 0, data)
		}
		c.mustWrite(1, 5, 1, 64<<10, pattern(4096, 7)) // longer than the others
		c.nodes[0].spoil(16)
		c.change(1, func(g *ashlar.Group) {
			g.Members = append(g.Members, ashlar.Member{Disk: c.nodes[1].cs.disks[0].number(), State: ashlar.Syncing})
		})
		c.eventually("in-sync", func() bool { return c.inSync(1) == 2 })

		check := func() {
			t.Helper()
			for i := range uint32(chunks) {
				c.mustRead(1, 5, i, 0, data)
			}
			if b, err := c.read(1, 5, 1, 64<<10, 4096); ashlar.KindOf(err) != ashlar.Corrupt {
				t.Fatalf("the block that nobody has is read: %x, %v", b[:min(len(b), 8)], err)
			}
		}
		check()
		c.first(1, 1)
		check() // nor does the new copy know better

		// The new disk tells of it, and not as of damage of its own.
		store := c.nodes[1].cs.disks[0].store
		if d, in, h := store.Damaged(), store.Inherited(), store.Healed(); d != 1 || in != 1 || h != 0 {
			t.Errorf("%d damaged, %d of them inherited, %d healed; want 1, 1, 0", d, in, h)
		}
		// Power fails while the new copy is alone, and its chunk may be torn: there is
		// nothing in the place of that block to take it for.
		c.nodes[0].kill()
		c.dead(0)
		c.mustWrite(1, 5, 1, 0, data[:4096])
		alone := c.nodes[1]
		alone.kill()
		alone.boot = "boot 2" // all that was written survived
		alone.start()
		check()

		c.mustWrite(1, 5, 1, 64<<10, pattern(4096, 8))
		c.mustRead(1, 5, 1, 64<<10, pattern(4096, 8))
		if i := alone.cs.disks[0].info(); i.Damaged == 0 || i.Damaged != i.Repaired {
			t.Errorf("%d blocks are damaged, %d mended", i.Damaged, i.Repaired)
		}
	})
}

// The member that returns has whole what is damaged on the last one, in a region that
// changed meanwhile: its block is the one that was noted, and not overwritten.
func TestABlockThatOnlyOneWhoReturnsHasIsTakenFromThere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 2, func(n *node) { n.patience = time.Nanosecond })
		c.makeGroup(1, 0, 1)
		want := pattern(64<<10, 1)
		c.mustWrite(1, 5, 0, 0, want)
		c.nodes[1].kill()
		c.dead(1)
		copy(want[4096:], pattern(8192, 2))
		c.mustWrite(1, 5, 0, 4096, want[4096:3*4096])
		c.nodes[0].spoil(9)
		c.nodes[1].start()
		c.eventually("in-sync", func() bool { return c.inSync(1) == 2 })
		for i := range c.nodes {
			c.first(1, i)
			c.mustRead(1, 5, 0, 0, want)
		}
	})
}

// Nobody can read the header of a chunk any more, or its file is gone from the last
// disk. A new copy does not show zeros for it, and has all others.
func TestAChunkThatNobodyCanReadKeepsNothingElseFromBeingCopied(t *testing.T) {
	for _, how := range []string{"header", "file"} {
		runInBubble(t, how, func(t *testing.T) {
			c := newTestbedWith(t, 2, func(n *node) { n.patience = time.Nanosecond })
			c.makeGroup(1, 0)
			c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
			if how == "file" {
				c.nodes[0].unlink(t)
			} else {
				c.nodes[0].damageHeader(t)
			}
			want := pattern(64<<10, 2)
			c.mustWrite(1, 5, 1, 0, want)
			c.change(1, func(g *ashlar.Group) {
				g.Members = append(g.Members, ashlar.Member{Disk: c.nodes[1].cs.disks[0].number(), State: ashlar.Syncing})
			})
			c.eventually("in-sync", func() bool { return c.inSync(1) == 2 })
			alone := c.nodes[1]
			c.nodes[0].kill()
			c.dead(0)
			for range 2 {
				c.mustRead(1, 5, 1, 0, want)
				if b, err := c.read(1, 5, 0, 0, 4096); ashlar.KindOf(err) != ashlar.Corrupt {
					t.Fatalf("what nobody has is read: %x, %v", b[:min(len(b), 8)], err)
				}
				alone.kill()
				alone.start()
			}
			if i := alone.cs.disks[0].info(); i.Damaged != i.Inherited {
				t.Errorf("%d damaged blocks are held against the new disk", i.Damaged-i.Inherited)
			}
		})
	}
}

// The file of a chunk is gone from the last disk, and one that returns has it, perhaps as
// it was long ago. That is not served, nor destroyed, and everything else is copied.
func TestAnOutdatedChunkIsKeptButNotServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 2, func(n *node) { n.patience = time.Nanosecond })
		c.makeGroup(1, 0, 1)
		old := pattern(4096, 1)
		c.mustWrite(1, 5, 0, 0, old)
		c.nodes[1].kill()
		c.dead(1)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 3)) // which the other misses
		c.nodes[0].unlink(t)
		want := pattern(64<<10, 2)
		c.mustWrite(1, 5, 1, 0, want)
		c.nodes[1].start()
		c.eventually("in-sync", func() bool { return c.inSync(1) == 2 })
		for i := range c.nodes {
			c.first(1, i)
			c.mustRead(1, 5, 1, 0, want)
			if b, err := c.read(1, 5, 0, 0, 4096); ashlar.KindOf(err) != ashlar.Corrupt {
				t.Fatalf("what nobody has for sure is read: %x, %v", b[:min(len(b), 8)], err)
			}
		}
		if fs := c.nodes[1].fs; !bytes.Contains(wholeFile(t, fs, chunkFiles(t, fs, "disk/chunks")[0]), old) {
			t.Error("the older version was destroyed")
		}
	})
}

// The header is damaged on the last disk, and one that returns has the chunk as it was:
// its header will do, its data not.
func TestAHeaderComesFromOneWhoReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 2, func(n *node) { n.patience = time.Nanosecond })
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 0, 0, pattern(64<<10, 1))
		c.nodes[1].kill()
		c.dead(1)
		want := pattern(64<<10, 2)
		c.mustWrite(1, 5, 0, 0, want)
		c.nodes[0].damageHeader(t)
		if _, err := c.read(1, 5, 0, 0, 4096); ashlar.KindOf(err) != ashlar.Corrupt {
			t.Fatalf("the header is not damaged: %v", err)
		}
		c.nodes[1].start()
		c.eventually("in-sync", func() bool { return c.inSync(1) == 2 })
		for i := range c.nodes {
			c.first(1, i)
			c.mustRead(1, 5, 0, 0, want)
		}
	})
}
