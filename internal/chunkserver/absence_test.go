package chunkserver

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const sectorBytes = 512

// overwrite changes a stopped node's only chunk file.
func (n *node) overwrite(t *testing.T, off int64, b []byte) {
	t.Helper()
	f, err := n.fs.Open(chunkFiles(t, n.fs, "disk/chunks")[0])
	if err == nil {
		_, err = f.WriteAt(b, off)
		err = errors.Join(err, f.Sync(), f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

func (n *node) remove(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		if err := n.fs.Remove(name); err != nil {
			t.Fatal(err)
		}
	}
}

// losses are ways in which a stopped node loses data of chunk 0 without any wrong checksum.
var losses = map[string]func(t *testing.T, n *node){
	"zeroed sector": func(t *testing.T, n *node) { n.overwrite(t, 3*sectorBytes, make([]byte, sectorBytes)) },
	"vanished file": func(t *testing.T, n *node) { n.remove(t, chunkFiles(t, n.fs, "disk/chunks")[0]) },
}

// wantAlone reads chunk 0 of layer 5 from one member after the other has died.
func (c *testbed) wantAlone(node int, want []byte) {
	c.nodes[1-node].kill()
	c.dead(1 - node)
	c.mustRead(1, 5, 0, 0, want)
}

// The last in-sync member loses data while it is stopped. The other member missed writes, but
// none to that chunk: its replica repairs the primary's, and is not overwritten. I-11.
func TestAReturningMemberRestoresWhatThePrimaryLost(t *testing.T) {
	for name, lose := range losses {
		for alone := range 2 {
			runInBubble(t, fmt.Sprintf("%s, read from member %d", name, alone), func(t *testing.T) {
				c := newTestbedWith(t, 2, func(n *node) { n.patience = 500 * time.Millisecond; n.c.leader.unfinished.Store(true) })
				c.makeGroup(1, 0, 1)
				want := pattern(512<<10, 1)
				c.mustWrite(1, 5, 0, 0, want)
				last, away := c.nodes[0], c.nodes[1]
				away.stop()
				c.dead(1)
				c.mustWrite(1, 5, 1, 0, pattern(4096, 2))
				last.stop()
				lose(t, last)
				last.start()
				if _, err := c.read(1, 5, 0, 0, uint32(len(want))); !errors.Is(err, ashlar.Corrupt) {
					t.Fatalf("read without a good replica: %v", err)
				}
				away.start()
				c.eventually("in sync again", func() bool { return c.inSync(1) == 2 })
				c.wantAlone(alone, want)
			})
		}
	}
}

// A truncation gives the chunk the next epoch, in which the other member was never in sync.
func TestAReturningMemberRestoresAChunkThatWasTruncatedBeforeTheShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 2, func(n *node) { n.patience = 2 * time.Second })
		c.makeGroup(1, 0, 1)
		want := pattern(512<<10, 1)
		c.mustWrite(1, 5, 0, 0, want)
		want = want[:400<<10]
		c.cutBy(0, &wire.Cut{Group: 1, Layer: 5, Gen: 2, Term: 1, Truncate: true, From: 1, Cuts: []wire.ChunkCut{{Len: uint32(len(want))}}})
		last, away := c.nodes[0], c.nodes[1]
		last.stop()
		away.stop()
		c.dead(1)
		losses["vanished file"](t, last)
		last.start()
		away.start()
		c.eventually("in sync again", func() bool { return c.inSync(1) == 2 })
		if got, err := chunkstoretest.Read(last.cs.disks[0].store, chunkstore.Key{Group: 1, Layer: 5}, 0, uint32(len(want))); err != nil || !bytes.Equal(got, want) {
			t.Errorf("the chunk was not restored: %v", err)
		}
	})
}

// A merge gives chunks the next epoch too, and more epochs pass while the nodes stop one by one.
func TestAReturningMemberRestoresAChunkThatWasMergedBeforeTheShutdown(t *testing.T) {
	for name, overwritten := range map[string]bool{"renamed": false, "filled": true} {
		runInBubble(t, name, func(t *testing.T) {
			c := newTestbedWith(t, 2, func(n *node) { n.patience = 2 * time.Second })
			c.makeGroup(1, 0, 1)
			want := pattern(128<<10, 1)
			c.mustWrite(1, 5, 0, 0, want)
			c.freeze(5, 10, 11)
			if overwritten {
				c.mustWrite(1, 10, 0, 0, want[:4096])
			}
			c.remove(11)
			c.merge(5, 10)
			last, away := c.nodes[0], c.nodes[1]
			away.stop()
			c.dead(1)
			c.mustRead(1, 10, 0, 0, want)
			last.stop()
			losses["vanished file"](t, last)
			last.start()
			away.start()
			c.eventually("in sync again", func() bool { return c.inSync(1) == 2 })
			c.mustRead(1, 10, 0, 0, want)
		})
	}
}

