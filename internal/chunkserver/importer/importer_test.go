package importer_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/chunkserver/importer"
	"github.com/ashlarfs/ashlar/internal/chunkserver/oldstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/sys/sorted/sortedtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	dir   = "/disk"
	group = 3
	block = extent.BlockSize
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// stamped returns blocks that each begin with their layer and position.
func stamped(layer ashlar.LayerID, position uint64, size int) []byte {
	data := bytes.Repeat([]byte{'x'}, size)
	for at := 0; at < size; at += block {
		binary.LittleEndian.PutUint64(data[at:], uint64(layer)<<44+position+uint64(at))
	}
	return data
}

func writeOld(d *chunkstore.Disk, layer ashlar.LayerID, position uint64, size int) error {
	w := &chunkstore.Write{Off: uint32(position % ashlar.ChunkSizeMax), Len: uint32(size), Data: stamped(layer, position, size), ChunkSize: ashlar.ChunkSizeMax, Epoch: 1}
	w.Sums = checksum.Append(nil, uint64(w.Off), w.Data)
	return d.Write(chunkstore.Key{Group: group, Layer: layer, Index: extent.Chunk(position)}, w)
}

var inSync = chunkstore.GroupRecord{Config: ashlar.Group{ID: group, Epoch: 1, Members: []ashlar.Member{{Disk: 1, State: ashlar.InSync}}}, LastInSync: 1, Adopted: 1}

// oldDisk returns a disk that the old release has filled and closed.
func oldDisk(t *testing.T, fill func(*chunkstore.Disk) error) *vfs.Mem {
	t.Helper()
	mem := vfs.NewMem()
	mem.SetCapacity(256 << 20)
	c := chunkstoretest.Place{FS: mem, Dir: dir}.Config()
	c.Engine, c.Checkpoint = sortedtest.Engine{}, 16
	must(t, chunkstore.Format(mem, dir, c.Cluster))
	d := chunkstoretest.Open(t, c)
	must(t, errors.Join(d.SetGroup(inSync), fill(d), d.SyncGroup(group), d.Close()))
	return mem
}

// grid fills some chunks of some layers with two blocks each.
func grid(layers, chunks int) func(*chunkstore.Disk) error {
	return func(d *chunkstore.Disk) (err error) {
		for i := 0; i < layers*chunks && err == nil; i++ {
			err = writeOld(d, ashlar.LayerID(1+i/chunks), extent.Position(uint32(i%chunks), 0), 2*block)
		}
		return err
	}
}

// node is a disk that is being imported.
type node struct {
	*importer.Disk
	view replica.Disk
}

func openDisk(fsys vfs.FS, dir string, engine sorted.Engine, journal uint64) (*importer.Disk, error) {
	c := store.Config{FS: fsys, Dir: dir, Engine: engine, Sizes: store.Sizes{Journal: journal}, Manual: true}
	if err := store.Create(c); err != nil && !errors.Is(err, ashlar.Exist) {
		return nil, err
	}
	s, err := store.Open(c)
	if err != nil {
		return nil, err
	}
	old, err := oldstore.Open(oldstore.Config{FS: fsys, Dir: dir, Engine: engine})
	if err != nil {
		s.Abandon()
		return nil, err
	}
	return importer.Open(importer.Config{
		ID: 1, FS: fsys, Dir: dir, Old: old, Store: s, StripeName: wire.StripeID.String, Random: rand.Uint64, Logger: slog.New(slog.DiscardHandler),
	})
}

func open(t *testing.T, fsys vfs.FS) node {
	t.Helper()
	return openWithJournal(t, fsys, 0)
}

func openWithJournal(t *testing.T, fsys vfs.FS, journal uint64) node {
	t.Helper()
	d, err := openDisk(fsys, dir, sortedtest.Engine{}, journal)
	must(t, err)
	t.Cleanup(d.Store.Abandon)
	view, _, err := d.Group(group)
	must(t, err)
	return node{d, view}
}

