package store_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/sys/sorted/sortedtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

const (
	block = extent.BlockSize
	mib   = 1 << 20
)

func create(t testing.TB, c store.Config) *store.Store {
	t.Helper()
	if c.Dir = dir; c.Engine == nil {
		c.Engine = sortedtest.Engine{}
	}
	must(t, errors.Join(vfs.MakeDir(c.FS, dir), store.Create(c)))
	s, err := store.Open(c)
	must(t, err)
	t.Cleanup(s.Abandon)
	return s
}

func disk(bytes uint64) *vfs.Mem {
	mem := vfs.NewMem()
	mem.SetCapacity(bytes)
	return mem
}

// commit commits a transaction of group 1.
func commit(s *store.Store, build func(*store.Txn)) error {
	txn := &store.Txn{Group: 1}
	build(txn)
	return s.Commit(txn)
}

// stamped returns blocks that each begin with their position and an operation.
func stamped(position uint64, size int, op uint64) []byte {
	data := make([]byte, size)
	for at := 0; at < size; at += block {
		binary.LittleEndian.PutUint64(data[at:], position+uint64(at))
		binary.LittleEndian.PutUint64(data[at+8:], op)
	}
	return data
}

func write(s *store.Store, layer ashlar.LayerID, position uint64, size int, op uint64) error {
	return commit(s, func(t *store.Txn) { t.Write(layer, position, stamped(position, size, op), nil, extent.Version{Op: op}) })
}

func mustRead(t *testing.T, s *store.Store, layer ashlar.LayerID, position uint64, size int, op uint64) {
	t.Helper()
	got := make([]byte, size)
	if _, err := s.Read(1, layer, position, got, nil); err != nil || !bytes.Equal(got, stamped(position, size, op)) {
		t.Fatalf("layer %d does not have the data of operation %d at %d: %v", layer, op, position, err)
	}
}

func wantKind(t *testing.T, err error, kind ashlar.Kind) {
	t.Helper()
	if ashlar.KindOf(err) != kind || err == nil {
		t.Fatalf("got the error %v, expected %v", err, kind)
	}
}

func TestARefusedTransactionChangesNothing(t *testing.T) {
	s := create(t, store.Config{FS: disk(200 * mib), Manual: true})
	must(t, errors.Join(write(s, 1, 0, block, 1), write(s, 2, 0, block, 1)))
	var v extent.Version
	for name, build := range map[string]func(*store.Txn){
		"an unaligned write":          func(t *store.Txn) { t.Write(1, 1, []byte{1}, nil, v) },
		"an empty write":              func(t *store.Txn) { t.Write(1, 0, nil, nil, v) },
		"a long write":                func(t *store.Txn) { t.Write(1, 0, make([]byte, mib+1), nil, v) },
		"a write across chunks":       func(t *store.Txn) { t.Write(1, extent.Position(1, 0)-block, make([]byte, 2*block), nil, v) },
		"a write after the end":       func(t *store.Txn) { t.Write(1, extent.Endless, []byte{1}, nil, v) },
		"a write to layer 0":          func(t *store.Txn) { t.Write(0, 0, []byte{1}, nil, v) },
		"zeros that end in a block":   func(t *store.Txn) { t.Zero(1, 0, 100, v) },
		"a layer on itself":           func(t *store.Txn) { t.SetLayer(1, index.Record{Parent: 1}) },
		"erasing a part of a block":   func(t *store.Txn) { t.Erase(1, 0, 100) },
		"a merge of unrelated layers": func(t *store.Txn) { t.Merge(1, 2, 2, v) },
		"a group's deletion":          func(t *store.Txn) { t.DeleteGroup() },
		"a huge value":                func(t *store.Txn) { t.SetValue("v", strings.Repeat("x", mib)) },
	} {
		t.Run(name, func(t *testing.T) {
			wantKind(t, commit(s, func(t *store.Txn) {
				t.Write(1, 0, stamped(0, mib, 2), nil, v)
				build(t)
			}), ashlar.Invalid)
			mustRead(t, s, 1, 0, block, 1)
		})
	}
	wantKind(t, commit(s, func(t *store.Txn) { t.Merge(7, 1, 1, v) }), ashlar.NotExist)
	must(t, s.Audit())
}

