package pebbleenv

import (
	"sync"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
)

// trackedFS knows its open files. The engine leaves some open after an error, and the disk could then
// not be unmounted.
type trackedFS struct {
	pebblevfs.FS
	open sync.Map // of *trackedFile
}

type trackedFile struct {
	pebblevfs.File
	fs *trackedFS
}

func (t *trackedFS) track(f pebblevfs.File, err error) (pebblevfs.File, error) {
	if err != nil {
		return nil, err
	}
	tracked := &trackedFile{f, t}
	t.open.Store(tracked, nil)
	return tracked, nil
}

func (t *trackedFS) Create(name string, c pebblevfs.DiskWriteCategory) (pebblevfs.File, error) {
	return t.track(t.FS.Create(name, c))
}

func (t *trackedFS) Open(name string, opts ...pebblevfs.OpenOption) (pebblevfs.File, error) {
	return t.track(t.FS.Open(name, opts...))
}

func (t *trackedFS) OpenDir(name string) (pebblevfs.File, error) { return t.track(t.FS.OpenDir(name)) }

// Unwrap is for the engine's own inspection of its file systems.
func (t *trackedFS) Unwrap() pebblevfs.FS { return t.FS }

// closeAll closes the files that are still open.
func (t *trackedFS) closeAll() {
	for f := range t.open.Range {
		_ = f.(*trackedFile).Close()
	}
}

func (f *trackedFile) Close() error {
	if _, open := f.fs.open.LoadAndDelete(f); !open {
		return nil
	}
	return f.File.Close()
}
