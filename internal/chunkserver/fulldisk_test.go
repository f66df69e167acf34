package chunkserver

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// runOnFullDisks runs a script of scriptedFile's steps and of the following ones. It then frees space, and
// reads through every replica. The damage is on node 0.
func runOnFullDisks(t *testing.T, damaged ashlar.LayerID, script string) {
	runInBubble(t, fmt.Sprint(script, " in layer ", damaged), func(t *testing.T) {
		const farOffset = 8 << 20
		f := newScriptedFile(t, 2, 1)
		setCapacity := func(bytes uint64) {
			for _, n := range f.nodes {
				n.fs.SetCapacity(bytes)
			}
		}
		for step := range strings.FieldsSeq(script) {
			switch n := f.nodes[0]; step {
			case "file", "record":
				n.damageChunk(t, damaged, step)
			case "short":
				file, err := n.fs.Open(fmt.Sprintf("disk/chunks/00000001/00/%016x.00000000", uint64(damaged)))
				if err != nil {
					t.Fatal(err)
				}
				if err := errors.Join(file.Truncate(testDataOff+4096), file.Sync(), file.Close()); err != nil {
					t.Fatal(err)
				}
			case "fill":
				setCapacity(1)
			case "fill0":
				n.fs.SetCapacity(1)
			case "squeeze": // only a little of the reserve is left
				setCapacity(testReserve / 4)
			case "pinch": // the first of the chunk's two ranges fits
				u, _ := n.fs.Usage("disk")
				n.fs.SetCapacity(u.Total - u.Free + testReserve/4 + 256<<10)
			case "extend":
				more := pattern(512<<10, 7)
				f.mustWrite(1, f.top, 0, uint32(len(f.want)), more)
				f.mustSync(f.top)
				f.want = append(f.want, more...)
			case "free":
				setCapacity(0)
			case "writable":
				f.eventually("a write succeeds", func() bool { return f.write(1, 7, 0, 0, pattern(4096, 1)) == nil })
			case "readonly":
				wantKind(t, f.write(1, f.top, 0, 0, pattern(4096, 1)), ashlar.NoSpace)
			case "seek":
				var runs wire.RunsReply
				g := f.groupNow(1)
				if err := f.once(1, &wire.Runs{Address: f.address(&g, f.top, 0), Len: 4096}, &runs); err != nil || len(runs.Starts) == 0 {
					t.Fatalf("the data counts as a hole: %v", err)
				}
			case "other":
				f.mustWrite(1, 8, 0, 0, pattern(4096, 1))
				f.mustSync(8)
			case "many": // only node 1 keeps these chunks, and their marks exceed a journal of the minimum size
				data := pattern(4096, 1)
				for i := range uint32(4000) {
					w := &chunkstore.Write{Len: 4096, Data: data, Sums: checksum.Append(nil, 0, data), ChunkSize: testChunk, Epoch: 1}
					if err := f.nodes[1].cs.disks[0].store.Write(chunkstore.Key{Group: 1, Layer: 8, Index: i}, w); err != nil {
						t.Fatal(err)
					}
				}
				f.mustSync(8)
			case "several": // too many for one attempt each
				for i := range uint32(200) {
					f.mustWrite(1, 8, i, 0, pattern(4096, 1))
				}
				f.mustSync(8)
			case "unlist": // the catalog is rebuilt without those chunks
				n.stop()
				n.remove(t, "disk/catalog.log")
				for i := range 200 {
					n.remove(t, fmt.Sprintf("disk/chunks/00000001/00/%016x.%08x", 8, i))
				}
			case "last":
				f.mustRead(1, 8, 199, 0, pattern(4096, 1))
			case "near", "far": // two extents of a large chunk
				g, off, size := f.groupNow(1), uint32(0), 4096
				if step == "far" {
					off, size = farOffset, 512<<10
				}
				w := f.makeWrite(&g, 4, 0, off, pattern(size, 3), f.nextSeq())
				w.ChunkSize = ashlar.ChunkSizeMax
				if err := f.once(1, w, nil); err != nil {
					t.Fatal(err)
				}
				f.mustSync(4)
			case "header1":
				f.leader.describesLayers.Store(true)
				f.nodes[1].damageChunk(t, damaged, "header")
			case "timeout":
				f.leader.layerTimeouts.Store(1)
			case "readfar":
				f.mustRead(1, 4, 0, farOffset, pattern(512<<10, 3))
			case "nofar":
				if _, err := f.read(1, 4, 0, farOffset, 4096); err == nil {
					t.Fatal("the read succeeded")
				}
			case "idle": // the dirty marks expire
				<-time.After(3 * time.Minute)
			case "uncatalog":
				n.remove(t, "disk/catalog.log")
			case "delete":
				f.leader.locked(func() { f.leader.health.deleted = []ashlar.LayerID{8} })
				f.remove(8)
			case "age": // the catalog becomes durable
				<-time.After(2 * time.Second)
			case "outage":
				f.awaitCommits()
				f.loseAllPower()
			case "boot":
				for _, n := range f.nodes {
					n.start()
				}
			case "restart":
				n.stop()
				n.start()
			case "recovered":
				f.mustRead(1, 6, 0, 0, make([]byte, 4096))
			case "check":
				f.eventually("all replicas online", func() bool { g := f.groupNow(1); return g.Count(ashlar.Offline) == 0 })
				if f.compare(0, f.top, f.want); f.snapshot != nil {
					f.compare(0, 11, f.snapshot)
				}
			case "unreadable":
				if _, err := f.read(1, f.top, 0, 4096, 4096); err == nil {
					t.Fatal("the read succeeded")
				}
			default:
				f.step(step)
			}
			synctest.Wait()
		}
		setCapacity(0)
		f.eventually("in sync again", func() bool { return f.inSync(1) == 2 })
		for _, n := range f.nodes {
			if n.cs.disks[0].store.Has(chunkstore.Key{Group: 1, Layer: 8}) {
				t.Errorf("%s has the deleted layer", n.name)
			}
		}
		f.readEverywhere()
		f.wantStored(f.top, f.want, 0)
	})
}

