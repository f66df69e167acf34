package chunkstore

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// cataloged is a disk with one chunk whose records fill more than a page.
type cataloged struct {
	t    *testing.T
	fs   *vfs.Mem
	d    *Disk
	key  Key
	want []byte
	old  []byte // the chunk's file before its last write
}

const catalogedSize = 4 << 20

func newCataloged(t *testing.T) *cataloged {
	x := &cataloged{t: t, fs: vfs.NewMem(), key: Key{1, 5, 0}, want: make([]byte, 2<<20)}
	must(t, Format(x.fs, "/disk", testCluster))
	x.open()
	t.Cleanup(func() { _ = x.d.Close() }) // it may be closed already
	must(t, x.d.SetGroup(GroupRecord{Config: ashlar.Group{ID: 1, Epoch: 1}}))
	x.write(0, 1<<20+4096, 1)
	x.old = x.file(x.name())
	x.write(1<<20+4096, 1<<20-4096, 2) // it begins in a region that has a record
	return x
}

func (x *cataloged) open()        { x.d = openIn(x.t, x.fs, "/disk") }
func (x *cataloged) name() string { return x.d.chunkPath(x.key) }

// checkpoint moves the catalog to its tables.
func (x *cataloged) checkpoint() { checkpointNow(x.t, x.d) }

// checkpointNow moves a catalog to its tables, however small it is.
func checkpointNow(t *testing.T, d *Disk) {
	t.Helper()
	v := d.catalog
	v.checkpointMu.Lock()
	defer v.checkpointMu.Unlock()
	v.removeDropped()
	c, tables := v.collect()
	must(t, v.persist(c))
	if !v.save(c, tables) {
		t.Fatal("the checkpoint has failed")
	}
	must(t, v.rewrite())
}

// finishRebuild does what is left of a rebuild.
func finishRebuild(t *testing.T, d *Disk) {
	t.Helper()
	for at, busy := (Key{}), true; busy; {
		var err error
		busy, err = d.catalog.rebuildStep(&at)
		must(t, err)
	}
}

func (x *cataloged) write(off, n uint32, epoch ashlar.Epoch) {
	x.t.Helper()
	data := bytes.Repeat([]byte{byte(epoch)}, int(n))
	copy(x.want[off:], data)
	must(x.t, x.d.Write(x.key, &Write{Off: off, Len: n, Data: data, Sums: checksum.Append(nil, 0, data), ChunkSize: catalogedSize, Epoch: epoch}))
	must(x.t, x.d.SyncLayer(1, 5))
}

func (x *cataloged) file(name string) []byte {
	x.t.Helper()
	f, err := x.fs.Open(name)
	must(x.t, err)
	defer f.Close()
	size, err := f.Size()
	must(x.t, err)
	b, err := readPages(f, make([]byte, size))
	must(x.t, err)
	return b
}

func (x *cataloged) patch(name string, off int64, b []byte) {
	x.t.Helper()
	f, err := x.fs.Open(name)
	must(x.t, err)
	_, err = f.WriteAt(b, off)
	must(x.t, errors.Join(err, f.Sync(), f.Close()))
}

// damagedRegions reads every region. Each must be right or an error.
func (x *cataloged) damagedRegions() (n int) {
	x.t.Helper()
	for off := 0; off < len(x.want); off += ashlar.RegionSize {
		got := make([]byte, ashlar.RegionSize)
		_, _, err := x.d.Read(x.key, uint32(off), ashlar.RegionSize, got)
		if errors.Is(err, ashlar.Corrupt) {
			n++
		} else if err != nil || !bytes.Equal(got, x.want[off:][:len(got)]) {
			x.t.Fatalf("wrong bytes in the region at %d: %v", off, err)
		}
	}
	return n
}