// I-15.
func TestAReadFailsWhereAParentIsGoneOrTheLayersFormACycle(t *testing.T) {
	s := create(t, store.Config{FS: disk(200 * mib), Manual: true})
	must(t, errors.Join(write(s, 1, 0, 2*block, 1), commit(s, func(t *store.Txn) { t.SetLayer(2, index.Record{Parent: 1}) }), write(s, 2, 0, block, 2)))
	for _, change := range []func(*store.Txn){
		func(t *store.Txn) { t.DeleteLayer(1) },
		func(t *store.Txn) { t.SetLayer(1, index.Record{Parent: 2}) },
	} {
		must(t, commit(s, change))
		mustRead(t, s, 2, 0, block, 2)
		_, err := s.Read(1, 2, block, make([]byte, block), nil)
		wantKind(t, err, ashlar.Corrupt)
	}
}

// I-8.
func TestAFailedSyncStopsTheStore(t *testing.T) {
	for _, size := range []int{block, mib} {
		var failing atomic.Bool
		s := create(t, store.Config{Manual: true, FS: errfs.Wrap(disk(200*mib), func(op errfs.Op) error {
			if op.Kind == errfs.Sync && failing.Swap(false) {
				return syscall.ENOSPC
			}
			return nil
		})})
		must(t, write(s, 1, 0, size, 1))
		failing.Store(true)
		_, readErr := s.Read(1, 1, 0, make([]byte, block), nil)
		must(t, readErr)
		wantKind(t, s.Sync(1), ashlar.IO)
		_, readErr = s.Read(1, 1, 0, make([]byte, block), nil)
		for _, err := range []error{s.Sync(1), write(s, 1, 0, size, 2), readErr, s.Checkpoint()} {
			wantKind(t, err, ashlar.IO)
		}
	}
}

func TestAStartReadsOnlyTheJournalAndTheUnsyncedFrames(t *testing.T) {
	var read atomic.Int64
	c := store.Config{Dir: dir, Engine: pebble, Manual: true, Sizes: store.Sizes{Unsynced: 4 * mib}}
	c.FS = errfs.Wrap(disk(200*mib), func(op errfs.Op) error {
		if op.Kind == errfs.Read && strings.Contains(op.Path, "segments") {
			read.Add(int64(op.Len))
		}
		return nil
	})
	s := create(t, c)
	for i := range uint64(63) {
		must(t, write(s, 1, i*mib, mib, 1))
	}
	s.Abandon()
	s, err := store.Open(c)
	must(t, err)
	defer s.Abandon()
	if n := read.Load(); n == 0 || n > 4*mib {
		t.Fatalf("the start has read %d bytes of segments", n)
	}
}

func TestTheChangeListSaysHowFarBackItReaches(t *testing.T) {
	s := create(t, store.Config{FS: disk(200 * mib), Manual: true})
	mark := func(op uint64) extent.Version { return extent.Version{Epoch: 1, Op: op} }
	for op := uint64(1); op <= 6; op++ {
		must(t, commit(s, func(t *store.Txn) {
			t.Mark = mark(op)
			t.Write(1, extent.Position(uint32(op), 0), []byte{1}, nil, t.Mark)
			if op == 6 {
				t.ForgetChanges(mark(3))
			}
		}))
		if op%2 == 0 && op < 6 {
			must(t, s.Checkpoint())
		}
	}
	for range 2 {
		changes, complete, err := s.Changes(1, mark(3))
		if err != nil || !complete || len(changes) != 3 || changes[0] != (index.Change{Chunks: index.Chunks{Layer: 1, First: 4, End: 5}, Mark: mark(4)}) {
			t.Fatalf("after mark 3: %+v, complete %v, %v", changes, complete, err)
		}
		if _, complete, _ := s.Changes(1, mark(2)); complete {
			t.Fatal("the list claims to have the changes that it has forgotten")
		}
		must(t, s.Checkpoint())
	}
}