// finish completes the import and the work of the store.
func finish(d *importer.Disk) (err error) {
	for worked := true; worked && err == nil; {
		worked, err = d.Step()
	}
	for range 3 { // one round drops the rows, and a later one frees their blocks
		for worked := true; worked && err == nil; {
			worked, err = d.Store.Step()
		}
		err = errors.Join(err, d.Store.Checkpoint())
	}
	return err
}

func (n node) check(layer ashlar.LayerID, position uint64, want []byte) error {
	got := make([]byte, extent.RoundUp(uint64(len(want))))
	_, damaged, err := n.view.Read(layer, position, got)
	if err != nil || len(damaged) > 0 || !bytes.Equal(got[:len(want)], want) {
		return errors.Join(err, fmt.Errorf("layer %d has other bytes at %x, and the damaged blocks %x", layer, position, damaged))
	}
	return nil
}

func (n node) checkGrid(layers, chunks int, deleted func(layer ashlar.LayerID, chunk int) bool) (err error) {
	for i := 0; i < layers*chunks && err == nil; i++ {
		layer, at := ashlar.LayerID(1+i/chunks), extent.Position(uint32(i%chunks), 0)
		if deleted != nil && deleted(layer, i%chunks) {
			err = n.check(layer, at, make([]byte, 2*block))
		} else {
			err = n.check(layer, at, stamped(layer, at, 2*block))
		}
	}
	return err
}

func (n node) change(changes ...protocol.Change) error {
	return n.view.Commit(replica.Edit{Mark: extent.Version{Epoch: 2, Op: 1}, Changes: changes, Claim: store.Ordered})
}

func deletion(layer ashlar.LayerID) protocol.Change {
	return protocol.Change{Kind: protocol.DeleteLayer, Span: extent.Span{Layer: layer}}
}

func truncation(layer ashlar.LayerID, chunk uint32) protocol.Change {
	return protocol.Change{Kind: protocol.PutZeros, Span: extent.Span{Layer: layer, Start: extent.Position(chunk, 0), End: extent.Endless}, Version: extent.Version{Epoch: 2, Op: 1}}
}

func chunkFiles(t *testing.T, fsys vfs.FS) int {
	t.Helper()
	names, _ := fsys.List(path.Dir(path.Join(dir, oldstore.Key{Group: group}.Name())))
	return len(names)
}

// counted counts the calls of some kinds for chunk files.
func counted(fsys vfs.FS, kinds errfs.Kind, calls *atomic.Int64) vfs.FS {
	return errfs.Wrap(fsys, func(op errfs.Op) error {
		if op.Kind&kinds != 0 && strings.Contains(op.Path, "/chunks") {
			calls.Add(1)
		}
		return nil
	})
}

func TestAStartTouchesNoChunkAndAReadOnlyItsOwn(t *testing.T) {
	var opened atomic.Int64
	n := open(t, counted(oldDisk(t, grid(10, 10)), errfs.Open|errfs.List, &opened))
	if opened.Load() != 0 {
		t.Errorf("the start has opened or listed %d files", opened.Load())
	}
	must(t, n.check(5, extent.Position(5, 0), stamped(5, extent.Position(5, 0), 2*block)))
	if opened.Load() != 2 {
		t.Errorf("the read has opened %d files, expected one for the import and the same for the store", opened.Load())
	}
}

func TestAnImportChangesNoChunkFileAndKeepsFewValues(t *testing.T) {
	var changes atomic.Int64
	mem := oldDisk(t, grid(60, 5))
	n := open(t, counted(mem, errfs.Mutation, &changes))
	if layers, err := n.view.Layers(); len(layers) != 60 || err != nil {
		t.Errorf("the group has %d layers before their import: %v", len(layers), err)
	}
	if _, err := n.view.Stripes(); !errors.Is(err, ashlar.Busy) {
		t.Errorf("the stripes of a group that is not imported: %v", err)
	}
	must(t, errors.Join(n.check(40, extent.Position(9, 0), make([]byte, block)), finish(n.Disk), n.checkGrid(60, 5, nil)))
	bytes, err := n.Store.GroupBytes(group)
	values, valuesErr := n.view.Values()
	_, stripesErr := n.view.Stripes()
	if changes.Load() != 0 || bytes != 600*block || len(values) != 4 || errors.Join(err, valuesErr, stripesErr) != nil {
		t.Errorf("%d changes of chunk files, %d bytes, the values %q, and the errors %v", changes.Load(), bytes, values, errors.Join(err, valuesErr, stripesErr))
	}
}