// silentLosses leave no wrong checksum behind.
var silentLosses = map[string]func(x *cataloged){
	"zeroed sector in the first page": func(x *cataloged) { x.patch(x.name(), 3*512, make([]byte, 512)) },
	"zeroed sector in a later page":   func(x *cataloged) { x.patch(x.name(), 8*512, make([]byte, 512)) },
	"stale sector":                    func(x *cataloged) { x.patch(x.name(), 6*512, x.old[6*512:][:512]) },
	"stale page":                      func(x *cataloged) { x.patch(x.name(), 0, x.old[:pageSize]) },
	"stale file":                      func(x *cataloged) { must(x.t, vfs.ReplaceFile(x.fs, x.name(), x.old)) },
	"truncated file":                  func(x *cataloged) { must(x.t, vfs.ReplaceFile(x.fs, x.name(), x.file(x.name())[:pageSize])) },
	"emptied file":                    func(x *cataloged) { must(x.t, vfs.ReplaceFile(x.fs, x.name(), nil)) },
	"vanished file":                   func(x *cataloged) { must(x.t, x.fs.Remove(x.name())) },
	"vanished directory":              func(x *cataloged) { must(x.t, x.fs.RemoveAll("/disk/chunks")) },
}

// I-11.
func TestALossWithoutAWrongChecksumIsDamage(t *testing.T) {
	for name, lose := range silentLosses {
		for _, how := range []string{"stopped", "stopped with tables", "killed", "running"} {
			t.Run(name+", "+how, func(t *testing.T) {
				x := newCataloged(t)
				switch how {
				case "stopped with tables":
					x.checkpoint()
					fallthrough
				case "stopped":
					must(t, x.d.Close())
					x.fs = x.fs.CrashClone(nil)
				case "killed":
					must(t, x.d.Abandon())
				}
				if lose(x); how != "running" {
					x.open()
				}
				restored := how == "running" && x.d.isGone(x.name()) // by the scrub, from its descriptor
				if _, bad, err := x.d.Verify(x.key); restored != (len(bad) == 0 && !HeaderDamaged(err)) {
					t.Errorf("a scrub finds %v: %v", bad, err)
				}
				if n := x.damagedRegions(); restored != (n == 0) || restored && x.d.Healed() != 1 {
					t.Errorf("%d reads fail, and %d blocks count as repaired", n, x.d.Healed())
				}
				if n := x.d.Damaged(); n != 1 && name != "truncated file" {
					t.Errorf("one fault counts as %d damaged blocks", n)
				}
				if e := x.d.ContentEpoch(x.key); e != 2 {
					t.Errorf("its content is of epoch %d", e)
				}
			})
		}
	}
}

// The other replicas can only repair the blocks if their epoch still counts as current.
func TestARestoredHeaderDoesNotRaiseTheContentEpochAfterAnUpgrade(t *testing.T) {
	for _, loss := range []string{"emptied file", "vanished file"} {
		x := newCataloged(t)
		must(t, x.d.SetGroup(GroupRecord{Config: ashlar.Group{ID: 1, Epoch: 3}}))
		must(t, x.d.Close())
		x.openedByOlderRelease()
		x.open()
		x.d.Has(x.key) // lists its directory
		must(t, x.d.Close())
		silentLosses[loss](x)
		x.open()
		must(t, x.d.RestoreHeader(x.key, catalogedSize, wire.Origin{}, 9))
		if n, e := x.damagedRegions(), x.d.ContentEpoch(x.key); n == 0 || e != 3 {
			t.Errorf("%s: %d regions are damaged, and the content is of epoch %d", loss, n, e)
		}
	}
}

// The chunk stays open while a misdirected write gives it the valid header of another.
func TestAScrubFindsTheHeaderOfAnotherChunk(t *testing.T) {
	x := newCataloged(t)
	key := x.key
	x.key.Index++
	x.write(0, block, 2)
	sector := x.file(x.name())[:512]
	x.key = key
	x.patch(x.name(), 0, sector)
	if _, _, err := x.d.Verify(key); !HeaderDamaged(err) {
		t.Errorf("a scrub finds nothing: %v", err)
	}
}

// Later writes raise a stale page above its bound. Its other records must not become valid by that.
func TestWritesDoNotHideAStaleRecord(t *testing.T) {
	x := newCataloged(t)
	must(t, x.d.Close())
	silentLosses["stale sector"](x)
	x.open()
	for range 50 {
		x.write(0, ashlar.RegionSize, 3)
	}
	must(t, x.d.Close())
	x.open()
	if n := x.damagedRegions(); n != firstPage-1 {
		t.Errorf("%d regions are damaged, want all of the page but the one that was written", n)
	}
}

