package chunkstore

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

// I-8, I-17
func TestAFullDiskKeepsMoreMarksThanItsJournalHolds(t *testing.T) {
	for i, script := range []string{
		"power torn exact kill stop torn exact delete power exact",
		"expire power torn exact",                     // the new chunks get their own marks while the disk is open
		"kill exact free stop fill unmark power torn", // the spare files are used, and not yet replaced
		"unmirror power power torn exact delete",
		"uncatalog power torn exact",
		"unspare free tick fill unmark power torn",
		"interrupt",
	} {
		if testing.Short() && i >= 3 {
			break
		}
		t.Run(script, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { runWithManyMarks(t, script) }) })
	}
}

// runWithManyMarks creates more chunks than the smallest journal can name, fills the disk, and runs a script.
func runWithManyMarks(t *testing.T, script string) {
	const chunks, layer = journalPrealloc/markSpace + 100, 4 * markGrain
	x, free := newCataloged(t), new(atomic.Bool)
	open := func(m *vfs.Mem) { x.fs, x.d = m, openIn(t, fullFS(m, free), "/disk") }
	wantTorn := func() {
		for i := range uint32(chunks) {
			if len(x.d.MayBeTorn(Key{1, layer, i})) == 0 {
				t.Fatalf("chunk %d has lost its mark", i)
			}
		}
	}
	must(t, x.d.Close())
	free.Store(true)
	open(x.fs)
	data := []byte{1}
	for i := range uint32(chunks) {
		must(t, x.d.Write(Key{1, layer, i}, &Write{Len: 1, Data: data, Sums: checksum.Append(nil, 0, data), ChunkSize: catalogedSize, Epoch: 2}))
	}
	must(t, errors.Join(x.d.SyncLayer(1, layer), x.d.catalog.sync()))
	free.Store(false)
	for step := range strings.FieldsSeq(script) {
		switch synctest.Wait(); step {
		case "power":
			must(t, x.d.Abandon())
			open(x.fs.CrashClone(nil))
		case "kill":
			must(t, x.d.Abandon())
			open(x.fs)
		case "stop":
			must(t, x.d.Close())
			open(x.fs)
		case "interrupt": // the power fails again before and after each spare file is renamed
			must(t, x.d.Abandon())
			var crashed []*vfs.Mem
			m, rng, renamed := x.fs.CrashClone(nil), rand.New(rand.NewPCG(1, 2)), false
			x.d = openIn(t, errfs.Wrap(fullFS(m, free), func(op errfs.Op) error {
				if op.Kind == errfs.Rename || renamed {
					crashed, renamed = append(crashed, m.CrashClone(rng)), op.Kind == errfs.Rename
				}
				return nil
			}), "/disk")
			if len(crashed) != 4 {
				t.Fatalf("%d power losses", len(crashed))
			}
			for _, m := range crashed {
				must(t, x.d.Abandon())
				open(m)
				wantTorn()
			}
		case "unmirror":
			must(t, removeMirror(x.fs, "/disk/marks.mirror"))
		case "uncatalog":
			must(t, errors.Join(x.fs.Remove("/disk/catalog.log"), x.fs.SyncDir("/disk")))
		case "unspare": // as on a disk of an older release
			must(t, errors.Join(x.fs.Remove("/disk/marks.spare"), x.fs.Remove("/disk/marks.mirror.spare")))
		case "unmark":
			must(t, overwrite(x.fs, "/disk/marks", make([]byte, journalStart)))
		case "expire":
			for i := range uint32(chunks) {
				x.d.unsynced.add(Key{1, layer, i}, allExtents)
			}
			must(t, x.d.marks.expire())
		case "tick":
			x.d.maintain(true)
		case "free", "fill":
			free.Store(step == "free")
		case "delete":
			must(t, errors.Join(x.d.DeleteLayer(1, layer), x.d.SetVerified(1)))
		case "torn":
			wantTorn()
		case "exact":
			if x.d.IsSuspect(x.key) || x.damagedRegions() != 0 {
				t.Fatal("an old chunk is suspect or unreadable")
			}
		default:
			t.Fatalf("unknown step %q", step)
		}
	}
}