func runOnFullDisksInEachLayer(t *testing.T, script string, damages ...string) {
	for _, damage := range damages {
		steps := strings.ReplaceAll(script, "*", damage)
		runOnFullDisks(t, 5, steps)
		runOnFullDisks(t, 5, "snapshot overwrite "+steps)
		runOnFullDisks(t, 10, "snapshot overwrite "+steps)
	}
}

// I-16, I-17
func TestDamageOnAFullDiskDoesNotStopTheRecovery(t *testing.T) {
	for _, steps := range []string{"check restart check", "recovered outage boot check"} {
		runOnFullDisksInEachLayer(t, "age outage * boot "+steps, "short fill", "record fill", "file squeeze")
	}
}

// I-16
func TestALostFileOnAFullDiskNeedsNoSalvageAfterARestart(t *testing.T) {
	runOnFullDisks(t, 5, "age outage file fill boot read restart")
}

// I-16
func TestAFullPrimaryReadsDamagedBlocksFromAnotherReplica(t *testing.T) {
	runOnFullDisksInEachLayer(t, "* fill check", "short", "file", "record")
	runOnFullDisksInEachLayer(t, "shrink grow * fill check", "short", "file", "record")
}

// The power fails before the catalog lists the chunk. I-11, I-15
func TestAFullPrimaryDoesNotServeALostChunkAsZeros(t *testing.T) {
	runOnFullDisksInEachLayer(t, "outage * boot check seek restart check", "file fill", "file squeeze")
	runOnFullDisks(t, 5, "outage file fill boot check stop1 unreadable recovered free writable unreadable start1")
}

