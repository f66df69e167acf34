package chunkserver

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// tear breaks blocks of [lo, hi) of a chunk behind a node's back, data and
// records, as a power loss in the middle of writing does.
func (n *node) tear(rng *rand.Rand, layer uint64, chunk uint32, lo, hi int64) {
	name := fmt.Sprintf("disk/chunks/%08x/%02X/%016x.%08x", 1, byte(layer>>8), layer, chunk)
	f, err := n.fs.Open(name)
	if err != nil {
		return // gone as a whole
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		n.c.tb.Fatal(err)
	}
	junk := make([]byte, 512)
	for i := range junk {
		junk[i] = byte(rng.Uint32())
	}
	for _, at := range []int64{64<<10 + lo + 512*rng.Int64N((hi-lo)/512), 1152} { // a sector of data, the record of region 0
		if at+512 <= size && (at != 1152 || rng.IntN(2) == 0) {
			if _, err := f.WriteAt(junk[:128], at); err != nil {
				n.c.tb.Fatal(err)
			}
		}
	}
}

// Power fails on one member or on all while unsynced writes are under way, and
// chunks are torn. What was synced is there; a block is as before or as after;
// members are equal before anything is served (I-8, I-5).
func TestTornChunksAreReconciledBeforeTheyAreServed(t *testing.T) {
	for seed := range uint64(8) {
		all := seed%2 == 0
		runInBubble(t, fmt.Sprintf("seed %d, all members %v", seed, all), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 5))
			c := newTestbed(t, 3)
			c.makeGroup(1, 0, 1, 2)
			const chunks = 6
			for i := range uint32(chunks) {
				c.mustWrite(1, 5, i, 0, pattern(64<<10, byte(i)))
			}
			c.mustSync(5)
			for i := range uint32(chunks) {
				c.mustWrite(1, 5, i, 4096, pattern(8192, byte(100+i)))
			}
			lost := 1
			if all {
				lost = len(c.nodes)
			}
			for i, n := range c.nodes[:lost] {
				n.kill()
				n.fs, n.boot = n.fs.CrashClone(rng), "boot 2"
				// Others may be torn by what the clone kept. If all lost power this
				// one may be served alone: what was synced is not torn then.
				lo, hi := int64(0), int64(64<<10)
				if all {
					lo, hi = 4096, 12288
				}
				for k := range uint32(chunks) {
					if i == 0 {
						n.tear(rng, 5, k, lo, hi)
					}
				}
				if !all {
					c.dead(i)
				}
			}
			for _, n := range c.nodes[:lost] {
				n.start()
			}
			c.served(t, chunks, all)
			c.eventually("in-sync again", func() bool { return c.inSync(1) == 3 })
			if d, _ := c.scrub(t); d != 0 {
				t.Errorf("%d blocks differ after recovery", d)
			}
			c.equalMembers(t, chunks)
		})
	}
}

// Power fails everywhere, and the last to come back is served, as all others left
// the in-sync set for it. Blocks that are torn there are whole on another, which
// had the same writes: those are served, and nothing is taken as it was read.
func TestWhatIsTornOnTheLastMemberComesFromOneThatReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(6) {
			rng := rand.New(rand.NewPCG(seed, 6))
			c := newTestbed(t, 2)
			c.makeGroup(1, 0, 1)
			const chunks = 4
			for i := range uint32(chunks) {
				c.mustWrite(1, 5, i, 0, pattern(64<<10, byte(i)))
			}
			c.mustSync(5)
			for i := range uint32(chunks) {
				c.mustWrite(1, 5, i, 4096, pattern(8192, byte(100+i)))
			}
			for _, n := range c.nodes {
				n.kill()
				n.boot = "boot 2" // all that was written survived, but for
			}
			last := c.nodes[1]
			for i := range uint32(chunks) {
				last.tear(rng, 5, i, 4096, 12288)
			}
			c.nodes[0].start()
			last.start()
			c.served(t, chunks, true)
			if n := c.accepted(); n > 0 {
				t.Errorf("seed %d: %d blocks were taken as read that another member had", seed, n)
			}
			c.eventually("in-sync again", func() bool { return c.inSync(1) == 2 })
			if d, _ := c.scrub(t); d != 0 {
				t.Errorf("%d blocks differ after recovery", d)
			}
			c.equalMembers(t, chunks)
		}
	})
}

