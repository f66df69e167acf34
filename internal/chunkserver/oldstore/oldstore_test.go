package oldstore_test

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/chunkserver/oldstore"
	"github.com/ashlarfs/ashlar/internal/sys/sorted/sortedtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

var (
	firstSeed = flag.Uint64("from", 0, "the first seed")
	seeds     = flag.Uint64("seeds", 60, "the number of seeds")
)

func config(fsys vfs.FS) oldstore.Config {
	return oldstore.Config{FS: zeroHolesFS{fsys}, Dir: dir, Cluster: chunkstoretest.Cluster, BootID: "boot-1", Engine: sortedtest.Engine{}}
}

// zeroHolesFS lets holes have only zeros, as lseek(2) promises. After a power loss, vfs.Mem calls a torn
// first write of a page a hole, and still returns its sectors. The two stores could then see different files.
type zeroHolesFS struct{ vfs.FS }

type zeroHolesFile struct{ vfs.File }

func (z zeroHolesFS) Open(name string) (vfs.File, error) {
	f, err := z.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return zeroHolesFile{f}, nil
}

func (f zeroHolesFile) HoleEnd(offset int64) (int64, error) {
	end, err := f.File.HoleEnd(offset)
	if err != nil || end <= offset {
		return end, err
	}
	b := make([]byte, end-offset)
	if _, err := f.ReadAt(b, offset); err != nil {
		return 0, err
	}
	if zeros := len(b) - len(bytes.TrimLeft(b, "\x00")); zeros < len(b) {
		end = max(offset, (offset+int64(zeros))/blockSize*blockSize)
	}
	return end, nil
}

// eachWorkload calls f with a stopped disk for each seed.
func eachWorkload(t *testing.T, f func(*workload) error) {
	t.Helper()
	for seed, failures := *firstSeed, 0; seed < *firstSeed+*seeds && failures < 5; seed++ {
		w, err := runWorkload(seed)
		if err == nil {
			err = f(w)
		}
		if err != nil {
			failures++
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

// read reads copies of the disk with both packages.
func (w *workload) read() (got, old *view, err error) {
	got, err = readNew(config(w.mem.KillClone()), &w.stripes)
	old, oldErr := readOld(w.config(w.mem.KillClone()))
	return got, old, errors.Join(err, oldErr)
}

func TestADiskReadsAsWithTheOldStoreAfterAnyStop(t *testing.T) {
	eachWorkload(t, func(w *workload) error {
		got, old, err := w.read()
		if err != nil {
			return err
		}
		return got.equals(old)
	})
}

// I-11, I-15, I-16.
func TestDamageIsFoundAndSpoilsNoMoreThanWithTheOldStore(t *testing.T) {
	eachWorkload(t, func(w *workload) error {
		intact, err := readNew(config(w.mem.KillClone()), &w.stripes)
		if err != nil {
			return err
		}
		damage := w.damage()
		if w.rng.IntN(2) == 0 {
			damage += ", " + w.damage()
		}
		got, old, err := w.read()
		if got == nil && old == nil { // both copies of a file are gone
			return nil
		}
		if err == nil {
			err = eachBlock(func(k oldstore.Key, number int) error {
				got, old, right := got.block(k, number), old.block(k, number), intact.block(k, number)
				if got == right || got == old || got == lost && (old != right || old == torn) {
					return nil
				}
				return fmt.Errorf("it was %q, and is %q, but %q with the old store", right, got, old)
			}, intact, got)
		}
		if err != nil {
			return fmt.Errorf("after %s: %w", damage, err)
		}
		return nil
	})
}

func files(mem *vfs.Mem, dir string) (all []string) {
	names, _ := mem.List(dir)
	for _, name := range names {
		if info, _ := mem.Stat(path.Join(dir, name)); info.IsDir() {
			all = append(all, files(mem, path.Join(dir, name))...)
		} else if info.Size() > 0 {
			all = append(all, path.Join(dir, name))
		}
	}
	return all
}

// damage damages a sector at the start of a file, or the whole file.
func (w *workload) damage() string {
	names, chunks := files(w.mem, dir), w.rng.IntN(3) > 0
	if some := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return strings.Contains(name, "/chunks/") != chunks }); len(some) > 0 {
		names = some
	}
	name, sector := names[w.rng.IntN(len(names))], make([]byte, 512<<(3*w.rng.IntN(2)))
	offset := int64([]int{0, 0, 2, 7, 8}[w.rng.IntN(5)]*512) / int64(len(sector)) * int64(len(sector))
	kind := []string{"zeroing", "rotting", "reverting", "a read error at", "removing"}[w.rng.IntN(5)]
	// A sector beyond the end of the file stays as it is.
	switch kind {
	case "removing":
		_ = w.mem.Remove(name)
	case "a read error at":
		_ = w.mem.MakeUnreadable(name, offset)
	case "rotting":
		_ = w.mem.Overwrite(name, []byte("rot"), offset+w.rng.Int64N(509))
	case "reverting":
		if f, err := w.earlier.Open(name); err == nil {
			_, _ = f.ReadAt(sector, offset)
		}
		fallthrough
	default:
		_ = w.mem.Overwrite(name, sector, offset)
	}
	return fmt.Sprintf("%s %d bytes at %d of %s", kind, len(sector), offset, name)
}
