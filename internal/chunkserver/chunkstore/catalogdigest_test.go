package chunkstore

import (
	"errors"
	"path"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// firstBlocks returns the blocks of the chunk's first page of records.
func (x *cataloged) firstBlocks() (out []wire.Block) {
	for off := uint32(0); off < pageData(0).Len; off += ashlar.RegionSize {
		in, err := x.d.Inspect(x.key, off, ashlar.RegionSize)
		must(x.t, err)
		out = append(out, in.List...)
	}
	return out
}

func (x *cataloged) proves(blocks []wire.Block) bool {
	return slices.ContainsFunc(x.d.ContentDigests(x.key), func(d ContentDigest) bool { return d.Off == 0 && d.Matches(blocks) })
}

func TestDigestsOfBothHashFunctionsAreStable(t *testing.T) {
	blocks := []wire.Block{{State: Zero}, {State: Data, Data: make([]byte, block)}}
	for _, sum := range []uint64{0x6b8726c0343f40d4, 0xf3202cf1bb357246} { // SHA-256 and XXH64
		if d := (ContentDigest{sum: sum}); !d.Matches(blocks) || d.Matches(blocks[1:]) {
			t.Errorf("%#x does not identify its content", sum)
		}
	}
	x := newCataloged(t)
	x.d.EnableDigests()
	x.write(0, block, 3)
	slow := x.d.ContentDigests(x.key)
	x.d.UseFastDigests()
	x.write(0, block, 3)
	if fast := x.d.ContentDigests(x.key); slices.Equal(slow, fast) || !x.proves(x.firstBlocks()) {
		t.Errorf("got %v after %v, want another valid digest", fast, slow)
	}
}

func TestADigestOutlivesTheChunkFile(t *testing.T) {
	x := newCataloged(t)
	old := x.firstBlocks()
	if x.proves(old) {
		t.Error("the catalog has a digest that an older release cannot read")
	}
	x.d.EnableDigests()
	x.write(0, block, 3)
	current := x.firstBlocks()
	x.checkpoint()
	must(t, errors.Join(x.d.Close(), x.fs.Remove(x.name())))
	x.open()
	x.d.EnableDigests()
	must(t, errors.Join(x.d.RestoreHeader(x.key, catalogedSize, wire.Origin{}, 4), x.d.Touch(x.key, 4, nil)))
	x.write(pageData(1).Off, block, 4)
	if !x.proves(current) || x.proves(old) {
		t.Errorf("the digest matches the current content: %v, and the old content: %v", x.proves(current), x.proves(old))
	}
}

// I-15
func TestADigestNeverMatchesOverwrittenContent(t *testing.T) {
	for name, then := range map[string]func(*cataloged){
		"running": func(*cataloged) {},
		"killed":  func(x *cataloged) { must(x.t, x.d.Abandon()); x.open() },
		"power loss after a sync": func(x *cataloged) {
			must(x.t, errors.Join(x.d.SyncGroup(1), x.d.Abandon()))
			x.fs = x.fs.CrashClone(nil)
			x.open()
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := newCataloged(t)
			x.d.EnableDigests()
			x.write(0, block, 3)
			old := x.firstBlocks()
			if must(t, x.d.marks.expireAll()); !x.proves(old) {
				t.Fatal("a sync has stored no digest")
			}
			must(t, x.d.Write(x.key, &Write{Len: block, Zero: true, ChunkSize: catalogedSize, Epoch: 3}))
			if then(x); x.proves(old) {
				t.Error("the digest matches the old content")
			}
		})
	}
}