// A member receives a write, misses its sync and loses power. Its older block must not replace
// the primary's, which a later write to the same block has left torn. I-8.
func TestAMemberThatMissedASyncDoesNotRepairATornBlock(t *testing.T) {
	for name, old := range map[string][]byte{"new chunk": nil, "overwritten block": pattern(4096, 1)} {
		runInBubble(t, name, func(t *testing.T) {
			c := newTestbed(t, 2)
			c.makeGroup(1, 0, 1)
			if old != nil {
				c.mustWrite(1, 5, 0, 0, old)
				c.mustSync(5)
			}
			synced := pattern(4096, 2)
			c.mustWrite(1, 5, 0, 0, synced)
			c.awaitCommits()
			last, away := c.nodes[0], c.nodes[1]
			away.kill()
			away.fs, away.boot = away.fs.CrashClone(nil), "boot 2"
			c.dead(1)
			c.mustSync(5)
			tail := pattern(sectorBytes, 3)
			c.mustWrite(1, 5, 0, 4096-sectorBytes, tail)
			last.kill()
			last.fs, last.boot = last.fs.CrashClone(nil), "boot 2"
			last.overwrite(t, 64<<10+4096-sectorBytes, tail) // the data reached the disk, its checksum did not
			away.start()
			last.start()
			c.mustRead(1, 5, 0, 0, append(synced[:4096-sectorBytes], tail...))
		})
	}
}

// Such a member still repairs a block if it has the checksum that the primary recorded.
func TestADamagedBlockOfASuspectChunkIsFoundByItsChecksum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		want := pattern(4096, 1)
		c.mustWrite(1, 5, 0, 0, want)
		c.mustSync(5)
		c.mustWrite(1, 5, 0, 4096, pattern(4096, 2))
		c.awaitCommits()
		last, away := c.nodes[0], c.nodes[1]
		away.kill()
		c.dead(1)
		c.mustRead(1, 5, 0, 0, want)
		last.kill()
		last.overwrite(t, 64<<10, pattern(sectorBytes, 3))
		away.boot, last.boot = "boot 2", "boot 2"
		away.start()
		last.start()
		c.mustRead(1, 5, 0, 0, want)
	})
}

// Damage that a power loss brought back would be accepted as a torn write.
func TestARepairSurvivesAPowerLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for victim := range 2 {
			c := newTestbed(t, 2)
			c.makeGroup(1, 0, 1)
			want := pattern(4096, 1)
			c.mustWrite(1, 5, 0, 0, want)
			c.mustSync(5)
			n := c.nodes[victim]
			n.overwrite(t, 64<<10, pattern(sectorBytes, 2))
			if damaged, repaired := c.scrub(t); damaged != 1 || repaired != 1 {
				t.Fatalf("member %d: %d blocks damaged, %d repaired", victim, damaged, repaired)
			}
			after := n.fs.CrashClone(nil)
			if !bytes.Contains(wholeFile(t, after, chunkFiles(t, after, "disk/chunks")[0]), want) {
				t.Errorf("member %d: the repair is not durable", victim)
			}
		}
	})
}

func (c *testbed) mustSync(layer ashlar.LayerID) {
	c.tb.Helper()
	err := c.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
		return c.client.Call(ctx, addr, &wire.Sync{Address: c.address(g, layer, 0)}, nil)
	})
	if err != nil {
		c.tb.Fatal(err)
	}
}

// One member stops in order, with all writes on its disk; then the other loses
// power and with it what was not synced there. Whatever of that is served is
// what both have in the end, although nothing was written since they were equal.
func TestWhatTheLastMemberLostGoesFromTheOthersToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		const chunks = 3
		for i := range uint32(chunks) {
			c.mustWrite(1, 5, i, 0, pattern(64<<10, byte(i)))
		}
		c.mustSync(5)
		c.mustWrite(1, 5, 0, 4096, pattern(8192, 100))  // over what is there
		c.mustWrite(1, 5, 1, 128<<10, pattern(4096, 1)) // where nothing is
		c.mustWrite(1, 5, 9, 0, pattern(4096, 2))       // a chunk of its own
		c.nodes[1].stop()
		c.dead(1)
		first := c.nodes[0]
		first.kill()
		first.fs, first.boot = first.fs.CrashClone(nil), "boot 2"
		first.start()
		c.nodes[1].start()
		c.eventually("in-sync again", func() bool { return c.inSync(1) == 2 })
		for i := range uint32(chunks) {
			c.mustRead(1, 5, i, 0, pattern(64<<10, byte(i)))
		}
		if d, _ := c.scrub(t); d != 0 {
			t.Errorf("%d blocks differ after recovery", d)
		}
		c.equalMembers(t, 10)
	})
}

// served reads everything as soon as the group answers. With a member that kept
// its power every acknowledged write is there. Without, a block that was being
// written and is torn on every member is taken as it is, and counted (I-8).
func (c *testbed) served(t *testing.T, chunks uint32, mayForget bool) {
	for i := range chunks {
		got, err := c.read(1, 5, i, 0, 64<<10)
		if err != nil {
			t.Fatal(err)
		}
		before := pattern(64<<10, byte(i))
		after := bytes.Clone(before)
		copy(after[4096:], pattern(8192, byte(100+i)))
		for at := 0; at < len(got); at += 4096 {
			b := got[at : at+4096]
			if mayForget && at >= 4096 && at < 12288 && c.accepted() > 0 {
				continue
			}
			if !bytes.Equal(b, after[at:at+4096]) && (!mayForget || !bytes.Equal(b, before[at:at+4096])) {
				t.Errorf("wrong data in chunk %d, block at %d: neither old nor new", i, at)
			}
		}
	}
}