// The member left before the last step of a merge. Its upper chunk has holes where the primary's had data.
func TestAMemberThatMissedAMergeDoesNotSupplyItsHoles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 2, func(n *node) { n.patience = 500 * time.Millisecond })
		c.makeGroup(1, 0, 1)
		want := pattern(8192, 1)
		c.mustWrite(1, 5, 0, 0, want)
		c.freeze(5, 10, 11)
		c.mustWrite(1, 10, 0, 0, want[:4096])
		c.awaitCommits()
		g := c.groupNow(1)
		c.toMember(1, 0, &wire.Merge{Disk: g.Members[0].Disk, Group: 1, Epoch: g.Epoch, Layer: 5, Into: 10, Step: wire.MergeTake, Until: 1})
		last, away := c.nodes[0], c.nodes[1]
		away.stop()
		c.dead(1)
		last.stop()
		losses["vanished file"](t, last)
		last.start()
		away.start()
		c.eventually("in sync again", func() bool { return c.inSync(1) == 2 })
		if got, err := c.read(1, 10, 0, 0, 8192); !errors.Is(err, ashlar.Corrupt) && !bytes.Equal(got, want) {
			t.Errorf("wrong data is read: %v", err)
		}
	})
}

// A chunk that is lost on every replica must not keep the rest of its group at one replica.
func TestACatchupEndsDespiteALostChunkOverASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 2, func(n *node) { n.patience = time.Millisecond })
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 1, 0, pattern(4096, 1))
		c.freeze(5, 10, 11)
		last, away := c.nodes[0], c.nodes[1]
		away.stop()
		c.dead(1)
		c.mustWrite(1, 10, 0, 0, pattern(4096, 2))
		last.stop()
		last.remove(t, "disk/chunks/00000001/00/000000000000000a.00000000")
		last.start()
		away.start()
		c.eventually("in sync again", func() bool { return c.inSync(1) == 2 })
		if _, err := c.read(1, 10, 0, 0, 4096); !errors.Is(err, ashlar.Corrupt) {
			t.Errorf("read of a lost write: %v", err)
		}
	})
}

// The returning member missed a write to the chunk. Its old data is neither served nor destroyed.
func TestAnOutdatedReplicaIsKeptWhenThePrimaryLostItsOwn(t *testing.T) {
	for name, lose := range losses {
		runInBubble(t, name, func(t *testing.T) {
			c := newTestbedWith(t, 2, func(n *node) { n.patience = time.Millisecond; n.c.leader.unfinished.Store(true) })
			c.makeGroup(1, 0, 1)
			old := pattern(512<<10, 1)
			c.mustWrite(1, 5, 0, 0, old)
			last, away := c.nodes[0], c.nodes[1]
			away.stop()
			c.dead(1)
			c.mustWrite(1, 5, 0, 256<<10, pattern(4096, 2))
			last.stop()
			lose(t, last)
			last.start()
			away.start()
			c.eventually("in sync again", func() bool { return c.inSync(1) == 2 })
			if _, err := c.read(1, 5, 0, 256<<10, 4096); !errors.Is(err, ashlar.Corrupt) {
				t.Errorf("read of a lost write: %v", err)
			}
			files := chunkFiles(t, away.fs, "disk/chunks")
			if !bytes.Contains(wholeFile(t, away.fs, files[0]), old) {
				t.Errorf("the old data is in none of %v", files)
			}
		})
	}
}

func wholeFile(t *testing.T, fsys vfs.FS, name string) []byte {
	t.Helper()
	f, err := fsys.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	size, err := f.Size()
	b := make([]byte, size)
	if err == nil {
		_, err = f.ReadAt(b, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// A member that comes back without a file gets it with its resync, and needs no scrub.
func TestACatchupRestoresAVanishedFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		want := pattern(8192, 1)
		c.mustWrite(1, 5, 0, 0, want)
		n := c.nodes[1]
		n.stop()
		c.dead(1)
		losses["vanished file"](t, n)
		n.start()
		c.eventually("in sync and repaired", func() bool {
			i := n.cs.disks[0].info()
			return c.inSync(1) == 2 && i.Damaged == 1 && i.Repaired == 1
		})
		c.wantAlone(1, want)
	})
}

// The last in-sync member loses a file and its catalog, as before an upgrade from a release
// without one. The returning member's file is copied, and not deleted. I-11.
func TestAListOfFilesProvesNoDeletion(t *testing.T) {
	for alone := range 2 {
		runInBubble(t, fmt.Sprintf("read from member %d", alone), func(t *testing.T) {
			c := newTestbed(t, 2)
			c.makeGroup(1, 0, 1)
			want := pattern(512<<10, 1)
			c.mustWrite(1, 5, 0, 0, want)
			c.awaitCommits()
			last, away := c.nodes[0], c.nodes[1]
			away.stop()
			c.dead(1)
			last.stop()
			losses["vanished file"](t, last)
			last.remove(t, "disk/catalog.log")
			last.start()
			away.start()
			c.eventually("in sync again", func() bool { return c.inSync(1) == 2 })
			c.wantAlone(alone, want)
		})
	}
}