// Readers of other goroutines race with checkpoints, overwrites in place, merges, folds and sweeps. I-15.
func TestConcurrentReadsNeverSeeAnOlderBlockThanWasCommitted(t *testing.T) {
	const blocks, top = 200, 1
	s := create(t, store.Config{FS: disk(200 * mib), Sizes: store.Sizes{Cost: 32, Journal: 512 << 10, Inline: 8 << 10, Segment: mib, Pieces: 2}})
	var committed [blocks]atomic.Uint64
	var done atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	defer done.Store(true)
	wg.Go(func() {
		got := make([]byte, block)
		for i := uint64(0); !done.Load(); i = (i + 37) % blocks {
			least := committed[i].Load()
			_, err := s.Read(1, top, i*block, got, nil)
			if op := binary.LittleEndian.Uint64(got[8:]); err != nil || op < least || op > 0 && !bytes.Equal(got, stamped(i*block, block, op)) {
				t.Errorf("block %d has operation %d, expected at least %d: %v", i, op, least, err)
				return
			}
		}
	})
	for op := uint64(1); op < 4000 && !t.Failed(); op++ {
		i, n := op*op*31%(blocks-4), 1+op%4
		must(t, write(s, top, i*block, int(n)*block, op))
		for j := range n {
			committed[i+j].Store(op)
		}
		// The top layer's extents pass to layer 2, and return in a merge after a few or many writes.
		var v extent.Version
		switch op % 100 {
		case 1, 11:
			must(t, commit(s, func(t *store.Txn) {
				t.SetLayer(2, index.Record{Parent: top})
				t.Merge(top, 2, 2, v)
				t.SetLayer(top, index.Record{Parent: 2})
			}))
		case 10, 99:
			must(t, errors.Join(commit(s, func(t *store.Txn) { t.Merge(2, top, top, v) }), s.StartSweep()))
		}
	}
	must(t, s.Audit())
}

// I-15.
func TestAWriteDuringTheLookupsOfAReadDoesNotTearABlock(t *testing.T) {
	engine := &hookedEngine{}
	s := create(t, store.Config{FS: disk(200 * mib), Engine: engine, Manual: true})
	var v extent.Version
	must(t, errors.Join(write(s, 1, 0, block, 1), write(s, 1, mib, block, 1), commit(s, func(t *store.Txn) {
		t.SetLayer(2, index.Record{Parent: 1})
		t.Zero(2, 8, block, v)
	}), s.Checkpoint(), commit(s, func(t *store.Txn) { t.Merge(1, 2, 2, v) })))
	// The read finds the zeros in the upper part. The write then replaces the block in the lower one.
	engine.afterScan = func() { must(t, write(s, 2, 0, block, 2)) }
	mustRead(t, s, 2, 0, block, 2)
}

// hookedEngine calls a function once, after the next scan.
type hookedEngine struct {
	sortedtest.Engine
	afterScan func()
}

type hookedStore struct {
	sorted.Store
	engine *hookedEngine
}

func (e *hookedEngine) Open(fsys vfs.FS, dir string) (sorted.Store, error) {
	s, err := e.Engine.Open(fsys, dir)
	return hookedStore{s, e}, err
}

func (s hookedStore) Scan(lo, hi []byte, f func(key, value []byte) bool) error {
	if hook := s.engine.afterScan; hook != nil {
		s.engine.afterScan = nil
		defer hook()
	}
	return s.Store.Scan(lo, hi, f)
}

// I-15.
func TestAReadReportsDamageWhileANeighborIsOverwritten(t *testing.T) {
	var afterLookup func()
	s := create(t, store.Config{Manual: true, FS: errfs.Wrap(disk(200*mib), func(op errfs.Op) error {
		if op.Kind == errfs.Read && afterLookup != nil {
			afterLookup()
		}
		return nil
	})})
	must(t, errors.Join(write(s, 1, block, block, 1), commit(s, func(t *store.Txn) { t.MarkMissing(1, 0, block, extent.Version{}) })))
	op := uint64(1)
	afterLookup = func() {
		if op++; op > 100 {
			t.Fatal("the read does not end")
		}
		must(t, write(s, 1, block, block, op))
	}
	_, err := s.Read(1, 1, 0, make([]byte, 2*block), nil)
	wantKind(t, err, ashlar.Corrupt)
}

