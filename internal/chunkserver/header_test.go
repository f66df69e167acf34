package chunkserver

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// spoilHeaders restarts a node with the headers of its chunks damaged: by a
// flipped bit, or with the whole first page zeroed.
func (n *node) spoilHeaders(t *testing.T, zeroed bool) {
	t.Helper()
	n.stop()
	n.spoilFiles(t, zeroed)
	n.start()
	// Until it has registered it counts as what it was before.
	n.c.eventually("in-sync again", func() bool { return n.cs.incarnation.Load() != nil && n.c.inSync(1) == len(n.c.nodes) })
}

func (n *node) spoilFiles(t *testing.T, zeroed bool) {
	t.Helper()
	for _, p := range chunkFiles(t, n.fs, "disk/chunks") {
		f, err := n.fs.Open(p)
		if err != nil {
			t.Fatal(err)
		}
		b := []byte{0xee}
		at := int64(81)
		if zeroed {
			b, at = make([]byte, 4096), 0
		}
		if _, err := f.WriteAt(b, at); err != nil {
			t.Fatal(err)
		}
		_ = f.Close()
	}
}

// A process is killed, and its disk has lost the headers of chunks when the next one begins: that
// can not tell them from chunks whose first write was cut short, and is sent them.
func TestChunksWithoutAHeaderAreSentToWhoWasKilled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		want := pattern(64<<10, 1)
		c.mustWrite(1, 5, 0, 0, want)
		c.mustWrite(1, 5, 1, 0, want)
		c.change(1, func(*ashlar.Group) {}) // nothing was written in its last epoch
		c.mustRead(1, 5, 0, 0, want)
		n := c.nodes[1]
		n.kill()
		c.dead(1)
		n.spoilFiles(t, true)
		n.start()
		c.eventually("in-sync again", func() bool { return c.inSync(1) == 2 })
		c.lead(1)
		c.mustRead(1, 5, 0, 0, want)
		c.mustRead(1, 5, 1, 0, want)
	})
}

// The disk of the last member has lost the header of a new chunk when its process begins, after
// the one before was killed, or its machine lost power. That there was one shows: the chunk is not
// taken for one whose first write was cut short, which reads as zeros.
func TestTheLastCopyOfAChunkThatLostItsHeaderIsNoHole(t *testing.T) {
	for _, boot := range []string{"boot 1", "boot 2"} {
		runInBubble(t, boot, func(t *testing.T) {
			c := newTestbed(t, 1)
			c.makeGroup(1, 0)
			c.mustWrite(1, 5, 0, 0, pattern(64<<10, 1))
			n := c.nodes[0]
			n.kill()
			n.boot = boot
			n.spoilFiles(t, true)
			n.start()
			if got, err := c.read(1, 5, 0, 0, 4096); !errors.Is(err, ashlar.Corrupt) {
				t.Errorf("read %.8q, %v", got, err)
			}
		})
	}
}

// lead makes a node's member the primary.
func (c *testbed) lead(i int) {
	c.change(1, func(g *ashlar.Group) {
		for range g.Members {
			if g.Members[0].Disk == c.leader.byName[c.nodes[i].name].disks[0] {
				break
			}
			g.Members = append(g.Members[1:], g.Members[0])
		}
	})
}

// A chunk whose header one member can not read is whole on the others: none may refuse it,
// or throw a good copy out.
func TestADamagedHeaderOfAChunkIsMended(t *testing.T) {
	for name, zeroed := range map[string]bool{"bit": false, "page": true} {
		runInBubble(t, name, func(t *testing.T) {
			c := newTestbed(t, 3)
			c.makeGroup(1, 0, 1, 2)
			want := pattern(64<<10, 1)
			for i := range uint32(3) {
				c.mustWrite(1, 5, i, 64<<10, want)
			}
			c.nodes[0].spoilHeaders(t, zeroed)
			c.lead(0)
			// On the primary: read, written in part, and scrubbed.
			c.mustRead(1, 5, 0, 64<<10, want)
			c.mustRead(1, 5, 0, 0, make([]byte, 4096))
			c.mustWrite(1, 5, 1, 64<<10+100, pattern(50, 2))
			if d, r := c.scrub(t); d == 0 || d != r {
				t.Fatalf("%d damaged, %d repaired", d, r)
			}
			if d, _ := c.scrub(t); d != 0 {
				t.Fatalf("%d damaged after the repair", d)
			}
			// On another member: written and scrubbed.
			c.nodes[2].spoilHeaders(t, zeroed)
			c.lead(0)
			c.mustWrite(1, 5, 1, 64<<10+200, pattern(50, 3))
			if c.inSync(1) != 3 {
				t.Fatal("a member was thrown out")
			}
			if d, r := c.scrub(t); d == 0 || d != r {
				t.Fatalf("%d damaged, %d repaired", d, r)
			}
			if d, _ := c.scrub(t); d != 0 {
				t.Fatalf("%d damaged after the repair", d)
			}
			// On one that is away while its chunk changes.
			c.nodes[1].kill()
			c.dead(1)
			c.mustWrite(1, 5, 1, 64<<10+300, pattern(50, 4))
			c.nodes[1].start()
			c.nodes[1].spoilHeaders(t, zeroed)
			copy(want[100:], pattern(50, 2))
			copy(want[200:], pattern(50, 3))
			copy(want[300:], pattern(50, 4))
			c.lead(1)
			c.mustRead(1, 5, 1, 64<<10, want)
			c.mustRead(1, 5, 1, 0, make([]byte, 64<<10))
		})
	}
}