// All members lose power before the catalog has the last sync, and the next primary loses
// synced data as well. It gets the data from the other member before it serves. I-11.
func TestALossJustBeforeAPowerFailureIsRecovered(t *testing.T) {
	for name, lose := range losses {
		runInBubble(t, name, func(t *testing.T) {
			c := newTestbed(t, 2)
			c.makeGroup(1, 0, 1)
			c.mustRead(1, 5, 0, 0, make([]byte, 4096))
			catalog := wholeFile(t, c.nodes[0].fs, "disk/catalog.log")
			want := pattern(512<<10, 1)
			c.mustWrite(1, 5, 0, 0, want)
			g := c.groupNow(1)
			if err := c.once(1, &wire.Sync{Address: c.address(&g, 5, 0)}, nil); err != nil {
				t.Fatal(err)
			}
			for _, n := range c.nodes {
				n.kill()
				n.fs, n.boot = n.fs.CrashClone(nil), "boot 2"
			}
			c.dead(1)
			lose(t, c.nodes[0])
			if err := vfs.ReplaceFile(c.nodes[0].fs, "disk/catalog.log", catalog); err != nil {
				t.Fatal(err)
			}
			c.nodes[0].start()
			c.nodes[1].start()
			c.mustRead(1, 5, 0, 0, want)
			c.eventually("in sync again", func() bool { return c.inSync(1) == 2 })
			c.wantAlone(1, want)
		})
	}
}

// An in-sync member has data of which the primary has no record. A scrub copies the data, and
// not the primary's hole. I-11.
func TestAScrubNeverCopiesAnUnprovenHole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		c.mustRead(1, 5, 1, 0, make([]byte, 4096))
		data := pattern(4096, 2)
		for chunk := range uint32(2) { // a region of a chunk that the primary has, and a whole chunk
			w := &chunkstore.Write{Off: 128 << 10, Len: 4096, Data: data, Sums: checksum.Append(nil, 0, data), ChunkSize: testChunk, Epoch: 1}
			if err := c.nodes[1].cs.disks[0].store.Write(chunkstore.Key{Group: 1, Layer: 5, Index: chunk}, w); err != nil {
				t.Fatal(err)
			}
		}
		if damaged, repaired := c.scrub(t); damaged != 2 || repaired != 2 {
			t.Errorf("%d damaged, %d repaired, want 2", damaged, repaired)
		}
		for chunk := range uint32(2) {
			c.mustRead(1, 5, chunk, 128<<10, data)
		}
		c.wantEqual(t)
	})
}

// A disk is restored from a snapshot that was taken a moment ago, in the same epoch and
// registration. It is sent the writes that it lacks. I-11.
func TestADiskRolledBackByOneWriteGetsThatWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		want := pattern(512<<10, 1)
		c.mustWrite(1, 5, 0, 0, want)
		c.mustWrite(1, 5, 1, 0, want)
		n := c.nodes[1]
		n.stop() // which leaves no chunk marked dirty
		c.dead(1)
		n.start()
		c.eventually("in sync again", func() bool { return c.inSync(1) == 2 })
		c.mustRead(1, 5, 0, 0, want)
		snapshot := n.fs.CrashClone(nil)
		copy(want[8192:], pattern(4096, 2))
		c.mustWrite(1, 5, 0, 8192, want[8192:][:4096])
		c.lead(0) // the write is not in flight any more
		c.mustRead(1, 5, 0, 0, want)
		n.kill()
		c.dead(1)
		n.fs = snapshot
		before := c.sent(0)
		n.start()
		c.eventually("in sync again", func() bool { return c.inSync(1) == 2 })
		if sent := c.sent(0) - before; sent != ashlar.RegionSize {
			t.Errorf("%d bytes were sent, want the region that differs", sent)
		}
		c.wantAlone(1, want)
	})
}

// A merge renames chunk files. It repairs a lost one first, while the good replica has its name.
func TestAMergeRepairsALostChunkFirst(t *testing.T) {
	for victim := range 2 {
		runInBubble(t, fmt.Sprintf("on member %d", victim), func(t *testing.T) {
			c := newTestbed(t, 2)
			c.makeGroup(1, 0, 1)
			want := pattern(8192, 1)
			c.mustWrite(1, 5, 0, 0, want)
			c.freeze(5, 10, 11)
			c.remove(11)
			c.nodes[victim].unlink(t)
			c.merge(5, 10)
			c.nodes[1-victim].kill()
			c.dead(1 - victim)
			c.mustRead(1, 10, 0, 0, want)
		})
	}
}