func TestARepairedChunkIsWholeAndKeepsItsEpoch(t *testing.T) {
	for name, lose := range silentLosses {
		t.Run(name, func(t *testing.T) {
			x := newCataloged(t)
			must(t, x.d.Close())
			lose(x)
			x.open()
			in := &wire.Copy{ChunkSize: catalogedSize, States: bytes.Repeat([]byte{Data}, len(x.want)/block), Data: x.want, Sums: checksum.Append(nil, 0, x.want)}
			blocks, err := Unpack(in)
			must(t, err)
			must(t, x.d.RestoreHeader(x.key, catalogedSize, wire.Origin{}, 9))
			for list := range slices.Chunk(blocks.List, ashlar.IOMax/block) {
				was, err := x.d.Inspect(x.key, blocks.Off, uint32(len(list))*block)
				must(t, err)
				blocks.List = list
				must(t, x.d.Repair(x.key, was.List, blocks, 9))
				blocks.Off += ashlar.IOMax
			}
			must(t, x.d.Close())
			x.open()
			if _, bad, err := x.d.Verify(x.key); err != nil || len(bad) > 0 || x.damagedRegions() > 0 || x.d.ContentEpoch(x.key) != 2 {
				t.Errorf("damaged %v, content of epoch %d: %v", bad, x.d.ContentEpoch(x.key), err)
			}
		})
	}
}

// openedByOlderRelease does to a closed disk what a release without an inventory does.
func (x *cataloged) openedByOlderRelease() {
	x.d.id.catalog = 0
	must(x.t, x.d.id.write(x.fs, "/disk"))
	b := x.file(x.name())
	for i := range len(x.want) / ashlar.RegionSize {
		var r region
		r.decode(b[recordOff(i):], recordSalt(x.key), i)
		r.version = 0
		r.encode(b[recordOff(i):], recordSalt(x.key), i)
	}
	x.patch(x.name(), 0, b[:2*pageSize])
}

func TestACatalogIsNotBelievedAfterAnOlderRelease(t *testing.T) {
	x := newCataloged(t)
	must(t, x.d.SetGroup(GroupRecord{Config: ashlar.Group{ID: 1, Epoch: 3}}))
	must(t, x.d.Close())
	x.openedByOlderRelease()
	if x.open(); x.d.ContentEpoch(x.key) != 3 {
		t.Errorf("the content epoch is %d, want the group's last epoch, 3", x.d.ContentEpoch(x.key))
	}
	if x.damagedRegions() > 0 || !x.d.InventoryRebuilt(1) || x.d.Unverified(1) {
		t.Errorf("rebuilt %v, unverified %v, %d damaged", x.d.InventoryRebuilt(1), x.d.Unverified(1), x.d.Damaged())
	}
}

func TestDamageFromBeforeAnUpgradeIsFound(t *testing.T) {
	for name, lose := range map[string]func(x *cataloged){
		"zeroed sector": silentLosses["zeroed sector in a later page"],
		"marker of a missing file": func(x *cataloged) {
			must(x.t, x.fs.Rename(x.name(), x.name()+goneSuffix))
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := newCataloged(t)
			must(t, x.d.Close())
			x.openedByOlderRelease()
			lose(x)
			for range 2 {
				x.open()
				if x.damagedRegions() == 0 {
					t.Error("no read fails")
				}
				finishRebuild(t, x.d)
				must(t, x.d.Close())
			}
			if _, err := x.fs.Stat(x.name() + goneSuffix); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the marker is left: %v", err)
			}
		})
	}
}