// Power fails, and the header of a chunk that was being written can not be read
// afterwards, by a fault of the disk that goes away: on the last member, what it
// holds was perhaps synced, and there is no other copy.
func TestAChunkWhoseHeaderCanNotBeReadForAWhileIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		c.makeGroup(1, 0)
		n := c.nodes[0]
		synced := pattern(64<<10, 1)
		for i := range uint32(2) {
			c.mustWrite(1, 5, i, 0, synced)
		}
		g := c.groupNow(1)
		if err := c.once(1, &wire.Sync{Address: c.address(&g, 5, 0)}, nil); err != nil {
			t.Fatal(err)
		}
		c.mustWrite(1, 5, 0, 128<<10, pattern(4096, 2)) // its mark is durable, this is not
		n.kill()
		n.fs, n.boot = n.fs.CrashClone(nil), "boot 2"
		flip := func() {
			f, err := n.fs.Open(chunkFiles(t, n.fs, "disk/chunks")[0])
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			b := make([]byte, 1)
			if _, err := f.ReadAt(b, 81); err != nil {
				t.Fatal(err)
			}
			b[0] ^= 0x10
			if _, err := f.WriteAt(b, 81); err != nil {
				t.Fatal(err)
			}
		}
		flip()
		n.start()
		c.mustRead(1, 5, 1, 0, synced) // the other chunk is served
		if _, err := c.read(1, 5, 0, 0, 4096); !errors.Is(err, ashlar.Corrupt) {
			t.Fatalf("a chunk without a readable header is read: %v", err)
		}
		n.kill()
		flip()
		n.start()
		c.mustRead(1, 5, 0, 0, synced)
	})
}

// A disk whose identity can not be read at the start is left out; the node
// registers without it, and with it once it can be.
func TestADiskThatDoesNotOpenIsLeftOutAndTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		want := pattern(64<<10, 1)
		c.mustWrite(1, 5, 0, 0, want)
		n := c.nodes[1]
		n.kill()
		if err := n.fs.Remove("disk/disk.mirror"); err != nil { // or it would replace the damaged file
			t.Fatal(err)
		}
		flip := func() {
			f, err := n.fs.Open("disk/disk")
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			b := make([]byte, 1)
			if _, err := f.ReadAt(b, 0); err != nil {
				t.Fatal(err)
			}
			b[0] ^= 1
			if _, err := f.WriteAt(b, 0); err != nil {
				t.Fatal(err)
			}
		}
		flip()
		n.start()
		c.eventually("registered without its disk", func() bool {
			l := n.cs.incarnation.Load()
			return l != nil && len(l.present) == 0
		})
		c.dead(1)
		// Unmounted meanwhile it is not taken for a new disk.
		if err := n.fs.Rename("disk/disk", "away"); err != nil {
			t.Fatal(err)
		}
		c.eventually("tried again", func() bool {
			s := n.cs
			s.openMu.Lock()
			defer s.openMu.Unlock()
			return strings.Contains(s.disks[0].broken.Error(), "it previously contained disk")
		})
		if _, err := n.fs.Open("disk/disk"); err == nil {
			t.Fatal("a disk was made where none is mounted")
		}
		if err := n.fs.Rename("away", "disk/disk"); err != nil {
			t.Fatal(err)
		}
		flip()
		c.eventually("in-sync again", func() bool {
			l := n.cs.incarnation.Load()
			return l != nil && len(l.present) == 1 && c.inSync(1) == 2
		})
		if d, _ := c.scrub(t); d != 0 {
			t.Errorf("%d blocks differ", d)
		}
	})
}

// After a crash the catalog does not know which records were written. I-16
func TestADamagedHeaderAloneCostsNoHoles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 1, 0)
		c.leader.describesLayers.Store(true)
		n := c.nodes[0]
		n.losePower()
		n.overwrite(t, 0, make([]byte, 512))
		n.start()
		c.mustRead(1, 5, 0, 0, append(want, make([]byte, 64<<10)...))
	})
}

func TestTwoDamagedHeadersDoNotRepairEachOtherInALoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int32
		c, want := watchedPair(t, func(*testbed, *wire.ReadBlocks) error {
			if requests.Add(1) > 20 {
				t.Error("too many requests")
				return ashlar.NotReady
			}
			return nil
		})
		c.awaitCommits()
		for _, n := range c.nodes {
			n.damageChunk(t, 5, "header")
		}
		c.nodes[0].damageChunk(t, 5, "blocks")
		c.wantUnreadable(5, 0)
		c.leader.describesLayers.Store(true)
		c.mustRead(1, 5, 0, 0, want)
	})
}
