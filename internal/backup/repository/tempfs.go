package repository

import (
	"errors"
	"io/fs"
	"os"
	"sync"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// tempFile is an unlinked file in the temporary directory, so it disappears even if the process is killed.
type tempFile struct {
	*os.File
	linked bool // Windows cannot remove an open file
}

func newTempFile() (*tempFile, error) {
	f, err := os.CreateTemp("", "ashlar-restore-")
	if err != nil {
		return nil, err
	}
	return &tempFile{f, os.Remove(f.Name()) != nil}, nil
}

// discard frees the file, unless f is nil.
func (f *tempFile) discard() {
	if f == nil {
		return
	}
	_ = f.Close() // its contents are no longer needed
	if f.linked {
		_ = os.Remove(f.Name())
	}
}

// tempFS is the file system of an index. It keeps the names in memory, as empty files, and the contents
// in a tempFile each. It redirects only the operations that the storage engine uses, and never syncs.
type tempFS struct {
	vfs.FS

	mu       sync.Mutex
	contents map[string]*tempFile
}

func newTempFS() (*tempFS, error) {
	probe, err := newTempFile() // the engine would not report why it cannot create its first file
	probe.discard()
	return &tempFS{FS: vfs.NewMem(), contents: map[string]*tempFile{}}, err
}

func (t *tempFS) Create(name string) (vfs.File, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f, err := t.FS.Create(name)
	if err != nil {
		return nil, err
	}
	t.contents[name].discard()
	if t.contents[name], err = newTempFile(); err != nil {
		return nil, errors.Join(err, f.Close(), t.FS.Remove(name))
	}
	return tempHandle{f, t.contents[name]}, nil
}

func (t *tempFS) Open(name string) (vfs.File, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f, err := t.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return tempHandle{f, t.contents[name]}, nil
}

func (t *tempFS) Stat(name string) (fs.FileInfo, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if f := t.contents[name]; f != nil {
		return f.Stat()
	}
	return t.FS.Stat(name)
}

func (t *tempFS) Rename(oldname, newname string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.FS.Rename(oldname, newname); err != nil {
		return err
	}
	f := t.contents[oldname]
	delete(t.contents, oldname)
	t.contents[newname].discard()
	t.contents[newname] = f
	return nil
}

// Remove implements vfs.FS. The engine removes only files that it no longer reads.
func (t *tempFS) Remove(name string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.contents[name].discard()
	delete(t.contents, name)
	return t.FS.Remove(name)
}

// discard frees all files.
func (t *tempFS) discard() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range t.contents {
		f.discard()
	}
	clear(t.contents)
}

// tempHandle is an open file of a tempFS.
type tempHandle struct {
	vfs.File
	contents *tempFile
}

func (h tempHandle) ReadAt(p []byte, off int64) (int, error)  { return h.contents.ReadAt(p, off) }
func (h tempHandle) WriteAt(p []byte, off int64) (int, error) { return h.contents.WriteAt(p, off) }