// accepted counts the blocks that were torn everywhere.
func (c *testbed) accepted() (n uint32) {
	for _, r := range c.health().ambiguous {
		n += r.Blocks
	}
	return n
}

// equalMembers compares what the disks hold once all are in-sync.
func (c *testbed) equalMembers(t *testing.T, chunks uint32) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for i := range chunks {
		k := chunkstore.Key{Group: 1, Layer: 5, Index: i}
		_, want, err := c.nodes[0].cs.disks[0].store.Sums(k)
		if err != nil || ctx.Err() != nil {
			t.Fatal(err)
		}
		for _, n := range c.nodes[1:] {
			_, got, err := n.cs.disks[0].store.Sums(k)
			if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("chunk %d of %s: %v, sums differ", i, n.name, err)
			}
		}
	}
}

// Power fails everywhere after the first write to a chunk, of which the next primary
// has the file and nothing in it. It cannot tell whether that write was synced, so it takes
// the data that reached the other disk. I-5, I-11
func TestAChunkThatWasLostAtBirthComesFromAnotherMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 0, 0, pattern(64<<10, 1))
		for _, n := range c.nodes {
			n.kill()
			n.boot = "boot 2"
		}
		f, err := c.nodes[0].fs.Open(chunkFiles(t, c.nodes[0].fs, "disk/chunks")[0])
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt(make([]byte, 128<<10), 0); err != nil {
			t.Fatal(err)
		}
		_ = f.Close()
		c.nodes[1].start() // the last one is the one that is believed
		c.eventually("registered", func() bool { return c.nodes[1].cs.incarnation.Load() != nil })
		c.nodes[0].start()
		c.eventually("in-sync", func() bool { return c.nodes[0].cs.incarnation.Load() != nil && c.inSync(1) == 2 })
		c.mustWrite(1, 5, 0, 8192, pattern(4096, 2))
		c.wantEqual(t)
		c.mustRead(1, 5, 0, 0, pattern(64<<10, 1)[:8192])
	})
}

// I-8, I-16
func TestATornBlockWaitsForAReadErrorOfAnotherReplica(t *testing.T) {
	for name, passes := range map[string]bool{"temporary": true, "permanent": false} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.awaitCommits()
			c.loseAllPower()
			c.nodes[0].overwrite(t, testDataOff, []byte("torn"))
			end := c.nodes[1].failChunkReads(testDataOff)
			c.nodes[0].start()
			c.rejoin(1, 2)
			c.wantUnreadable(5, 0)
			if passes {
				end()
			} else {
				<-time.After(time.Minute)
				copy(want, "torn")
			}
			c.mustRead(1, 5, 0, 0, want)
		})
	}
}

// I-16
func TestATornBlockWaitsAgainForALaterReadError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.awaitCommits()
		c.loseAllPower()
		c.nodes[0].overwrite(t, testDataOff, []byte("torn"))
		end := c.nodes[1].failChunkReads(testDataOff)
		c.nodes[0].start()
		c.rejoin(1, 2)
		c.wantUnreadable(5, 0)
		c.leave(1)
		<-time.After(time.Minute)
		c.rejoin(1, 2)
		c.wantUnreadable(5, 0)
		end()
		c.mustRead(1, 5, 0, 0, want)
		timers := &c.nodes[0].cs.incarnation.Load().primary(1).repairs.readErrors
		c.eventually("no timer is left", func() bool {
			timers.mu.Lock()
			defer timers.mu.Unlock()
			return len(timers.since) == 0
		})
	})
}

// Only one node loses power. The other replica's valid block is no source, because it has missed a synced write (I-8).
func TestAWriteThatIsTornOnTheOnlyInSyncReplicaIsAcceptedAndReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		c.mustSync(5)
		last, away := c.nodes[0], c.nodes[1]
		away.kill()
		c.dead(1)
		synced, torn := pattern(4096, 2), pattern(4096, 3)
		c.mustWrite(1, 5, 0, 0, synced)
		c.mustSync(5)
		c.mustWrite(1, 5, 0, 0, torn)
		last.kill()
		last.fs, last.boot = last.fs.CrashClone(nil), "boot 2"
		last.overwrite(t, testDataOff, torn[:sectorBytes])
		away.start()
		last.start()
		c.mustRead(1, 5, 0, 0, append(torn[:sectorBytes], synced[sectorBytes:]...))
		if len(c.health().ambiguous) == 0 {
			t.Error("the torn block was not reported")
		}
	})
}
