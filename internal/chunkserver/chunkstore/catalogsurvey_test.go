package chunkstore

import (
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// A rebuild reads a suspect chunk, and the node restarts before the recovery syncs it. I-15
func TestAChunkThatVanishesAfterItsSurveyIsNoHole(t *testing.T) {
	for _, power := range []bool{false, true} {
		x := newCataloged(t)
		must(t, errors.Join(x.d.Close(), x.fs.Remove("/disk/catalog.log")))
		x.open()
		must(t, x.d.marks.suspectRecords(x.key))
		must(t, x.readRegion(0))
		must(t, errors.Join(x.d.catalog.sync(), x.d.Abandon()))
		if power {
			x.fs = x.fs.CrashClone(nil)
		}
		must(t, x.fs.Remove(x.name()))
		x.open()
		if !x.d.catalog.about(x.key).lists(0) {
			t.Errorf("power loss %v: the row lacks a written record", power)
		}
		must(t, x.d.RestoreHeader(x.key, catalogedSize, wire.Origin{}, 3))
		if _, zero, err := x.d.Read(x.key, 0, block, make([]byte, block)); !errors.Is(err, ashlar.Corrupt) {
			t.Errorf("power loss %v: wrong data: the lost block is readable (hole %v, error %v)", power, zero, err)
		}
	}
}

// Older releases could store such a chunk's row without any bounds. I-15
func TestARowWithoutBoundsProvesNoHoles(t *testing.T) {
	x := newCataloged(t)
	v := x.d.catalog
	e, err := v.lock(x.key)
	must(t, err)
	v.setBounds(e, nil, nil)
	v.enqueue(e)
	v.unlock(e)
	must(t, errors.Join(x.d.Close(), x.fs.Remove(x.name())))
	x.open()
	must(t, x.d.RestoreHeader(x.key, catalogedSize, wire.Origin{}, 3))
	if _, zero, err := x.d.Read(x.key, 0, block, make([]byte, block)); !errors.Is(err, ashlar.Corrupt) {
		t.Errorf("wrong data: the lost block is readable (hole %v, error %v)", zero, err)
	}
	// Otherwise the repair of one page would make the other pages holes at the next loss.
	if known := x.d.catalog.about(x.key); !known.lists(0) || !known.lists(firstPage) {
		t.Errorf("the row has not got the bounds of the file: %v", known.bounds)
	}
}

// A bound that the disk does not meet would cost the synced blocks of the whole page. I-8
func TestASurveyAfterAFailedWriteBackKeepsSyncedBlocksReadable(t *testing.T) {
	for name, off := range map[string]uint32{"overwrite": 2<<20 - block, "first write": 2 << 20} {
		x, data := newCataloged(t), []byte{9}
		must(t, x.d.Write(x.key, &Write{Off: off, Len: 1, Data: data, Sums: checksum.Append(nil, 0, data), ChunkSize: catalogedSize, Epoch: 2}))
		must(t, errors.Join(x.d.catalog.sync(), x.d.Abandon()))
		x.fs.FailWriteback()
		x.open()
		x.write(0, block, 2) // surveys the chunk, and stores all its bounds
		must(t, x.d.Close())
		x.fs.DropCaches()
		x.open()
		x.want = x.want[:off/ashlar.RegionSize*ashlar.RegionSize]
		if n := x.damagedRegions(); n > 0 {
			t.Errorf("%s: %d other regions are damaged", name, n)
		}
		must(t, x.d.Close())
	}
}

// A full copy-on-write file system refuses even overwrites. I-11
func TestAZeroedRecordIsNoHoleIfTheSurveyCannotWrite(t *testing.T) {
	for name, kind := range map[string]errfs.Kind{"write": errfs.Write, "sync": errfs.Sync | errfs.Write} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newCataloged(t)
				must(t, errors.Join(x.d.marks.suspectRecords(x.key), x.d.Close(), x.fs.Remove("/disk/catalog.log")))
				x.patch(x.name(), recordOff(0), make([]byte, recordSize))
				x.d = openIn(t, errfs.Wrap(x.fs, errfs.ErrnoFrom(kind, x.name(), 1, syscall.ENOSPC)), "/disk")
				if x.readRegion(0) == nil {
					t.Fatal("wrong data: the region reads as a hole")
				}
				if kind != errfs.Write { // a failed sync fails the disk
					return
				}
				must(t, x.readRegion(firstPage))
				finishRebuild(t, x.d)
				must(t, x.d.Close())
				if x.open(); x.damagedRegions() == 0 {
					t.Error("no region is damaged after a restart")
				}
			})
		})
	}
}

