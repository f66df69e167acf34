package oldstore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync/atomic"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// readsMax is the number of times that a read must fail before that counts as damage.
const readsMax = 6

// rereadFS tells damage from a failure of the whole disk. Damaged blocks are reported as lost, so a
// temporary error must not count as damage (I-16).
type rereadFS struct {
	vfs.FS
	dir string
	// failure is set when the disk's identity could not be read either. No later result is valid then.
	failure atomic.Pointer[error]
}

// repeat returns the last result of a read.
func (r *rereadFS) repeat(read func() error) (err error) {
	for range readsMax {
		if err = read(); err == nil || errors.Is(err, io.EOF) {
			break
		}
		if !r.reads(identityName) && !r.reads(identityName+mirrorSuffix) {
			r.failure.CompareAndSwap(nil, new(fmt.Errorf("the disk %s has failed or is not mounted: %w", r.dir, err)))
		}
		if errors.Is(err, fs.ErrNotExist) || r.failure.Load() != nil {
			break
		}
	}
	return err
}

func (r *rereadFS) reads(name string) bool {
	_, err := Config{FS: r.FS, Dir: r.dir}.read(name)
	return err == nil
}

// check returns the failure of the disk, or else an error.
func (r *rereadFS) check(err error) error { return cmp.Or(*cmp.Or(r.failure.Load(), new(error)), err) }

func (r *rereadFS) Open(name string) (f vfs.File, err error) {
	if err := r.repeat(func() error { f, err = r.FS.Open(name); return err }); err != nil {
		return nil, err
	}
	return rereadFile{f, r}, nil
}

func (r *rereadFS) Stat(name string) (info fs.FileInfo, err error) {
	err = r.repeat(func() error { info, err = r.FS.Stat(name); return err })
	return info, err
}

func (r *rereadFS) List(name string) (names []string, err error) {
	err = r.repeat(func() error { names, err = r.FS.List(name); return err })
	return names, err
}

type rereadFile struct {
	vfs.File
	fs *rereadFS
}

func (f rereadFile) ReadAt(p []byte, offset int64) (n int, err error) {
	err = f.fs.repeat(func() error { n, err = f.File.ReadAt(p, offset); return err })
	return n, err
}
