package pebbleenv

import (
	"io"
	"io/fs"
	"os"
	"sync/atomic"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
)

// fusedFS hides write errors from the engine, which ends the process after some of them and retries
// others forever. The first error blows the fuse. From then on every change is discarded and reported
// as done, so the files stay as a killed process leaves them. The owner must then close the engine.
type fusedFS struct {
	pebblevfs.FS
	cause atomic.Pointer[error]
}

// blown returns the error that blew the fuse, or nil.
func (f *fusedFS) blown() error {
	if p := f.cause.Load(); p != nil {
		return *p
	}
	return nil
}

// change runs an operation unless the fuse is blown. It always returns nil.
func (f *fusedFS) change(op func() error) error {
	if f.blown() == nil {
		if err := op(); err != nil {
			f.cause.CompareAndSwap(nil, &err)
		}
	}
	return nil
}

// writable opens a file for writing. It returns a file that discards all data if that fails.
func (f *fusedFS) writable(open func() (pebblevfs.File, error)) (pebblevfs.File, error) {
	out := &fusedFile{File: noFile{}, fs: f}
	return out, f.change(func() error {
		file, err := open()
		if err == nil {
			out.File = file
		}
		return err
	})
}

func (f *fusedFS) Create(name string, c pebblevfs.DiskWriteCategory) (pebblevfs.File, error) {
	return f.writable(func() (pebblevfs.File, error) { return f.FS.Create(name, c) })
}

func (f *fusedFS) ReuseForWrite(oldname, newname string, c pebblevfs.DiskWriteCategory) (pebblevfs.File, error) {
	return f.writable(func() (pebblevfs.File, error) { return f.FS.ReuseForWrite(oldname, newname, c) })
}

func (f *fusedFS) OpenDir(name string) (pebblevfs.File, error) {
	return f.writable(func() (pebblevfs.File, error) { return f.FS.OpenDir(name) })
}

func (f *fusedFS) Remove(name string) error {
	return f.change(func() error {
		if err := f.FS.Remove(name); !os.IsNotExist(err) {
			return err
		}
		return nil
	})
}

func (f *fusedFS) Rename(oldname, newname string) error {
	return f.change(func() error { return f.FS.Rename(oldname, newname) })
}

func (f *fusedFS) MkdirAll(name string, perm os.FileMode) error {
	return f.change(func() error { return f.FS.MkdirAll(name, perm) })
}

// Lock takes no lock, because that may create a file. The owner of a store excludes other users.
func (f *fusedFS) Lock(string) (io.Closer, error) { return noFile{}, nil }

// Unwrap is for the engine's own inspection of its file systems.
func (f *fusedFS) Unwrap() pebblevfs.FS { return f.FS }

// fusedFile is a file or directory of a fusedFS that is open for writing.
type fusedFile struct {
	pebblevfs.File
	fs *fusedFS
}

func (f *fusedFile) Write(p []byte) (int, error) {
	return len(p), f.fs.change(func() error { _, err := f.File.Write(p); return err })
}

func (f *fusedFile) Sync() error                    { return f.fs.change(f.File.Sync) }
func (f *fusedFile) SyncData() error                { return f.fs.change(f.File.SyncData) }
func (f *fusedFile) SyncTo(int64) (bool, error)     { return false, nil }
func (f *fusedFile) Preallocate(int64, int64) error { return nil }
func (f *fusedFile) Fd() uintptr                    { return pebblevfs.InvalidFd }

func (f *fusedFile) Close() error {
	err := f.File.Close()
	return f.fs.change(func() error { return err })
}

// noFile stands for a file that could not be opened.
type noFile struct{}

func (noFile) Read([]byte) (int, error)           { return 0, fs.ErrClosed }
func (noFile) ReadAt([]byte, int64) (int, error)  { return 0, fs.ErrClosed }
func (noFile) Write([]byte) (int, error)          { return 0, fs.ErrClosed }
func (noFile) WriteAt([]byte, int64) (int, error) { return 0, fs.ErrClosed }
func (noFile) Stat() (pebblevfs.FileInfo, error)  { return nil, fs.ErrClosed }
func (noFile) Sync() error                        { return fs.ErrClosed }
func (noFile) SyncData() error                    { return fs.ErrClosed }
func (noFile) SyncTo(int64) (bool, error)         { return false, fs.ErrClosed }
func (noFile) Preallocate(int64, int64) error     { return fs.ErrClosed }
func (noFile) Prefetch(int64, int64) error        { return nil }
func (noFile) Fd() uintptr                        { return pebblevfs.InvalidFd }
func (noFile) Close() error                       { return nil }