// Without its mirror, a journal cannot be rewritten in place. I-17
func TestAMirrorIsOverwrittenIfOnlyItsJournalCanBeReplaced(t *testing.T) {
	x := newCataloged(t)
	must(t, x.d.Close())
	x.d = openIn(t, errfs.Wrap(x.fs, func(op errfs.Op) error {
		if strings.Contains(op.Path, MirrorSuffix) && allocates(x.fs, op) {
			return syscall.ENOSPC
		}
		return nil
	}), "/disk")
	x.write(0, block, 3)
	if !bytes.Equal(x.file("/disk/marks"), x.file("/disk/marks.mirror")) {
		t.Error("the mirror differs from its journal")
	}
}

// I-17
func TestAFullDiskCompactsItsMarksBeforeAnAppendOverflows(t *testing.T) {
	x := newCataloged(t)
	must(t, x.d.Close())
	x.d = openIn(t, fullFS(x.fs, new(atomic.Bool)), "/disk")
	for l := range ashlar.LayerID(journalPrealloc / markBytes) {
		must(t, x.d.marks.suspectRecords(Key{1, 10 + l, 0}))
		x.d.dropSuspects(Key{1, 10 + l, 0})
	}
	if x.d.marks.j.lacksMirror() {
		t.Error("the journal has lost its mirror")
	}
}

// I-8, I-17
func TestASpareFileThatCannotGrowReturnsItsSpaceOrFailsTheDisk(t *testing.T) {
	for _, fault := range []error{syscall.ENOSPC, syscall.EIO} {
		x := newCataloged(t)
		must(t, x.d.Close())
		x.d = openIn(t, errfs.Wrap(x.fs, func(op errfs.Op) error {
			if strings.HasSuffix(op.Path, spareSuffix) && op.Kind == errfs.Sync {
				return fault
			}
			return nil
		}), "/disk")
		for i := range uint32(journalPrealloc / markSpace) {
			x.d.marks.suspect(Key{1, 10, i}, suspicion{})
		}
		x.d.marks.restoreSpares()
		if err := x.d.Failed(); (err == nil) != isNoSpace(fault) {
			t.Errorf("%v: the disk's error is %v", fault, err)
		}
		x.d.marks.spareMu.Lock()
		if n := x.size("/disk/marks.spare"); n != 0 {
			t.Errorf("%v: the spare file keeps %d bytes", fault, n)
		}
		x.d.marks.spareMu.Unlock()
	}
}

// I-17
func TestAFileOfUnknownSizeKeepsItsSpace(t *testing.T) {
	const name, size = "/marks", 2 * journalPrealloc
	for how, change := range map[string]func(vfs.FS) error{
		"grow": func(fsys vfs.FS) error { return appendZeros(fsys, name, 2*size, size) },
		"swap": func(fsys vfs.FS) error { return overwriteOrSwap(fsys, name, []byte{1}) },
		"mirror": func(fsys vfs.FS) error {
			_, err := (&mirror{path: name}).replace(fsys, make([]byte, size), size)
			return err
		},
	} {
		x := &cataloged{t: t, fs: vfs.NewMem()}
		must(t, errors.Join(vfs.ReplaceFile(x.fs, name, make([]byte, size)), vfs.ReplaceFile(x.fs, name+spareSuffix, make([]byte, block))))
		err := change(errfs.Wrap(fullFS(x.fs, new(atomic.Bool)), errfs.ErrnoAt(errfs.Stat, name, 1, syscall.EIO)))
		if !errors.Is(err, syscall.EIO) || x.size(name) != size {
			t.Errorf("%s: %d bytes remain, with the error %v", how, x.size(name), err)
		}
	}
}

// I-17
func TestSpareFilesGrowInTheReserveForRepairs(t *testing.T) {
	const reserve = 64 << 20
	for free, want := range map[uint64]bool{reserve: true, reserve / repairShare: false} {
		x := newCataloged(t)
		must(t, x.d.Close())
		u, err := x.fs.Usage("/disk")
		must(t, err)
		x.fs.SetCapacity(u.Total - u.Free + free)
		x.d, err = Open(Config{FS: x.fs, Dir: "/disk", Cluster: testCluster, BootID: "b", Reserve: reserve, Engine: pebbleenv.NewEngine(1 << 20)})
		must(t, err)
		for i := range uint32(journalPrealloc / markSpace) {
			x.d.marks.suspect(Key{1, 10, i}, suspicion{})
		}
		x.d.marks.restoreSpares()
		if size := x.size("/disk/marks.spare", "/disk/marks.mirror.spare"); (size > 0) != want {
			t.Errorf("with %d free bytes, the spare files have %d bytes", free, size)
		}
	}
}