func TestARebuildFindsAZeroedRecordOfAChunkWithUnsyncedWrites(t *testing.T) {
	t.Parallel()
	x := newCataloged(t)
	x.checkpoint()
	x.patch(x.name(), 3*512, make([]byte, 512))
	x.d.handles.closeAll()
	x.d.unsynced.add(x.key, allExtents) // as a killed process leaves it
	e, err := x.d.catalog.lock(x.key)
	must(t, err)
	x.d.catalog.setBounds(e, nil, nil)
	x.d.catalog.count(x.key.dir(), sums{unread: 1})
	e.partial, e.unread, e.pins = true, true, e.pins+1
	x.d.catalog.unlock(e)
	if n := x.damagedRegions(); n != 512/recordSize {
		t.Errorf("%d regions are damaged, want %d", n, 512/recordSize)
	}
}

func TestADamagedCatalogCostsNoData(t *testing.T) {
	const name = "/disk/catalog.log"
	whole := newCataloged(t)
	must(t, whole.d.Close())
	b := whole.file(name)
	for off := 0; off < len(b); off += 24 {
		for how, content := range map[string][]byte{
			"truncated": b[:off],
			"flipped":   append(append(bytes.Clone(b[:off]), b[off]^1), b[off+1:]...),
		} {
			t.Run(fmt.Sprintf("%s at %d", how, off), func(t *testing.T) {
				x := *whole
				x.t, x.fs = t, whole.fs.CrashClone(nil)
				must(t, vfs.ReplaceFile(x.fs, name, content))
				x.open()
				if x.damagedRegions() > 0 {
					t.Error("the chunk counts as damaged")
				}
				must(t, x.d.Close())
			})
		}
	}
}

// The disk's directory is restored from a copy while the machine, and so its shared memory, stays up.
func TestADiskRestoredUnderARunningMachineIsUnverified(t *testing.T) {
	x := newCataloged(t)
	log := x.file("/disk/catalog.log")
	x.write(0, block, 2)
	must(t, x.d.Abandon())
	must(t, vfs.ReplaceFile(x.fs, "/disk/catalog.log", log))
	if x.open(); !x.d.Unverified(1) {
		t.Error("it is taken for a disk whose process was killed")
	}
}

// A file that is restored after its removal must not bring the removed data back.
func TestARemovedChunkDoesNotReturnWithItsFile(t *testing.T) {
	for _, how := range []string{"stopped", "stopped after a checkpoint", "killed", "running"} {
		t.Run(how, func(t *testing.T) {
			x := newCataloged(t)
			must(t, x.d.Delete(x.key))
			switch how {
			case "stopped after a checkpoint":
				x.checkpoint()
				fallthrough
			case "stopped":
				must(t, x.d.Close())
			case "killed":
				must(t, x.d.Abandon())
			}
			if must(t, vfs.ReplaceFile(x.fs, x.name(), x.old)); how != "running" {
				x.open()
			}
			_, err := x.d.Audit()
			must(t, err)
			if how == "killed" || how == "stopped after a checkpoint" { // nothing proves the removal
				must(t, x.d.Close())
				if x.open(); !x.d.Has(x.key) || !x.d.IsSuspect(x.key) {
					t.Error("the file is not kept for a comparison with other replicas")
				}
				return
			}
			clear(x.want)
			x.write(block, block, 3)
			if x.damagedRegions() > 0 {
				t.Error("the chunk counts as damaged")
			}
		})
	}
}

func TestChunksCanBeDeletedWithoutSpaceForTheCatalog(t *testing.T) {
	x := newCataloged(t)
	must(t, x.d.Close())
	var full atomic.Bool
	x.d = openIn(t, errfs.Wrap(x.fs, func(op errfs.Op) error {
		if full.Load() && op.Kind == errfs.Write && strings.Contains(op.Path, catalogLogName) {
			return syscall.ENOSPC
		}
		return nil
	}), "/disk")
	full.Store(true)
	must(t, x.d.DeleteLayer(1, 5))
	x.fs = x.fs.CrashClone(nil)
	must(t, x.d.Abandon())
	if x.open(); x.d.Has(x.key) {
		t.Error("the deleted chunk is expected after a power loss")
	}
}

