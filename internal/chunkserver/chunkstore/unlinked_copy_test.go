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