func failReadsAt(name string, off int64, healed *atomic.Bool) errfs.Injector {
	return func(op errfs.Op) error {
		if op.Kind == errfs.Read && op.Path == name && op.Off <= off && off < op.Off+int64(op.Len) && !healed.Load() {
			return syscall.EIO
		}
		return nil
	}
}

// zeroAndRebuild zeroes a record and removes the catalog. Reads of one byte of the file then fail until the result is called.
func (x *cataloged) zeroAndRebuild(region int, bad int64) (endFault func()) {
	must(x.t, errors.Join(x.d.Close(), x.fs.Remove("/disk/catalog.log")))
	name := x.name()
	x.patch(name, recordOff(region), make([]byte, recordSize))
	var healed atomic.Bool
	x.d = openIn(x.t, errfs.Wrap(x.fs, failReadsAt(name, bad, &healed)), "/disk")
	finishRebuild(x.t, x.d)
	synctest.Wait() // the background rebuild must not open the chunk after the fault has ended
	return func() { healed.Store(true) }
}

// I-11, I-17
func TestAZeroedRecordIsNoHoleIfTheSurveyCannotRead(t *testing.T) {
	const intact, hole = 1, 40
	for name, c := range map[string]struct {
		zeroed int
		bad    int64
	}{
		"another page": {0, 2 * pageSize},
		"its own page": {firstPage, pageSize},
		"its data":     {0, dataOff(catalogedSize)},
	} {
		for then, event := range map[string]func(*cataloged){
			"nothing":           func(*cataloged) {},
			"write to its page": func(x *cataloged) { x.writeUnsynced(c.zeroed + 2) },
			"write elsewhere":   func(x *cataloged) { x.writeUnsynced(63) },
		} {
			t.Run(name+", "+then, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					x := newCataloged(t)
					wantDamage := func(when string) {
						if err := x.readRegion(c.zeroed); !errors.Is(err, ashlar.Corrupt) {
							t.Fatalf("wrong data %s: got %v, want damage", when, err)
						}
					}
					endFault := x.zeroAndRebuild(c.zeroed, c.bad)
					wantDamage("during the read error")
					must(t, x.readRegion(intact))
					endFault()
					wantDamage("after the read error")
					must(t, x.readRegion(hole))
					event(x)
					open, err := x.d.lockForWrite(x.key)
					must(t, err)
					x.d.handles.evictIfSole(open)
					x.d.unlock(open)
					wantDamage("after the next survey")
					if then != "nothing" { // the survey of a clean chunk gives up the whole page
						must(t, x.readRegion(intact))
					}
					must(t, x.d.Close())
					x.open()
					wantDamage("after a restart")
				})
			})
		}
	}
}

// I-11
func TestAZeroedPageIsListedAsDamageAfterAFailedSurvey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newCataloged(t)
		x.writeUnsynced(63) // the only record of its page
		endFault := x.zeroAndRebuild(63, pageSize)
		must(t, x.readRegion(0))
		endFault()
		states, _, err := x.d.Sums(x.key)
		if must(t, err); len(states) <= 63*perRegion || states[63*perRegion] != Lost {
			t.Error("the block is listed as a hole")
		}
	})
}

// The resynchronization then copies the whole chunk. I-11
func TestAChunkWhoseSurveyFailsAfterAKillIsUnexplained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newCataloged(t)
		x.writeUnsynced(40)
		must(t, x.d.Abandon())
		x.d = openIn(t, errfs.Wrap(x.fs, failReadsAt(x.name(), pageSize, new(atomic.Bool))), "/disk")
		if keys, err := x.d.Unexplained(1); len(keys) != 1 {
			t.Errorf("got the chunks %v and the error %v, want one chunk", keys, err)
		}
	})
}

// renameUp gives the chunk to the next layer, as the last step of a merge does.
func (x *cataloged) renameUp() {
	from := x.key.Layer
	x.key.Layer++
	must(x.t, x.d.SetStacks(1, []wire.Stacked{{Layer: x.key.Layer, Parent: from}}))
	must(x.t, x.d.moveUp(1, from, x.key.Layer, []uint32{x.key.Index}))
}