// Changes that are logged while the log is rewritten are in the new log.
func TestTheLogIsRewrittenWhileChunksChange(t *testing.T) {
	x := newCataloged(t)
	must(t, x.d.Close())
	var meanwhile func()
	x.d = openIn(t, errfs.Wrap(x.fs, func(op errfs.Op) error {
		if f := meanwhile; f != nil && op.Kind == errfs.Sync && strings.HasSuffix(op.Path, catalogLogName+".tmp") {
			meanwhile = nil
			f()
		}
		return nil
	}), "/disk")
	deleted := x.key
	meanwhile = func() {
		must(t, x.d.Delete(deleted))
		x.key.Index++
		x.write(0, block, 3)
	}
	must(t, x.d.catalog.rewrite())
	x.fs = x.fs.CrashClone(nil)
	must(t, x.d.Abandon())
	must(t, x.fs.Remove(x.name()))
	if x.open(); x.d.Has(deleted) || !x.d.Has(x.key) {
		t.Errorf("it has the deleted chunk: %v, the new one: %v", x.d.Has(deleted), x.d.Has(x.key))
	}
}

func FuzzCatalogLog(f *testing.F) {
	m := vfs.NewMem()
	if err := Format(m, "/disk", testCluster); err != nil {
		f.Fatal(err)
	}
	d, err := Open(Config{FS: m, Dir: "/disk", Cluster: testCluster})
	if err != nil {
		f.Fatal(err)
	}
	data := []byte("data")
	err = d.Write(Key{1, 5, 0}, &Write{Len: 4, Data: data, Sums: checksum.Append(nil, 0, data), ChunkSize: 1 << 20, Epoch: 1})
	file, oerr := m.Open("/disk/catalog.log")
	if err := errors.Join(err, oerr, d.Close()); err != nil {
		f.Fatal(err)
	}
	seed, _ := readPart(file, 0, 1<<16)
	f.Add(seed, (&entry{key: Key{1, 2, 3}, row: row{epoch: 4, synced: []tally{{1, 1, 1}}, digests: []uint64{5}, truncation: &wire.Truncation{Len: 6}, blockMap: "\x07"}}).record())
	f.Fuzz(func(t *testing.T, log, record []byte) {
		if r, err := ReadCatalogLogFile(log, catalogMagic, "log"); err == nil && len(r.Chunks) > r.Records {
			t.Errorf("%d chunks from %d records", len(r.Chunks), r.Records)
		}
		r := &replayed{entries: map[Key]*entry{}, groups: map[ashlar.PGID]groupState{}}
		if r.apply(record) != nil && len(r.entries) > 0 {
			t.Error("a malformed record added a chunk")
		}
	})
}

// The older file has as many writes as the new one, or more. I-15
func TestAFileFromBeforeATruncationDoesNotPassForItsSuccessor(t *testing.T) {
	x := newCataloged(t)
	old := x.file(x.name())
	must(t, errors.Join(x.d.Cut(1, 5, 0, nil, 2, NoTimeLimit), x.d.SetGeneration(1, 5, 2)))
	x.write(0, 2<<20, 3)
	must(t, x.d.Close())
	if x.open(); x.damagedRegions() != 0 {
		t.Fatal("the new file counts as damaged")
	}
	must(t, errors.Join(x.d.Close(), vfs.ReplaceFile(x.fs, x.name(), old)))
	if x.open(); x.damagedRegions() != len(x.want)/ashlar.RegionSize {
		t.Error("the older file is readable")
	}
}

// A write runs out of space after a part of its data. That part is not taken for data whose record
// was zeroed, when the catalog is built again.
func TestAWriteWithoutSpaceLeavesNoDataUnderABlankRecord(t *testing.T) {
	x := newCataloged(t)
	must(t, x.d.Close())
	writes := 0
	x.d = openIn(t, errfs.Wrap(x.fs, func(op errfs.Op) error {
		if op.Kind == errfs.Write && op.Path == x.name() {
			if writes++; writes == 2 {
				return syscall.ENOSPC
			}
		}
		return nil
	}), "/disk")
	data := bytes.Repeat([]byte{7}, 2*block)
	in := &wire.Copy{ChunkSize: catalogedSize, Off: 2 << 20, States: []byte{Data, Absent, Data}, Data: data, Sums: checksum.Append(nil, 0, data)}
	if err := x.d.Import(x.key, in, 2); !errors.Is(err, ashlar.NoSpace) {
		t.Fatalf("import: %v", err)
	}
	must(t, x.d.Close())
	x.openedByOlderRelease()
	if x.open(); x.damagedRegions() > 0 {
		t.Error("good data counts as damaged")
	}
}