// I-16
func TestADigestSurvivesAKillUnlessItsPageMayHaveChanged(t *testing.T) {
	for name, tc := range map[string]struct {
		then func(*cataloged)
		kept bool
	}{
		"synced": {func(*cataloged) {}, true},
		"written on another page": {func(x *cataloged) {
			must(x.t, x.d.Write(x.key, &Write{Off: pageData(1).Off, Len: block, Zero: true, ChunkSize: catalogedSize, Epoch: 3}))
		}, true},
		"killed inside a change": {func(x *cataloged) {
			c, err := x.d.lockForWrite(x.key)
			must(x.t, err)
			defer x.d.unlock(c)
			e, err := x.d.edit(c, 0, block, 3)
			must(x.t, err)
			must(x.t, x.d.prepare(e, catalogedSize, nil))
		}, false},
		"run by 0.13.0": {func(x *cataloged) {
			copy(x.d.table.b[84:92], x.d.table.b[92:])
			x.d.table.setDigestOpening(0)
		}, true},
		"run by an earlier version": {func(x *cataloged) { x.d.table.setDigestOpening(0) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			x := newCataloged(t)
			x.d.EnableDigests()
			x.write(0, block, 3)
			x.write(0, block, 4) // an overwrite marks its extent
			current := x.firstBlocks()
			tc.then(x)
			must(t, x.d.Abandon())
			if x.open(); x.proves(current) != tc.kept {
				t.Errorf("the digest was kept: %v, want %v", !tc.kept, tc.kept)
			}
		})
	}
}

// The file keeps an unsynced write whose record in the log is lost. I-15
func TestADigestThatAPowerLossHasKeptMatchesTheFileOnceTheChunkIsVerified(t *testing.T) {
	for name, written := range map[string]bool{"unchanged": false, "written": true} {
		t.Run(name, func(t *testing.T) {
			x := newCataloged(t)
			x.d.EnableDigests()
			x.write(0, block, 3)
			old := x.firstBlocks()
			if must(t, x.d.SetGroup(GroupRecord{Config: ashlar.Group{ID: 1, Epoch: 4}})); written {
				must(t, x.d.Write(x.key, &Write{Len: block, Zero: true, ChunkSize: catalogedSize, Epoch: 4}))
			}
			f, err := x.fs.Open(x.name())
			must(t, err)
			must(t, errors.Join(f.Sync(), f.Close(), x.d.Abandon()))
			x.fs = x.fs.CrashClone(nil)
			if x.open(); !x.d.IsSuspect(x.key) || !x.proves(old) {
				t.Fatal("the chunk is not suspect, or has lost the digest of the earlier epoch")
			}
			x.firstBlocks()
			must(t, errors.Join(x.d.ClearSuspect(x.key), x.d.Abandon()))
			x.fs = x.fs.CrashClone(nil)
			if x.open(); written && x.proves(old) {
				t.Error("the digest matches content that the chunk no longer has")
			}
		})
	}
}

// Releases before 0.13.0 accept an epoch while their log lacks a change. I-15
func TestAPowerLossClearsTheDigestsOfAnOlderRelease(t *testing.T) {
	x := newCataloged(t)
	x.d.EnableDigests()
	x.write(0, block, 3)
	old := x.firstBlocks()
	x.d.id.epochSyncs = false
	must(t, errors.Join(x.d.SetGroup(GroupRecord{Config: ashlar.Group{ID: 1, Epoch: 4}}), x.d.id.write(x.fs, "/disk"), x.d.Abandon()))
	x.fs = x.fs.CrashClone(nil)
	if x.open(); x.proves(old) {
		t.Error("the digest was kept")
	}
}

// keepDigest returns a disk whose power loss has kept the digest of these blocks, after a fault.
func keepDigest(t *testing.T, fault func(x *cataloged, logged int64)) (*cataloged, []wire.Block) {
	x := newCataloged(t)
	x.d.EnableDigests()
	x.write(0, block, 3)
	old := x.firstBlocks()
	must(t, x.d.SetGroup(GroupRecord{Config: ashlar.Group{ID: 1, Epoch: 4}}))
	fault(x, x.d.catalog.log.file.off)
	x.fs = x.fs.CrashClone(nil)
	x.open()
	return x, old
}

