package chunkstore

import (
	"path"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

type seekCounter struct {
	vfs.File
	seeks int
}

func (f *seekCounter) DataEnd(off int64) (int64, error) {
	f.seeks++
	return f.File.DataEnd(off)
}

func TestASparseCopySkipsEachHoleInOneStep(t *testing.T) {
	create := func() vfs.File {
		f, err := vfs.OS.Create(path.Join(t.TempDir(), "file"))
		must(t, err)
		t.Cleanup(func() { f.Close() })
		return f
	}
	src, dst, got := &seekCounter{File: create()}, create(), []byte{0}
	_, err := src.WriteAt([]byte{1}, 1<<20)
	must(t, err)
	must(t, src.Truncate(2<<20))
	must(t, copySparse(dst, src))
	if _, err := dst.ReadAt(got, 1<<20); err != nil || got[0] != 1 || src.seeks > 3 {
		t.Errorf("copied %v in %d steps: %v", got, src.seeks, err)
	}
}

func TestABlockCountsAsRepairedWhileManyFilesAreMissing(t *testing.T) {
	var r rot
	for i := range uint32(rotMax) {
		r.fileLost(Key{Layer: 1, Index: i})
	}
	c := &chunk{key: Key{Layer: 2}}
	if found, repaired := r.found(c, []Region{{Len: block}}), r.sound(c.key, 0, 1); found != 1 || repaired != 1 {
		t.Errorf("%d blocks were found, and %d repaired", found, repaired)
	}
}