func TestADeletionReadsNoChunkAndFreesAllFiles(t *testing.T) {
	var opened atomic.Int64
	mem := oldDisk(t, grid(3, 70))
	n := open(t, counted(mem, errfs.Open, &opened))
	must(t, errors.Join(n.checkGrid(1, 2, nil), n.check(3, extent.Position(60, 0), stamped(3, extent.Position(60, 0), block))))
	opened.Store(0)
	if must(t, n.change(deletion(1), truncation(3, 40), truncation(3, 50))); opened.Load() != 0 {
		t.Errorf("the deletion has opened %d files", opened.Load())
	}
	must(t, errors.Join(finish(n.Disk), n.checkGrid(3, 70, func(layer ashlar.LayerID, chunk int) bool { return layer == 1 || layer == 3 && chunk >= 40 })))
	if left := chunkFiles(t, mem); left != 110 {
		t.Errorf("%d files are left, expected 110", left)
	}
}

func TestADeletedGroupIsNotImportedAgain(t *testing.T) {
	mem := oldDisk(t, grid(2, 2))
	n := open(t, mem)
	must(t, errors.Join(n.checkGrid(1, 1, nil), n.DeleteGroup(group), finish(n.Disk)))
	mem = mem.CrashClone(nil)
	n = open(t, mem)
	if layers, err := n.view.Layers(); len(layers)+len(n.Groups())+chunkFiles(t, mem) != 0 || err != nil {
		t.Errorf("the layers %v, the groups %v and %d files are left: %v", layers, n.Groups(), chunkFiles(t, mem), err)
	}
}

func TestAnImportThatLosesPowerAtAnyCallContinues(t *testing.T) {
	mem := oldDisk(t, grid(4, 10))
	var stops []*vfs.Mem
	var deleted []bool // whether the deletion was durable
	synced := false
	const journal = 128 << 10 // each stop copies it
	n := openWithJournal(t, errfs.Wrap(mem, func(op errfs.Op) error {
		if op.Kind&(errfs.Sync|errfs.SyncDir|errfs.Remove) != 0 {
			stops, deleted = append(stops, mem.CrashClone(nil), mem.KillClone()), append(deleted, synced, synced)
		}
		return nil
	}), journal)
	must(t, errors.Join(n.checkGrid(2, 3, nil), n.Store.Checkpoint(), n.change(deletion(2), truncation(3, 5)), n.view.Sync()))
	synced = true
	must(t, finish(n.Disk))
	for i, stop := range stops {
		n := openWithJournal(t, stop, journal)
		if !deleted[i] {
			must(t, n.change(deletion(2), truncation(3, 5)))
		}
		err := errors.Join(finish(n.Disk), n.checkGrid(4, 10, func(layer ashlar.LayerID, chunk int) bool { return layer == 2 || layer == 3 && chunk >= 5 }))
		if left := chunkFiles(t, stop); err != nil || left != 25 || n.view.Incomplete() != "" {
			t.Fatalf("stop %d: %d files are left, incomplete %q: %v", i, left, n.view.Incomplete(), err)
		}
		n.Store.Abandon()
	}
}

func TestAFullDiskIsImportedAndFreesSpace(t *testing.T) {
	mem := oldDisk(t, func(d *chunkstore.Disk) (err error) {
		for i := range uint64(48) {
			err = errors.Join(err, writeOld(d, ashlar.LayerID(1+i/24), i<<20, 1<<20))
		}
		return err
	})
	// The old release can have used all but an eighth of its reserve. Another program takes the rest here.
	filler, err := mem.Create("/filler")
	must(t, err)
	u, err := mem.Usage(dir)
	must(t, errors.Join(err, filler.Preallocate(int64(u.Free-5<<20))))
	n := open(t, mem)
	must(t, errors.Join(n.check(2, 30<<20, stamped(2, 30<<20, 1<<20)), n.change(deletion(1)), finish(n.Disk)))
	if n.Store.Full() {
		t.Errorf("the disk is still full: %+v", n.Store.Usage())
	}
}

