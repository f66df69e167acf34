package store_test

import (
	"errors"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/storetest"
	"github.com/ashlarfs/ashlar/internal/sys/sorted/sortedtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// crashed returns a machine that has lost power after its last transactions were synced.
func crashed(t *testing.T, seed uint64) (*machine, *vfs.Mem) {
	mem := vfs.NewMem()
	m := newMachine(t, mem, engineFor(seed), seed)
	must(t, errors.Join(m.open(storetest.Kill), m.run(200), m.Checkpoint()))
	for range 3 {
		must(t, errors.Join(m.groups[0].Commit(m.Store), m.groups[0].Sync(m.Store)))
	}
	left := mem.CrashClone(nil)
	m.Abandon()
	return m.on(left), left
}

func remove(t *testing.T, disk *vfs.Mem, names ...string) {
	for _, name := range names {
		must(t, disk.RemoveAll(path.Join(dir, name)))
	}
}

func files(t *testing.T, disk *vfs.Mem, name string) (paths []string) {
	names, err := disk.List(path.Join(dir, name))
	must(t, err)
	for _, n := range names {
		paths = append(paths, path.Join(dir, name, n))
	}
	return paths
}

func TestAnyTwoOfTheIndexCopiesAndTheArchiveMayBeLostInTurn(t *testing.T) {
	forSeeds(t, 2, func(t *testing.T, seed uint64) {
		m, disk := crashed(t, seed)
		for _, lost := range [][]string{{"index-0", "index-1"}, {"index-0", "archive"}, {"index-1", "archive"}, {"index-0", "index-1"}} {
			remove(t, disk, lost...)
			must(t, errors.Join(m.open(storetest.PowerLoss), m.check(0), m.run(30), m.Checkpoint(), m.Audit()))
			if m.Degraded() {
				t.Fatalf("after the loss of %v, a copy was not rebuilt", lost)
			}
			m.Abandon()
		}
	})
}

func TestAnIndexWhoseLastCopyFailsIsRestoredAtTheNextStart(t *testing.T) {
	m, disk := crashed(t, 1)
	must(t, errors.Join(m.open(storetest.PowerLoss), m.Close()))
	// Opening a copy reads only its newest rows.
	for _, name := range append(files(t, disk, "index-0"), files(t, disk, "index-1")...) {
		if info, _ := disk.Stat(name); path.Ext(name) == ".sst" && info.Size() > 2048 {
			must(t, disk.Overwrite(name, []byte("damage"), 300))
		}
	}
	if s, err := store.Open(m.config); err == nil {
		_ = s.VerifyIndex()
		s.Abandon()
	}
	must(t, errors.Join(m.open(storetest.Kill), m.VerifyIndex(), m.check(0), m.Audit(), m.Close()))
	mustKeepAReplacedCopy(t, disk, ".damaged-")
}

func mustKeepAReplacedCopy(t *testing.T, disk *vfs.Mem, infix string) {
	t.Helper()
	if names := files(t, disk, ""); !slices.ContainsFunc(names, func(name string) bool { return strings.Contains(name, infix) }) {
		t.Errorf("the replaced copy is not among %v", names)
	}
}

// A small table fits into one sector, with its checksums. I-15.
func TestATableThatIsReplacedByAnotherOfItsSizeIsNoticed(t *testing.T) {
	mem := disk(200 * mib)
	c := store.Config{FS: mem, Dir: dir, Engine: pebble, Manual: true}
	s, replaced := create(t, c), 0
	for op := uint64(1); op <= 40; op++ {
		must(t, errors.Join(write(s, ashlar.LayerID(op), 0, block, op), s.Checkpoint()))
		base := mem.CrashClone(nil)
		bySize := map[int64]string{}
		for _, name := range append(files(t, base, "index-1"), files(t, base, "index-0")...) {
			info, err := base.Stat(name)
			must(t, err)
			other := bySize[info.Size()]
			if path.Ext(name) != ".sst" || info.Size() > block {
				continue
			} else if bySize[info.Size()] = name; other == "" || path.Dir(name) != dir+"/index-0" || path.Base(other) == path.Base(name) {
				continue
			}
			damaged := base.CrashClone(nil)
			must(t, damaged.Overwrite(name, sector{other, 0}.read(base, info.Size()), 0))
			c.FS, replaced = damaged, replaced+1
			again, err := store.Open(c)
			must(t, err)
			for i := uint64(1); i <= op; i++ {
				mustRead(t, again, ashlar.LayerID(i), 0, block, i)
			}
			again.Abandon()
		}
	}
	if replaced == 0 {
		t.Fatal("no two tables had the same size")
	}
}

// mustBeIncomplete checks that a store reports a loss across a restart, frees nothing, and works on.
func mustBeIncomplete(t *testing.T, m *machine, disk *vfs.Mem) {
	t.Helper()
	segments := files(t, disk, "segments")
	for range 2 {
		s, err := store.Open(m.config)
		must(t, err)
		if s.Incomplete() == "" {
			t.Fatal("the store does not report the loss")
		}
		for _, g := range s.Groups() {
			txn := &store.Txn{Group: g}
			txn.DeleteGroup()
			must(t, s.Commit(txn))
		}
		must(t, s.Settle())
		s.Abandon()
	}
	for _, name := range segments {
		if _, err := disk.Stat(name); err != nil {
			t.Fatalf("an incomplete store has removed a segment: %v", err)
		}
	}
	s, err := store.Open(m.config)
	must(t, err)
	must(t, errors.Join(s.MarkComplete(), s.Audit()))
	s.Abandon()
	if s, err = store.Open(m.config); err != nil || s.Incomplete() != "" {
		t.Fatalf("after MarkComplete: %v, %q", err, s.Incomplete())
	}
	must(t, s.Close())
}

// I-11.
func TestALossOfDurableChangesIsReported(t *testing.T) {
	const page = 4096
	for name, lose := range map[string]func(*testing.T, *machine, *vfs.Mem){
		"the journal is gone": func(t *testing.T, _ *machine, disk *vfs.Mem) { remove(t, disk, "journal") },
		"both copies of a flushed record are damaged": func(t *testing.T, m *machine, disk *vfs.Mem) {
			must(t, m.open(storetest.PowerLoss))
			at := m.JournalEnd()/page*page + page
			for range 2 {
				must(t, errors.Join(m.groups[0].Commit(m.Store), m.groups[0].Sync(m.Store)))
			}
			m.Abandon()
			for copyIndex := range uint64(2) {
				size := m.config.Sizes.Journal
				must(t, disk.MakeUnreadable(path.Join(dir, "journal"), int64(copyIndex*size+at%size)))
			}
		},
		"the only index is out of date": func(t *testing.T, m *machine, disk *vfs.Mem) {
			must(t, disk.Rename(dir+"/index-0", dir+"/old"))
			must(t, errors.Join(m.open(storetest.PowerLoss), m.Checkpoint(), m.Checkpoint()))
			m.Abandon()
			remove(t, disk, "index-0", "index-1", "archive")
			must(t, disk.Rename(dir+"/old", dir+"/index-0"))
		},
		"the indexes are gone and the archive lacks its start": func(t *testing.T, _ *machine, disk *vfs.Mem) {
			remove(t, disk, "index-0", "index-1")
			must(t, disk.MakeUnreadable(files(t, disk, "archive")[0], 0))
		},
		"the indexes are gone and the archive lacks its end": func(t *testing.T, m *machine, disk *vfs.Mem) {
			m.config.Sizes.Journal *= 64 // the archive now keeps more commits in one file
			must(t, errors.Join(m.open(storetest.PowerLoss), m.Checkpoint(), m.Checkpoint(), m.Checkpoint()))
			m.Abandon()
			remove(t, disk, "index-0", "index-1")
			name := files(t, disk, "archive")[0]
			info, _ := disk.Stat(name)
			must(t, errors.Join(disk.MakeUnreadable(name, info.Size()-page), disk.MakeUnreadable(name, info.Size()-2*page)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, disk := crashed(t, 4)
			lose(t, m, disk)
			mustBeIncomplete(t, m, disk)
		})
	}
}

func TestAClosedStoreNeedsNoJournal(t *testing.T) {
	m, disk := crashed(t, 0)
	must(t, errors.Join(m.open(storetest.PowerLoss), m.Close()))
	remove(t, disk, "journal")
	must(t, errors.Join(m.open(storetest.Kill), m.check(0), m.run(20)))
	m.Abandon()
	must(t, errors.Join(m.open(storetest.Kill), m.check(0), m.Close()))
}

// I-17.
func TestAVanishedSegmentFailsOnlyTheReadsOfItsBlocks(t *testing.T) {
	forSeeds(t, 3, func(t *testing.T, seed uint64) {
		m, disk := crashed(t, seed)
		segments := files(t, disk, "segments")
		must(t, disk.Remove(segments[m.rng.IntN(len(segments))]))
		blocks := int(m.config.Sizes.Segment / 4096)
		must(t, errors.Join(m.open(storetest.PowerLoss), m.check(blocks), m.run(200), m.check(blocks), m.Audit(), m.Close()))
	})
}

func TestAStoreRefusesTheIndexOfAnotherStore(t *testing.T) {
	m, disk := crashed(t, 0)
	other := m.config
	other.Dir = "/other"
	must(t, errors.Join(vfs.MakeDir(disk, other.Dir), store.Create(other)))
	swapped := m.config
	swapped.IndexDir = other.Dir
	for range 2 { // the second time, only the archive tells
		if _, err := store.Open(swapped); err == nil || !strings.Contains(err.Error(), "different stores") {
			t.Fatalf("Open returned %v", err)
		}
		remove(t, disk, "index-1")
	}
	must(t, errors.Join(m.open(storetest.PowerLoss), m.check(0), m.Close()))
}

func TestTheArchiveIsPreferredToAnOutdatedCopy(t *testing.T) {
	m, disk := crashed(t, 0)
	must(t, disk.Rename(dir+"/index-0", dir+"/old"))
	must(t, errors.Join(m.open(storetest.PowerLoss), m.run(100), m.Audit()))
	m.Abandon()
	remove(t, disk, "index-0", "index-1")
	must(t, disk.Rename(dir+"/old", dir+"/index-0"))
	must(t, errors.Join(m.open(storetest.Kill), m.check(0), m.Audit(), m.Close()))
	// An archive without gaps can still lack its last commits, so the replaced copy is kept.
	mustKeepAReplacedCopy(t, disk, "index-0.damaged-")
}

// I-15.
func TestDeletingALayerThatALostMergeBringsBackKeepsTheSurvivor(t *testing.T) {
	mem := disk(200 * mib)
	c := store.Config{FS: mem, Dir: dir, Engine: sortedtest.Engine{}, Manual: true}
	s := create(t, c)
	must(t, errors.Join(write(s, 1, 0, block, 1), commit(s, func(t *store.Txn) { t.SetLayer(2, index.Record{Parent: 1}) }), s.Checkpoint()))
	mergeAt := archiveEnd(t, mem)
	must(t, errors.Join(commit(s, func(t *store.Txn) { t.Merge(1, 2, 2, extent.Version{Op: 2}) }), s.Settle(), s.Close()))
	s = restoreWithout(t, c, mem, mergeAt)
	if s.Incomplete() == "" {
		t.Fatal("the store does not report the loss")
	}
	must(t, errors.Join(commit(s, func(t *store.Txn) { t.DeleteLayer(1) }), s.MarkComplete(), s.Settle()))
	mustRead(t, s, 2, 0, block, 1)
}

func TestALayerThatALostMergeBringsBackDoesNotChangeLater(t *testing.T) {
	mem := disk(200 * mib)
	c := store.Config{FS: mem, Dir: dir, Engine: sortedtest.Engine{}, Manual: true}
	s := create(t, c)
	must(t, errors.Join(write(s, 1, 0, block, 1), commit(s, func(t *store.Txn) { t.SetLayer(2, index.Record{Parent: 1}) }), s.Checkpoint()))
	mergeAt := archiveEnd(t, mem)
	must(t, errors.Join(commit(s, func(t *store.Txn) { t.Merge(1, 2, 2, extent.Version{Op: 2}) }), s.Checkpoint()))
	must(t, errors.Join(commit(s, func(t *store.Txn) { t.DeleteLayer(2) }), s.Close()))
	s = restoreWithout(t, c, mem, mergeAt)
	before, _, err := s.Scan(1, extent.Whole(1), 10)
	must(t, errors.Join(err, s.MarkComplete(), s.Settle()))
	if after, _, err := s.Scan(1, extent.Whole(1), 10); err != nil || len(after) != len(before) {
		t.Errorf("the layer had %v, and now has %v: %v", before, after, err)
	}
}

func archiveEnd(t *testing.T, mem *vfs.Mem) int64 {
	info, err := mem.Stat(files(t, mem, "archive")[0])
	must(t, err)
	return info.Size()
}

// restoreWithout opens a store after the loss of both copies of its index, and of the commit at an offset of its archive.
func restoreWithout(t *testing.T, c store.Config, mem *vfs.Mem, offset int64) *store.Store {
	remove(t, mem, "index-0", "index-1")
	must(t, mem.MakeUnreadable(files(t, mem, "archive")[0], offset))
	s, err := store.Open(c)
	must(t, err)
	t.Cleanup(s.Abandon)
	return s
}

func TestARestoredIndexCompletesABlockWhoseTruncationIsLost(t *testing.T) {
	mem := disk(200 * mib)
	c := store.Config{FS: mem, Dir: dir, Engine: sortedtest.Engine{}, Manual: true}
	s := create(t, c)
	must(t, errors.Join(write(s, 1, 0, 2*block, 1), s.Checkpoint()))
	zeroAt := archiveEnd(t, mem)
	must(t, errors.Join(commit(s, func(t *store.Txn) { t.Zero(1, block+100, 3*block, extent.Version{Op: 2}) }), s.Checkpoint(), write(s, 1, 0, block, 3), s.Close()))
	s = restoreWithout(t, c, mem, zeroAt)
	if list, _, err := s.Scan(1, extent.Whole(1), 10); err != nil || len(list) != 3 || list[2].Kind != extent.Zero || list.End() != 2*block {
		t.Errorf("the layer has %+v, expected zeros to the end of its second block: %v", list, err)
	}
}

func TestTheLifeChangesOnlyIfUnsyncedTransactionsMayBeGone(t *testing.T) {
	damage := func(name string, offset func(*store.Store) int64) func(*store.Store, *store.Config) error {
		return func(s *store.Store, c *store.Config) error {
			return c.FS.(*vfs.Mem).Overwrite(dir+name, []byte("damaged"), offset(s))
		}
	}
	for name, test := range map[string]struct {
		event   func(*store.Store, *store.Config) error
		changes bool
	}{
		"a kill": {func(*store.Store, *store.Config) error { return nil }, false},
		"a close and a restart of the machine": {func(s *store.Store, c *store.Config) error {
			defer clear(c.Memory)
			return s.Close()
		}, false},
		"a power loss": {func(_ *store.Store, c *store.Config) error {
			clear(c.Memory)
			return nil
		}, true},
		"a power loss of the disk alone": {func(_ *store.Store, c *store.Config) error {
			c.FS = c.FS.(*vfs.Mem).CrashClone(nil)
			return nil
		}, true},
		"a kill and a damaged frame":  {damage("/segments/000000000001", func(*store.Store) int64 { return segment.DataStart }), true},
		"a kill and a damaged record": {damage("/journal", func(s *store.Store) int64 { return int64(s.JournalEnd()) - 8 }), true},
	} {
		t.Run(name, func(t *testing.T) {
			c := store.Config{FS: disk(200 * mib), Dir: dir, Engine: sortedtest.Engine{}, Manual: true, Memory: make([]byte, store.MemorySize)}
			s := create(t, c)
			before := s.Life()
			must(t, write(s, 1, 0, mib, 1))
			must(t, test.event(s, &c))
			for _, changes := range []bool{test.changes, false} {
				s.Abandon()
				var err error
				if s, err = store.Open(c); err != nil || (s.Life() != before) != changes {
					t.Fatalf("the life was %d, and is %d: %v", before, s.Life(), err)
				}
				before = s.Life()
			}
			s.Abandon()
		})
	}
}

func TestARestoredIndexDoesNotVouchForALostJournal(t *testing.T) {
	mem := disk(200 * mib)
	c := store.Config{FS: mem, Dir: dir, Engine: sortedtest.Engine{}, Manual: true}
	s := create(t, c)
	must(t, errors.Join(write(s, 1, 0, block, 1), s.Sync(1)))
	s.Abandon()
	// Without the commit of the start, the archive describes a store that was closed cleanly.
	must(t, mem.Overwrite(dir+"/archive/000000000001", []byte("damaged"), block))
	must(t, errors.Join(mem.RemoveAll(dir+"/index-0"), mem.RemoveAll(dir+"/index-1"), mem.Remove(dir+"/journal")))
	s, err := store.Open(c)
	must(t, err)
	defer s.Abandon()
	if s.Incomplete() == "" {
		t.Fatal("the store has lost a synced write, but is complete")
	}
}

func TestAnIndexThatHasLostAMoveIsIncomplete(t *testing.T) {
	mem := disk(200 * mib)
	c := store.Config{FS: mem, Dir: dir, Engine: sortedtest.Engine{}, Manual: true}
	s := create(t, c)
	must(t, errors.Join(write(s, 1, 0, block, 1), write(s, 2, block, block, 2)))
	must(t, s.Move(1, extent.Version{}, []extent.Move{{Span: extent.Span{Layer: 1, End: block}, Version: extent.Version{Op: 1}, To: 2}}))
	s.Abandon()
	const archive = dir + "/archive/000000000001"
	info, err := mem.Stat(archive)
	must(t, err)
	must(t, errors.Join(mem.Overwrite(archive, []byte("damaged"), info.Size()-block), mem.RemoveAll(dir+"/index-0"), mem.RemoveAll(dir+"/index-1")))
	s, err = store.Open(c)
	must(t, err)
	defer s.Abandon()
	if s.Incomplete() == "" {
		t.Fatal("the store has lost a move, but is complete")
	}
}
