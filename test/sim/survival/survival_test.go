package survival

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

const (
	chunkName  = "/disk/chunks/00000007/00/0000000000000009.00000002"
	firstBlock = 64 << 10 // its offset in the file
)

type memDisk struct{ *vfs.Mem }

func (d memDisk) Chunks() (vfs.FS, string) { return d.Mem, "/disk/chunks" }

func (d memDisk) String() string { return "disk" }

func (d memDisk) Host() string { return fmt.Sprintf("%p", d.Mem) }

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func blockOf(letter byte) []byte {
	b := bytes.Repeat([]byte{letter}, blockSize-crc32.Size)
	return le.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// newDisk has the product write a chunk with one block for each letter. All blocks have the same CRC-32C.
func newDisk(t *testing.T, letters string, epoch ashlar.Epoch, options ...func(*chunkstore.Disk)) memDisk {
	mem, cluster := vfs.NewMem(), ashlar.ClusterID{1}
	must(t, mem.MkdirAll("/disk"), chunkstore.Format(mem, "/disk", cluster))
	d, err := chunkstore.Open(chunkstore.Config{FS: mem, Dir: "/disk", Cluster: cluster, BootID: "boot", Engine: pebbleenv.NewEngine(1 << 20)})
	must(t, err)
	for _, option := range options {
		option(d)
	}
	for i, letter := range []byte(letters) {
		b := blockOf(letter)
		must(t, d.Write(chunkstore.Key{Group: 7, Layer: 9, Index: 2}, &chunkstore.Write{
			Off: uint32(i * blockSize), Len: blockSize, Data: b, Sums: []uint32{crc32.Checksum(b, castagnoli)}, ChunkSize: regionSize, Epoch: epoch,
		}))
	}
	must(t, d.Close())
	return memDisk{mem}
}

type step func(*Tracker, []Disk) error

func rot(disk int, off int64) step {
	return func(t *Tracker, disks []Disk) error {
		d := disks[disk].(memDisk)
		return t.Damage(d, chunkName, func() error { return d.Overwrite(chunkName, []byte("rot"), off) })
	}
}

func makeUnreadable(disk int, off int64) step {
	return func(t *Tracker, disks []Disk) error {
		d := disks[disk].(memDisk)
		return t.Damage(d, chunkName, func() error { return d.MakeUnreadable(chunkName, off) })
	}
}

func productDeletes(disk int) step {
	return func(_ *Tracker, disks []Disk) error { return disks[disk].(memDisk).Remove(chunkName) }
}

func vanish(t *Tracker, disks []Disk) error {
	return t.Damage(disks[0], chunkName, func() error { return productDeletes(0)(t, disks) })
}

func lose(disk int) step {
	return func(t *Tracker, disks []Disk) error {
		return t.Fail(disks[disk], func() error { return productDeletes(disk)(t, disks) })
	}
}

func loseUnsyncedFile(t *Tracker, disks []Disk) error {
	return t.LosePower(disks[0], func() error { return productDeletes(0)(t, disks) })
}

func losePower(disk int) step {
	return func(t *Tracker, disks []Disk) error { return t.Fail(disks[disk], func() error { return nil }) }
}

func secondLeaves(t *Tracker, disks []Disk) error { return t.SetInSync(7, 2, disks[:1]) }

// secondLeftEarlier has the files written after the second disk has left the in-sync set.
func secondLeftEarlier(t *Tracker, disks []Disk) error { return t.SetInSync(7, 1, disks[:1]) }

func secondReturns(t *Tracker, disks []Disk) error { return t.SetInSync(7, 2, disks) }

func resynchronized(t *Tracker, _ []Disk) error {
	t.Resynchronized()
	return nil
}

// rename has the product remove or create the file on all disks.
func rename(from, to string) step {
	return func(_ *Tracker, disks []Disk) error {
		return errors.Join(disks[0].(memDisk).Rename(from, to), disks[1].(memDisk).Rename(from, to))
	}
}

// onlySecondHasIt leaves the first disk with another chunk of the group.
func onlySecondHasIt(_ *Tracker, disks []Disk) error {
	return disks[0].(memDisk).Rename(chunkName, "/disk/chunks/00000007/00/0000000000000009.00000003")
}

func zeroHeader(t *Tracker, disks []Disk) error {
	return t.Damage(disks[0], chunkName, func() error { return disks[0].(memDisk).Overwrite(chunkName, make([]byte, blockSize), 0) })
}

func loseUnsyncedHeader(disk int) step {
	return func(t *Tracker, disks []Disk) error {
		return t.Fail(disks[disk], func() error { return disks[disk].(memDisk).Overwrite(chunkName, make([]byte, blockSize), 0) })
	}
}

func loseCatalog(disk int) step {
	return func(t *Tracker, disks []Disk) error { return t.LoseCatalog(disks[disk]) }
}

func TestOnlyAFaultThatHitsTheLastCopyDestroysABlock(t *testing.T) { testLastCopy(t, rot) }

func TestAnUnreadablePageIsJudgedLikeWrongBytes(t *testing.T) { testLastCopy(t, makeUnreadable) }

func testLastCopy(t *testing.T, rot func(disk int, off int64) step) {
	const current, outdated = 2, 1 // epochs
	for name, c := range map[string]struct {
		second    string // the first disk has "ab"
		epoch     ashlar.Epoch
		steps     []step
		destroyed [2]bool
		repaired  bool // the first disk needs no repair
	}{
		"no fault":                      {"ab", current, nil, [2]bool{}, true},
		"one copy":                      {"ab", current, []step{rot(0, firstBlock)}, [2]bool{}, false},
		"one copy twice":                {"ab", current, []step{rot(0, firstBlock), rot(0, firstBlock+512)}, [2]bool{}, false},
		"both copies":                   {"ab", current, []step{rot(0, firstBlock), rot(1, firstBlock)}, [2]bool{true}, true},
		"different blocks":              {"ab", current, []step{rot(0, firstBlock), rot(1, firstBlock+blockSize)}, [2]bool{}, false},
		"a record and the other copy":   {"ab", current, []step{rot(0, recordsStart), rot(1, firstBlock)}, [2]bool{}, false},
		"a record and the other header": {"ab", current, []step{rot(0, recordsStart), rot(1, 70)}, [2]bool{true, true}, true},
		"outdated replica has it":       {"ax", outdated, []step{rot(0, firstBlock)}, [2]bool{}, false},
		"outdated replica lacks it":     {"xb", outdated, []step{rot(0, firstBlock)}, [2]bool{true}, true},
		"only current record":           {"ax", outdated, []step{rot(0, recordsStart)}, [2]bool{true, true}, true},
		"a file lost alone":             {"ab", current, []step{secondLeftEarlier, loseUnsyncedFile}, [2]bool{}, true},
		"the same, and its catalog":     {"ab", current, []step{secondLeftEarlier, loseUnsyncedFile, loseCatalog(0)}, [2]bool{true, true}, true},
		"the same, but by a rollback":   {"ab", current, []step{secondLeftEarlier, lose(0), loseCatalog(0)}, [2]bool{}, true},
		"the same, but up to date":      {"ab", current, []step{secondLeaves, loseUnsyncedFile, loseCatalog(0)}, [2]bool{}, true},
		"the same, but not alone":       {"ab", current, []step{loseUnsyncedFile, loseCatalog(0)}, [2]bool{}, true},
		"a record and its catalog":      {"ab", current, []step{rot(0, recordsStart), loseCatalog(0)}, [2]bool{}, false},
		"the same, and an absence":      {"ab", current, []step{rot(0, recordsStart), loseCatalog(0), secondLeaves}, [2]bool{true, true}, true},
		"both lose power at once":       {"ab", current, []step{losePower(1), losePower(0), secondLeaves, rot(0, recordsStart)}, [2]bool{}, false},
		"one after the other":           {"ab", current, []step{losePower(1), secondLeaves, losePower(0), rot(0, recordsStart)}, [2]bool{}, false},
		"written alone":                 {"ab", current, []step{secondLeftEarlier, rot(0, recordsStart)}, [2]bool{}, false},
		"a crash, and a return":         {"ab", current, []step{secondLeftEarlier, losePower(0), secondReturns, secondLeaves, rot(0, recordsStart)}, [2]bool{}, false},
		"written alone, and a crash":    {"ab", current, []step{secondLeftEarlier, losePower(0), rot(0, recordsStart)}, [2]bool{true, true}, true},
		"the catalog first":             {"ab", current, []step{secondLeaves, loseCatalog(0), rot(0, recordsStart)}, [2]bool{true, true}, true},
		"a rebuilt catalog":             {"ab", current, []step{loseCatalog(0), resynchronized, secondLeaves, rot(0, recordsStart)}, [2]bool{}, false},
		"a resynchronized disk":         {"ab", current, []step{losePower(1), resynchronized, rot(0, recordsStart)}, [2]bool{}, false},
		"a file that was never synced":  {"ab", current, []step{rot(0, firstBlock), loseUnsyncedHeader(0)}, [2]bool{}, true},
		"a zeroed header":               {"ab", current, []step{zeroHeader}, [2]bool{}, false},
		"a file on one disk":            {"ab", current, []step{onlySecondHasIt, loseCatalog(0)}, [2]bool{}, true},
		"the same, and that one leaves": {"ab", current, []step{onlySecondHasIt, loseCatalog(0), secondLeaves}, [2]bool{true, true}, true},
		"a file on a syncing disk":      {"ab", current, []step{secondLeftEarlier, onlySecondHasIt, loseCatalog(0)}, [2]bool{true, true}, true},
		"an old file on that disk":      {"ab", current, []step{secondLeaves, onlySecondHasIt, loseCatalog(0)}, [2]bool{}, true},
		"a record and another catalog":  {"ab", current, []step{rot(0, recordsStart), loseCatalog(1)}, [2]bool{}, false},
		"a record and a power loss":     {"ab", current, []step{rot(0, recordsStart), losePower(1)}, [2]bool{}, false},
		"the power loss first":          {"ab", current, []step{losePower(1), rot(0, recordsStart)}, [2]bool{}, false},
		"a block and a power loss":      {"ab", current, []step{rot(0, firstBlock), losePower(1)}, [2]bool{}, false},
		"its own power loss":            {"ab", current, []step{rot(0, recordsStart), losePower(0)}, [2]bool{}, false},
		"the other disk is lost":        {"ab", current, []step{rot(0, firstBlock), lose(1)}, [2]bool{true}, true},
		"the product deletes it":        {"ab", current, []step{rot(0, firstBlock), productDeletes(1), lose(0)}, [2]bool{}, true},
	} {
		t.Run(name, func(t *testing.T) {
			disks := []Disk{newDisk(t, "ab", current), newDisk(t, c.second, c.epoch)}
			tracker := NewTracker(func() []Disk { return disks }, func(b Block) { t.Log("destroyed", b) })
			must(t, tracker.SetInSync(7, 0, disks))
			for _, s := range c.steps {
				must(t, s(tracker, disks))
			}
			for i, want := range c.destroyed {
				if b := BlockAt(ashlar.Extent{Group: 7, Chunk: 2, Off: uint32(i * blockSize)}, regionSize); tracker.Destroyed(b) != want {
					t.Errorf("block %d: destroyed is %v", i, !want)
				}
			}
			if tracker.DestroyedInChunk(7, 2) != (c.destroyed != [2]bool{}) || tracker.DestroyedInChunk(7, 3) {
				t.Error("the verdicts for the chunks contradict those for the blocks")
			}
			if err := tracker.CheckRepaired(disks[0], map[ashlar.PGID]bool{7: true}); (err == nil) != c.repaired {
				t.Errorf("the check of the first disk returns %v", err)
			}
		})
	}
}

func TestLostRecordsDestroyNoChunkThatADigestOrANewerReplicaRepairs(t *testing.T) {
	crash := func(t *Tracker, disks []Disk) error { return t.Crash(disks[0]) }
	for name, c := range map[string]struct {
		second              string // from an older epoch; the first disk has "ab"
		steps               []step
		withDigest, without bool // the first block is destroyed
	}{
		"a file with an equal copy":    {"ab", []step{vanish}, false, true},
		"a file with another version":  {"ax", []step{vanish}, true, true},
		"a file with a longer copy":    {"abc", []step{vanish}, true, true},
		"a record over intact bytes":   {"ax", []step{rot(0, recordsStart)}, false, true},
		"a header over intact bytes":   {"ax", []step{zeroHeader}, false, true},
		"an unreadable header":         {"ax", []step{makeUnreadable(0, 0)}, false, true},
		"a record, and then its bytes": {"ax", []step{rot(0, recordsStart), rot(0, firstBlock+blockSize)}, true, true},
		"bytes, and then their record": {"ax", []step{rot(0, firstBlock+blockSize), rot(0, recordsStart)}, true, true},
		"a file, and then its copy":    {"ab", []step{vanish, lose(1)}, true, true},
		"a file, and then its catalog": {"ab", []step{vanish, loseCatalog(0)}, true, true},
		"a file, and then a crash":     {"ab", []step{vanish, crash}, true, true},
		"a file after a crash":         {"ab", []step{crash, vanish}, true, true},
		"a file after a recovery":      {"ab", []step{crash, resynchronized, vanish}, false, true},
		"an outdated record":           {"a", []step{rot(1, recordsStart)}, false, false},
	} {
		enable, fast := (*chunkstore.Disk).EnableDigests, (*chunkstore.Disk).UseFastDigests
		for hash, options := range map[string][]func(*chunkstore.Disk){"no digest": nil, "SHA-256": {enable}, "XXH64": {enable, fast}} {
			disks := []Disk{newDisk(t, "ab", 2, options...), newDisk(t, c.second, 1)}
			tracker := NewTracker(func() []Disk { return disks }, func(Block) {})
			must(t, tracker.SetInSync(7, 0, disks), secondLeaves(tracker, disks))
			for _, s := range c.steps {
				must(t, s(tracker, disks))
			}
			want := c.withDigest
			if options == nil {
				want = c.without
			}
			if tracker.Destroyed(Block{place{7, 2}, firstBlock}) != want {
				t.Errorf("%s, %s: destroyed is %v", name, hash, !want)
			}
		}
	}
}

func TestAReportOfAmbiguityCountsOnlyWithoutAValidCopy(t *testing.T) {
	second := newDisk(t, "ab", 1)
	disks := []Disk{newDisk(t, "ab", 1), second}
	tracker := NewTracker(func() []Disk { return disks }, func(b Block) { t.Error("destroyed", b) })
	must(t, rot(0, firstBlock)(tracker, disks), tracker.ReportAmbiguous(9, 2))
	if tracker.AnyAmbiguous() {
		t.Error("the report counts although the second disk has a valid copy")
	}
	must(t, second.Overwrite(chunkName, []byte("torn"), firstBlock), tracker.ReportAmbiguous(9, 2))
	for i, want := range []bool{true, false} {
		if tracker.Ambiguous(Block{place{7, 2}, firstBlock + int64(i)*blockSize}) != want {
			t.Errorf("block %d: ambiguous is %v", i, !want)
		}
	}
}

// hostedDisk is a disk in a given machine.
type hostedDisk struct {
	memDisk
	host string
}

func (d hostedDisk) Host() string { return d.host }

func TestASecondDiskOfAMachineIsNoSecondInSyncReplica(t *testing.T) {
	for _, sameMachine := range []bool{true, false} {
		first, empty := newDisk(t, "ab", 2), hostedDisk{newDisk(t, "", 2), "another"}
		if sameMachine {
			empty.host = first.Host()
		}
		disks := []Disk{first, empty, newDisk(t, "ab", 2)}
		tracker := NewTracker(func() []Disk { return disks }, func(Block) {})
		must(t, tracker.SetInSync(7, 0, disks), tracker.SetInSync(7, 1, disks[:2]), loseUnsyncedFile(tracker, disks), tracker.LoseCatalog(first))
		if got := tracker.DestroyedInChunk(7, 2); got != sameMachine {
			t.Errorf("same machine %v: destroyed is %v", sameMachine, got)
		}
	}
}

func TestAVanishedFileIsLostOnlyWithTheCatalogsOfAllInSyncReplicas(t *testing.T) {
	disks := []Disk{newDisk(t, "ab", 2), newDisk(t, "ab", 2), newDisk(t, "ab", 2)}
	tracker := NewTracker(func() []Disk { return disks }, func(Block) {})
	must(t, tracker.SetInSync(7, 0, disks), tracker.SetInSync(7, 1, disks[:2]), tracker.Fail(disks[2], func() error { return nil }))
	for i := range 2 {
		must(t, tracker.LosePower(disks[i], func() error { return productDeletes(i)(tracker, disks) }))
	}
	for i, want := range []bool{false, true} {
		if must(t, tracker.LoseCatalog(disks[i])); tracker.DestroyedInChunk(7, 2) != want {
			t.Errorf("with %d lost catalogs, destroyed is %v", i+1, !want)
		}
	}
}

func TestAZeroedHeaderIsNotBlamedOnAnUnsyncedFileOfAnotherLayer(t *testing.T) {
	const otherLayer = "/disk/chunks/00000007/00/000000000000000a.00000002"
	d := newDisk(t, "ab", 1)
	disks := []Disk{d, newDisk(t, "ab", 1)}
	tracker := NewTracker(func() []Disk { return disks }, func(b Block) { t.Error("destroyed", b) })
	check := func(state string, repaired bool) {
		if err := tracker.CheckRepaired(d, map[ashlar.PGID]bool{7: true}); (err == nil) != repaired {
			t.Errorf("%s: the check returns %v", state, err)
		}
	}
	write := func(name string, b []byte) {
		f, err := d.Create(name)
		must(t, err)
		_, err = f.WriteAt(b, 0)
		must(t, err, f.Close())
	}
	intact := make([]byte, firstBlock+2*blockSize)
	f, err := d.Open(chunkName)
	must(t, err)
	_, err = f.ReadAt(intact, 0)
	must(t, err, f.Close())

	write(otherLayer, make([]byte, blockSize))
	must(t, zeroHeader(tracker, disks))
	check("damaged", false)
	must(t, d.Overwrite(chunkName, intact, 0))
	check("repaired", true)
	must(t, zeroHeader(tracker, disks), d.Rename(chunkName, otherLayer))
	write(chunkName, intact)
	check("renamed, and its old name is in use again", false)
	must(t, d.Remove(chunkName), d.Overwrite(otherLayer, []byte("new"), firstBlock))
	check("renamed and written", false)
}

func TestOnlyAReportedPowerLossOfTheOnlyInSyncReplicaExplainsATornBlock(t *testing.T) {
	disks := []Disk{newDisk(t, "a", 1), newDisk(t, "a", 1)}
	tracker := NewTracker(func() []Disk { return disks }, func(Block) {})
	keepAll := func() error { return nil }
	check := func(after string, want bool, errs ...error) {
		t.Helper()
		if must(t, errs...); tracker.SoleCopyTorn(blockOf('a')) != want {
			t.Fatalf("SoleCopyTorn is %v after %s", !want, after)
		}
	}
	check("a power loss of one of two replicas", false, tracker.SetInSync(7, 0, disks), tracker.LosePower(disks[0], keepAll), tracker.ReportAmbiguous(9, 2))
	check("a crash", false, secondLeaves(tracker, disks), tracker.Crash(disks[0]), tracker.ReportAmbiguous(9, 2))
	check("a report of another chunk", false, tracker.LosePower(disks[0], keepAll), tracker.ReportAmbiguous(9, 3))
	check("the report", true, tracker.ReportAmbiguous(9, 2))
	if tracker.SoleCopyTorn(blockOf('b')) {
		t.Error("the report explains a block that the chunk does not contain")
	}
}

func TestADiskThatWasNeverInSyncReplacesALostFileByADigest(t *testing.T) {
	thirdJoins := func(t *Tracker, disks []Disk) error { return t.SetInSync(7, 1, disks) }
	thirdLeaves := func(t *Tracker, disks []Disk) error { return t.SetInSync(7, 2, disks[:2]) }
	for name, steps := range map[string][]step{
		"a power loss":            {vanish, losePower(1)},
		"no power loss":           {vanish},
		"the bytes remain":        {rot(0, recordsStart), losePower(1)},
		"a disk that is in sync":  {thirdJoins, vanish, losePower(1)},
		"a disk that was in sync": {thirdJoins, thirdLeaves, vanish, losePower(1)},
	} {
		disks := []Disk{newDisk(t, "ab", 1), newDisk(t, "ab", 1), newDisk(t, "ab", 1)}
		tracker := NewTracker(func() []Disk { return disks }, func(Block) {})
		must(t, tracker.SetInSync(7, 0, disks[:2]))
		for _, s := range steps {
			must(t, s(tracker, disks))
		}
		if tracker.DestroyedInChunk(7, 2) {
			t.Errorf("%s: the chunk counts as destroyed", name)
		}
	}
}