func TestAChunkWithAnExtentForEachBlockIsImported(t *testing.T) {
	const blocks = ashlar.ChunkSizeMax / block
	n := open(t, oldDisk(t, func(d *chunkstore.Disk) error {
		err := errors.Join(writeOld(d, 1, block, block), d.Freeze(group, 1, 2, []ashlar.LayerID{2}))
		for i := uint32(0); i < blocks && err == nil; i += 2 {
			zeros := &chunkstore.Write{Off: (i + 1) * block, Len: block, Zero: true, ChunkSize: ashlar.ChunkSizeMax, Epoch: 1}
			err = errors.Join(writeOld(d, 2, uint64(i)*block, block), d.Write(chunkstore.Key{Group: group, Layer: 2}, zeros))
		}
		return err
	}))
	for _, at := range []uint64{0, ashlar.ChunkSizeMax - 2*block} {
		must(t, n.check(2, at, append(stamped(2, at, block), make([]byte, block)...)))
	}
	must(t, finish(n.Disk))
	if counts, err := n.Store.LayerSize(group, 2); counts.Extents != blocks || err != nil {
		t.Errorf("the layer has %+v: %v", counts, err)
	}
}

func TestAFileKeepsItsExactEndAndIsOverwrittenInPlace(t *testing.T) {
	mem := oldDisk(t, func(d *chunkstore.Disk) error { return writeOld(d, 1, 0, 2*block+100) })
	n := open(t, mem)
	must(t, errors.Join(n.check(1, 0, stamped(1, 0, 2*block+100)), finish(n.Disk)))
	write := protocol.Change{Kind: protocol.PutData, Span: extent.Span{Layer: 1, End: block}, Data: stamped(9, 0, block), Version: extent.Version{Epoch: 2, Op: 1}}
	must(t, errors.Join(n.change(write), finish(n.Disk), n.check(1, 0, append(stamped(9, 0, block), stamped(1, block, block+100)...))))
	list, _, err := n.view.Scan(extent.Whole(1), 10)
	if len(list) != 2 || !list[1].Continues(&list[0]) || list[1].End-uint64(list[1].Pad) != 2*block+100 || err != nil {
		t.Errorf("the layer has the extents %+v: %v", list, err)
	}
}

// I-15.
func TestACatalogThatFailsDuringTheImportMakesTheReplicaIncomplete(t *testing.T) {
	mem := oldDisk(t, grid(10, 10))
	n := open(t, mem)
	n.Store.Abandon()
	must(t, mem.Remove(dir+"/catalog.log"))
	if n = open(t, mem); n.view.Incomplete() == "" {
		t.Error("the replica is complete without its catalog")
	}
	must(t, errors.Join(n.MarkComplete(group), n.checkGrid(10, 10, nil), n.Store.Close()))
	if n = open(t, mem); n.view.Incomplete() != "" {
		t.Error("the same loss has made the replica incomplete twice")
	}
}

func TestRequestsBesideTheBackgroundPassReadTheRightBytes(t *testing.T) {
	n := open(t, oldDisk(t, grid(20, 10)))
	var wg sync.WaitGroup
	for _, f := range []func() error{
		func() error { return finish(n.Disk) },
		func() error { return n.checkGrid(10, 10, nil) },
		func() error { return n.checkGrid(10, 10, nil) },
		func() error {
			return errors.Join(n.change(deletion(20)), n.change(truncation(19, 2)), n.change(deletion(11)))
		},
	} {
		wg.Go(func() {
			if err := f(); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	must(t, errors.Join(finish(n.Disk), n.checkGrid(20, 10, func(layer ashlar.LayerID, chunk int) bool {
		return layer == 11 || layer == 20 || layer == 19 && chunk >= 2
	})))
	if left := chunkFiles(t, n.FS); left != 172 {
		t.Errorf("%d files are left, expected 172", left)
	}
}