// I-15
func TestARecoveryCompletesAChunkThatFilledTheDisk(t *testing.T) {
	runOnFullDisks(t, 5, "extend outage file pinch boot check restart check")
}

// I-16, I-17
func TestAFullPrimaryServesReadsAndDeletionsAfterAPowerLoss(t *testing.T) {
	for _, start := range []string{"other", "other age"} {
		runOnFullDisksInEachLayer(t, start+" outage * fill boot check delete outage boot check", "file")
		runOnFullDisks(t, 5, start+" outage file fill boot check readonly delete")
		runOnFullDisks(t, 8, start+" outage file fill boot check delete") // it deletes the lost chunk
	}
}

// I-15
func TestAFullPrimaryDoesNotReadFromAnOutdatedReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newScriptedFile(t, 2, 1)
		f.leave(1)
		f.step("overwrite")
		f.nodes[0].damageChunk(t, 5, "file")
		f.nodes[0].fs.SetCapacity(1)
		f.nodes[1].start()
		f.eventually("syncing", func() bool { g := f.groupNow(1); return g.Count(ashlar.Syncing) == 1 })
		_, err := f.read(1, 5, 0, 4096, 4096)
		wantKind(t, err, ashlar.NoSpace)
	})
}

// A large chunk has pages of records that were never written. I-16
func TestAFullPrimaryRepairsAHeaderInPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		g := c.groupNow(1)
		w := c.makeWrite(&g, 6, 0, 0, want, c.nextSeq())
		w.ChunkSize = ashlar.ChunkSizeMax
		if err := c.once(1, w, nil); err != nil {
			t.Fatal(err)
		}
		c.mustSync(6)
		c.nodes[0].damageChunk(t, 6, "header")
		c.nodes[0].fs.SetCapacity(1)
		c.mustRead(1, 6, 0, 0, want)
		c.wantStored(6, want, 0)
	})
}

// I-17
func TestManyMissingChunksDoNotFailAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 1, 0)
		missing := make([]wire.ChunkKey, 20000)
		for i := range missing {
			missing[i] = wire.ChunkKey{Layer: 8, Index: uint32(i)}
		}
		c.nodes[0].fs.SetCapacity(1)
		<-time.After(2 * time.Second) // the estimate of the free space expires
		wantKind(t, c.nodes[0].cs.disks[0].store.MarkSuspect(1, missing), ashlar.NoSpace)
		c.mustRead(1, 5, 0, 0, want)
	})
}

// I-15, I-17
func TestAPrimaryWithoutSpaceForSuspectMarksServesReadsAndDeletions(t *testing.T) {
	for _, steps := range []string{
		"check seek readonly restart check delete check",
		"check stop1 age age age age unreadable readonly delete free writable unreadable start1",
	} {
		runOnFullDisks(t, 5, "many outage file fill boot "+steps)
	}
}

// I-15, I-17
func TestAFullPrimaryWithARebuiltCatalogServesReadsAndDeletions(t *testing.T) {
	for _, steps := range []string{"check last seek readonly delete", "check free writable last delete"} {
		runOnFullDisks(t, 5, "several stop1 unlist file fill0 boot "+steps)
	}
}

// A full disk rebuilds its catalog at every start. I-16
func TestASecondRebuildOnAFullPrimaryKeepsTheUpToDateReplicas(t *testing.T) {
	for _, steps := range []string{"restart age age", "outage boot check last restart check last"} {
		runOnFullDisks(t, 5, "several stop1 unlist file fill0 boot age age age "+steps+" free writable last delete")
	}
}

// Only the first extent of the lost chunk has a dirty mark. I-15
func TestAPartlyMarkedMissingChunkIsRestoredCompletely(t *testing.T) {
	for _, steps := range []string{
		"readfar delete free writable",
		"restart check delete free writable",
		"stop1 age age age age nofar delete free writable nofar start1",
	} {
		runOnFullDisks(t, 4, "far idle many near outage file uncatalog pinch boot check "+steps+" readfar")
	}
}