// A full disk also rebuilds its catalog. The bytes would then look like data under an outdated record. I-17
func TestAWriteWithoutSpaceLeavesNoDataInAHole(t *testing.T) {
	x := newCataloged(t)
	x.writeUnsynced(40)
	must(t, x.d.Close())
	const off = 40*ashlar.RegionSize + block
	x.d = openIn(t, errfs.Wrap(x.fs, func(op errfs.Op) error {
		if op.Kind == errfs.Write && op.Path == x.name() && op.Off > dataOff(catalogedSize)+off {
			return syscall.ENOSPC
		}
		return nil
	}), "/disk")
	data := bytes.Repeat([]byte{7}, 2*block)
	in := &wire.Copy{ChunkSize: catalogedSize, Off: off, States: []byte{Data, Absent, Data}, Data: data, Sums: checksum.Append(nil, 0, data)}
	if err := x.d.Import(x.key, in, 2); !errors.Is(err, ashlar.NoSpace) {
		t.Fatalf("import: %v", err)
	}
	must(t, errors.Join(x.d.Close(), x.fs.Remove("/disk/catalog.log")))
	x.open()
	if _, zero, err := x.d.Read(x.key, off, block, make([]byte, block)); err != nil || !zero {
		t.Errorf("got hole %v and error %v, want a hole", zero, err)
	}
}

// I-16
func TestAWriteWithoutSpaceKeepsTheLeftoversOfOtherBlocks(t *testing.T) {
	x := newCataloged(t)
	must(t, x.d.Close())
	data, at := bytes.Repeat([]byte{7}, block), dataOff(catalogedSize)+2<<20+block
	x.patch(x.name(), at, data)
	x.d = openIn(t, errfs.Wrap(x.fs, func(op errfs.Op) error {
		if op.Kind == errfs.Write && op.Path == x.name() {
			return syscall.ENOSPC
		}
		return nil
	}), "/disk")
	in := &wire.Copy{ChunkSize: catalogedSize, Off: 2 << 20, States: []byte{Data}, Data: data, Sums: checksum.Append(nil, 0, data)}
	if err := x.d.Import(x.key, in, 2); !errors.Is(err, ashlar.NoSpace) {
		t.Fatalf("import: %v", err)
	}
	if !bytes.Equal(x.file(x.name())[at:][:block], data) {
		t.Error("the failed write has removed the bytes of the next block")
	}
}

// A truncation covers its range although a merge has taken the lower chunk, which may be restored.
func TestATruncationDuringAMergeCoversTheLowerLayer(t *testing.T) {
	x := newCataloged(t)
	must(t, x.d.Freeze(1, 5, 2, []ashlar.LayerID{6}))
	must(t, x.d.Take(1, 5, 6, 0, wire.HiddenNone, 3, nil))
	upper := Key{1, 6, 0}
	must(t, x.d.Truncate(upper, block, 3))
	x.write(block, block, 4)
	if _, zero, err := x.d.Read(upper, block, block, make([]byte, block)); err != nil || !zero {
		t.Errorf("wrong data: truncated data shows again: %v", err)
	}
}

func TestAStaleHeaderHidesNoChange(t *testing.T) {
	for _, tc := range []struct {
		stale   int
		rebuilt bool
	}{{512, false}, {pageSize, false}, {512, true}} {
		x := newCataloged(t)
		must(t, x.d.Close())
		if x.patch(x.name(), 0, x.old[:tc.stale]); tc.rebuilt {
			must(t, x.fs.Remove("/disk/"+catalogLogName))
		}
		x.open()
		info, _, err := x.d.Info(x.key)
		if listed, _ := x.d.ChangedEpoch(x.key); err != nil || info.ChangedEpoch != 2 || listed != 2 {
			t.Errorf("%+v: changed in epoch %d and listed under %d, want 2: %v", tc, info.ChangedEpoch, listed, err)
		}
	}
}
