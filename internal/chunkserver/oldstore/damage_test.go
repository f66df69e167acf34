package oldstore_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/chunkserver/oldstore"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	regionSize = 64 << 10
	lowerFile  = dir + "/chunks/00000003/00/0000000000000001.00000000"
	upperFile  = dir + "/chunks/00000003/00/0000000000000002.00000000"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// stoppedDisk returns a disk whose layer 1 has one chunk, with a block in the regions 0, 1 and 4. With renamed,
// a merge has moved its file to layer 2.
func stoppedDisk(t *testing.T, chunkSize uint32, renamed bool) *workload {
	t.Helper()
	w := &workload{mem: vfs.NewMem(), checkpoint: 1}
	must(t, errors.Join(chunkstore.Format(w.mem, dir, chunkstoretest.Cluster), w.open(), w.newEpoch()))
	for _, region := range []uint32{0, 1, 4} {
		data := bytes.Repeat([]byte{byte(region + 1)}, blockSize)
		write := &chunkstore.Write{Off: region * regionSize, Len: blockSize, Data: data, Sums: checksum.Append(nil, 0, data), ChunkSize: chunkSize, Epoch: 1}
		must(t, w.disk.Write(chunkstore.Key{Group: group, Layer: 1}, write))
	}
	if renamed {
		w.tops = append(w.tops, 2)
		must(t, errors.Join(w.disk.Freeze(group, 1, 2, w.tops), w.disk.Take(group, 1, 2, 0, wire.HiddenNone, 2, &wire.Origin{})))
	}
	must(t, w.disk.Close())
	return w
}

// readable returns the blocks of a chunk that match their fingerprints, and the number of those that fail.
func readable(t *testing.T, w *workload, layer uint64) string {
	t.Helper()
	v, err := readNew(config(w.mem), nil)
	must(t, err)
	var good []int
	failed := 0
	for k, c := range v.chunks {
		for number, text := range c.blocks {
			if uint64(k.Layer) != layer || text == torn {
				t.Fatalf("block %d of chunk %v is %s", number, k, text)
			} else if text == lost {
				failed++
			} else {
				good = append(good, number)
			}
		}
	}
	slices.Sort(good)
	return fmt.Sprint(good, failed)
}

// I-16.
func TestADamagedHeaderSparesTheData(t *testing.T) {
	for size, dataStart := range map[uint32]int64{1 << 20: 64 << 10, 32 << 20: 128 << 10, 64 << 20: 192 << 10} {
		for layer, name := range map[uint64]string{1: lowerFile, 2: upperFile} {
			w := stoppedDisk(t, size, layer == 2)
			must(t, errors.Join(w.mem.Overwrite(name, make([]byte, 512), 0), w.mem.Overwrite(name, []byte("rot"), dataStart)))
			if got := readable(t, w, layer); got != "[16 64] 1" {
				t.Errorf("layer %d with %d bytes has %s, expected all but the damaged block", layer, size, got)
			}
		}
	}
}

// I-11.
func TestLostRecordsDoNotReadAsHolesWithoutACatalog(t *testing.T) {
	for name, test := range map[string]struct {
		damage func(*vfs.Mem) error
		want   string
	}{
		"no damage":       {func(*vfs.Mem) error { return nil }, "[0 16 64] 0"},
		"a zeroed sector": {func(m *vfs.Mem) error { return m.Overwrite(lowerFile, make([]byte, 512), 1536) }, "[] 48"},
		"a file that a release before 0.6.0 has found missing": {func(m *vfs.Mem) error { return m.Rename(lowerFile, lowerFile+".gone") }, "[] 16384"},
	} {
		w := stoppedDisk(t, 1<<20, false)
		must(t, errors.Join(test.damage(w.mem), w.mem.Remove(dir+"/catalog.log")))
		if got := readable(t, w, 1); got != test.want {
			t.Errorf("after %s the chunk has %s, expected %s", name, got, test.want)
		}
	}
}

// I-11.
func TestTheMirrorOfTheTablesShowsAMissingFile(t *testing.T) {
	w := stoppedDisk(t, 1<<20, false)
	must(t, errors.Join(w.mem.RemoveAll(dir+"/catalog"), w.mem.Remove(lowerFile)))
	if got := readable(t, w, 1); got != "[] 48" {
		t.Errorf("the chunk has %s, expected three lost regions", got)
	}
}

// I-16.
func TestAReadErrorThatPassesIsNoDamage(t *testing.T) {
	w := stoppedDisk(t, 1<<20, false)
	want, err := readNew(config(w.mem), nil)
	must(t, err)
	const reads = errfs.Open | errfs.Read | errfs.Stat | errfs.List
	for n := int64(1); n < 60; n++ {
		for name, inject := range map[string]errfs.Injector{"once": errfs.ErrnoAt(reads, dir, n, syscall.EIO), "for ever": errfs.ErrnoFrom(reads, dir, n, syscall.ENOENT)} {
			d, err := oldstore.Open(config(errfs.Wrap(w.mem, inject)))
			got := newView()
			if err == nil {
				got.horizons, got.records, got.unclean[group] = d.Horizons, want.records, d.Groups[group].Unclean || d.MayLackChunks(group)
				err = got.addNewChunks(d, w.mem, group, nil)
				d.Close()
			}
			if err == nil {
				err = got.equals(want)
			} else if name == "for ever" {
				continue
			}
			if err != nil {
				t.Errorf("if call %d fails %s: %v", n, name, err)
			}
		}
	}
}

func TestOpeningAStoppedDiskTouchesNoChunk(t *testing.T) {
	d, err := oldstore.Open(config(errfs.Wrap(stoppedDisk(t, 1<<20, false).mem, errfs.ErrnoFrom(errfs.Any, dir+"/chunks", 1, syscall.EIO))))
	must(t, err)
	defer d.Close()
	if keys, err := d.Chunks(oldstore.Key{Group: group}, math.MaxInt); len(keys) != 1 || err != nil || d.Groups[group].Unclean || d.MayLackChunks(group) {
		t.Errorf("the group %+v has the chunks %v: %v", d.Groups[group], keys, err)
	}
}