// A crash explains data under a blank record only if the row had all synced records before it. I-11, I-15
func TestAZeroedRecordIsNoHoleIfACrashFollowsAFailedSurvey(t *testing.T) {
	for name, failSurvey := range map[string]func(*cataloged){
		"rebuild": func(x *cataloged) { x.zeroAndRebuild(0, 2*pageSize) },
		"rebuild and checkpoint": func(x *cataloged) {
			x.zeroAndRebuild(0, 2*pageSize)
			x.checkpoint()
		},
		"rebuild and rename": func(x *cataloged) {
			x.zeroAndRebuild(0, 2*pageSize)
			x.renameUp()
			x.d.unsynced.add(x.key, allExtents) // the survey of a clean chunk would find the record anyway
		},
		"no rebuild": func(x *cataloged) {
			v := x.d.catalog
			e, err := v.lock(x.key)
			must(x.t, err)
			v.setBounds(e, nil, nil) // as after a power loss that follows a rename
			e.partial = true
			v.enqueue(e)
			v.unlock(e)
			must(x.t, x.d.Close())
			x.patch(x.name(), recordOff(0), make([]byte, recordSize))
			x.d = openIn(x.t, errfs.Wrap(x.fs, failReadsAt(x.name(), 2*pageSize, new(atomic.Bool))), "/disk")
		},
	} {
		for _, crash := range []string{"kill", "power loss"} {
			t.Run(name+", "+crash, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					x := newCataloged(t)
					failSurvey(x)
					must(t, x.d.catalog.sync())
					x.writeUnsynced(40)
					x.wantRebuildEnded()
					if must(t, x.d.Abandon()); crash == "power loss" {
						x.fs = x.fs.CrashClone(nil)
					}
					if x.open(); x.damagedRegions() != 1 {
						t.Error("want exactly one damaged region")
					}
					must(t, x.readRegion(50)) // a hole
					x.wantRebuildEnded()
					x.checkpoint()
					must(t, x.d.Close())
					x.open()
					x.wantRebuildEnded()
				})
			})
		}
	}
}

func (x *cataloged) wantRebuildEnded() {
	x.t.Helper()
	if left := x.d.CatalogRebuild(); left != (report.CatalogRebuild{}) {
		x.t.Errorf("the rebuild has not ended: %+v", left)
	}
}

// I-11
func TestAZeroedRecordIsNoHoleIfTheRebuildCannotReadTheHeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newCataloged(t)
		must(t, x.d.marks.suspectRecords(x.key))
		endFault := x.zeroAndRebuild(0, 0)
		synctest.Wait()
		x.wantRebuildEnded()
		if endFault(); x.damagedRegions() != 1 {
			t.Error("want exactly one damaged region")
		}
		x.wantRebuildEnded()
	})
}

// A crash during the rename loses the row, so the file itself must show the damage by then. I-11
func TestAMergeFindsTheZeroedRecordThatASurveyHasMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newCataloged(t)
		x.zeroAndRebuild(0, dataOff(catalogedSize))
		if err := CheckMovable(x.d, x.key); !errors.Is(err, ashlar.Corrupt) {
			t.Errorf("got %v, want damage", err)
		}
	})
}

// I-11
func TestARenamedChunkStaysUnexplained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newCataloged(t)
		x.writeUnsynced(40)
		must(t, x.d.Abandon())
		x.patch(x.name(), dataOff(catalogedSize)+39*ashlar.RegionSize, []byte{1})
		x.open()
		must(t, x.readRegion(0))
		x.renameUp()
		if keys, err := x.d.Unexplained(1); len(keys) != 1 || keys[0] != x.key.inGroup() {
			t.Errorf("got the chunks %v and the error %v, want only %v", keys, err, x.key)
		}
	})
}

// A power loss has kept the zeros of an unsynced write, but not their record. I-17
func TestLeftoverZerosAreAHoleAfterARebuild(t *testing.T) {
	const region = 40
	x := newCataloged(t)
	must(t, errors.Join(x.d.MarkSuspect(1, []wire.ChunkKey{x.key.inGroup()}), x.d.Close()))
	x.patch(x.name(), dataOff(catalogedSize)+region*ashlar.RegionSize, make([]byte, block))
	x.open()
	must(t, x.readRegion(region))
	must(t, errors.Join(x.d.ClearSuspect(x.key), x.d.Close(), x.fs.Remove("/disk/catalog.log")))
	x.open()
	must(t, x.readRegion(region))
}