// The repair takes the version of an unsynced write, and another block of the page stays unresolved. I-15
func TestARepairAfterAPowerLossOutdatesTheDigestThatWasKept(t *testing.T) {
	x, old := keepDigest(t, func(x *cataloged, _ int64) {
		must(t, errors.Join(x.d.Abandon(), x.fs.Overwrite(x.name(), make([]byte, 2*block), dataOff(catalogedSize))))
	})
	own, err := x.d.Inspect(x.key, 0, 2*block)
	must(t, err)
	newer, in := slices.Repeat([]byte{4}, block), *own
	in.List = []wire.Block{{State: Data, Data: newer, Fingerprint: FingerprintOf(newer)}, own.List[1]}
	must(t, errors.Join(x.d.Repair(x.key, own.List, &in, 4), x.d.SyncGroup(1), x.d.ClearSuspect(x.key)))
	must(t, errors.Join(x.d.Close(), x.fs.Remove(x.name())))
	x.open()
	if must(t, x.d.RestoreHeader(x.key, catalogedSize, wire.Origin{}, 5)); x.proves(old) {
		t.Error("the digest matches the content from before the repair")
	}
}

// I-15
func TestADamagedFrameOfTheLogRevivesNoDigest(t *testing.T) {
	x, old := keepDigest(t, func(x *cataloged, logged int64) {
		x.write(0, block, 4)
		must(t, errors.Join(x.d.Abandon(), x.fs.Overwrite(x.d.catalog.log.path(), []byte("rot"), logged+20)))
	})
	if x.proves(old) {
		t.Error("the digest matches content that a synced write has replaced")
	}
}

// I-15
func TestADamagedFrameOfTheLogRevivesNoContentEpoch(t *testing.T) {
	x, _ := keepDigest(t, func(x *cataloged, logged int64) {
		x.write(0, block, 4)
		must(t, errors.Join(x.d.Abandon(), x.fs.Overwrite(x.d.catalog.log.path(), []byte("rot"), logged+20)))
		must(t, errors.Join(x.fs.Remove(x.name()), x.fs.SyncDir(path.Dir(x.name()))))
	})
	if e := x.d.ContentEpoch(x.key); e != 4 {
		t.Errorf("the content epoch is %d after a synced write in epoch 4", e)
	}
}

func TestADamagedFrameOfTheLogRevivesNoDeletedChunk(t *testing.T) {
	x, _ := keepDigest(t, func(x *cataloged, logged int64) {
		x.write(0, block, 4)
		must(t, errors.Join(x.d.Delete(x.key), x.d.Abandon(), x.fs.Overwrite(x.d.catalog.log.path(), []byte("rot"), logged+20)))
	})
	if x.d.Has(x.key) {
		t.Error("the deleted chunk is listed")
	}
}

// I-15
func TestADamagedEndOfTheLogRevivesNoDigest(t *testing.T) {
	for name, epochFirst := range map[string]bool{"written in the new epoch": true, "written before the new epoch": false} {
		t.Run(name, func(t *testing.T) {
			x := newCataloged(t)
			x.d.EnableDigests()
			x.write(0, block, 3)
			old, log := x.firstBlocks(), &x.d.catalog.log
			next := GroupRecord{Config: ashlar.Group{ID: 1, Epoch: 4}}
			w := &Write{Len: block, Zero: true, ChunkSize: catalogedSize, Epoch: 3}
			if epochFirst {
				must(t, x.d.SetGroup(next))
				w.Epoch++
			}
			logged := log.file.off
			must(t, errors.Join(x.d.Write(x.key, w), x.d.SyncGroup(1), x.d.SetGroup(next), x.d.Abandon()))
			must(t, x.fs.Overwrite(log.path(), make([]byte, log.file.off-logged), logged))
			x.fs = x.fs.CrashClone(nil)
			if x.open(); x.proves(old) {
				t.Error("the digest matches content that a synced write has replaced")
			}
		})
	}
}

// I-15, I-16
func TestASecondPowerLossInOneEpochKeepsADigestUnlessItsPageWasWritten(t *testing.T) {
	for _, written := range []bool{false, true} {
		x, old := keepDigest(t, func(x *cataloged, _ int64) { must(t, x.d.Abandon()) })
		if written {
			x.write(0, block, 4)
		}
		must(t, x.d.Abandon())
		x.fs = x.fs.CrashClone(nil)
		if x.open(); x.proves(old) == written {
			t.Errorf("written: %v, and the digest was kept: %v", written, written)
		}
	}
}