func TestMisuseGetsAnErrorOfItsOwnKind(t *testing.T) {
	c := store.Config{FS: disk(200 * mib), Dir: dir, Engine: sortedtest.Engine{}, Manual: true}
	s := create(t, c)
	txn := &store.Txn{Group: 1}
	txn.Write(1, 0, stamped(0, mib, 1), nil, extent.Version{})
	must(t, errors.Join(s.Commit(txn), vfs.MakeDir(c.FS, "/empty")))
	wantKind(t, s.Commit(txn), ashlar.Invalid)
	_, err := store.Open(c)
	wantKind(t, err, ashlar.Busy)
	c.Dir = "/empty"
	_, err = store.Open(c)
	wantKind(t, err, ashlar.NotExist)
	c.Sizes.Writers = -1
	wantKind(t, store.Create(c), ashlar.Invalid)
}

// I-16.
func TestALayerIsFoundInAFamilyThatItHasLeft(t *testing.T) {
	s := create(t, store.Config{FS: disk(200 * mib), Manual: true})
	for _, family := range []ashlar.LayerID{1, 2} {
		must(t, commit(s, func(t *store.Txn) { t.SetLayer(2, index.Record{Family: family}) }))
	}
	for _, when := range []string{"before", "after"} {
		if got, err := s.Family(1, 1); err != nil || !slices.Equal(got, []ashlar.LayerID{2}) {
			t.Errorf("%s a checkpoint, the family has the layers %v: %v", when, got, err)
		}
		must(t, s.Checkpoint())
	}
}

func TestARelabelledBlockKeepsItsBytesAndItsCut(t *testing.T) {
	mem := disk(200 * mib)
	s := create(t, store.Config{FS: mem, Manual: true})
	cut, mark := extent.Version{Epoch: 1, Op: 1}, extent.Version{Epoch: 1, Op: 2}
	must(t, errors.Join(write(s, 1, 0, 4*block, 1), commit(s, func(t *store.Txn) { t.Zero(1, 2*block+100, extent.Endless, cut) })))
	wantKind(t, s.Relabel(1, mark, []extent.Span{{Layer: 1, Start: block, End: 2 * block}, {Layer: 1, End: block}}, 9), ashlar.Invalid)
	must(t, s.Relabel(1, mark, []extent.Span{{Layer: 1, Start: block, End: 4 * block}}, 9))
	s, err := store.Open(store.Config{FS: mem.CrashClone(nil), Dir: dir, Engine: sortedtest.Engine{}, Manual: true})
	must(t, err)
	defer s.Abandon()
	mustRead(t, s, 1, 0, 3*block, 1)
	list, err := s.Extents(1, 1, 0, 4*block, false)
	changes, _, changesErr := s.Changes(1, cut)
	if len(list) != 3 || list[0].Version.Nonce != 0 || list[1].Version.Nonce != 9 || list[2].Version != cut || len(changes) != 1 || errors.Join(err, changesErr) != nil {
		t.Fatalf("the layer has %+v, and the change list %+v: %v", list, changes, errors.Join(err, changesErr))
	}
}

func TestAnInvalidChunkFileIsNotAdopted(t *testing.T) {
	s, sums := create(t, store.Config{FS: disk(200 * mib), Manual: true}), extent.Sums(nil).AppendFingerprint(1, 2)
	for _, f := range []store.ChunkFile{
		{Location: segment.Location{Name: "../outside"}},
		{Extents: extent.List{{End: block, Sums: sums}}},
		{Location: segment.Location{Name: "a"}, Extents: extent.List{{End: 2 * block, Sums: sums}}},
		{Location: segment.Location{Name: "a"}, Chunk: 1, Extents: extent.List{{End: block, Sums: sums}}},
		{Location: segment.Location{Name: "a"}, Extents: extent.List{{End: block, Kind: extent.Cold, Sums: sums}}},
	} {
		wantKind(t, commit(s, func(t *store.Txn) { t.Adopt(1, f) }), ashlar.Invalid)
	}
}
