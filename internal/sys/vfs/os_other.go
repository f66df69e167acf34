//go:build !linux || portable

package vfs

import (
	"errors"
	"io/fs"
	"os"
	"runtime"
)

// Servers run only on Linux. On other systems OS reads and writes files through package os,
// and the operations that only a server needs fail with errors.ErrUnsupported.

// openFile opens a file, and waits while descriptors or memory are short.
func openFile(name string, flag int) (f *os.File, err error) {
	err = Patiently(func() error { f, err = os.OpenFile(name, flag, fileMode); return err })
	return f, err
}

func (osFS) SyncDir(name string) error {
	d, err := openFile(name, os.O_RDONLY)
	if err != nil {
		return err
	}
	if runtime.GOOS != "windows" { // Windows cannot sync a directory
		err = d.Sync()
	}
	return errors.Join(err, d.Close())
}

func (osFS) Life(string) (string, error) { return "", nil }

func (osFS) SyncAll(name string) error { return unsupported("syncfs", name) }

func (osFS) Usage(name string) (Usage, error) { return Usage{}, unsupported("statfs", name) }

func (osFS) Region(name string, _ int) (Region, error) { return nil, unsupported("map", name) }

func lockExclusive(*os.File) error { return errors.ErrUnsupported }
func lockShared(*os.File) error    { return errors.ErrUnsupported }

func unsupported(op, name string) error {
	return &fs.PathError{Op: op, Path: name, Err: errors.ErrUnsupported}
}

func (osFile) ReadNow(p []byte, _ int64) bool { return len(p) == 0 }
func (osFile) Writeback(_, _ int64) error     { return nil }
func (f osFile) Sync() error                  { return f.f.Sync() }
func (f osFile) Flush() error                 { return f.f.Sync() }
func (f osFile) reserve(size int64) error     { return f.extend(size) }
func (f osFile) punch(off, n int64) error     { return f.writeZeros(off, n) }

func (f osFile) HoleEnd(off int64) (int64, error) { return off, nil }

func (f osFile) DataEnd(off int64) (int64, error) {
	size, err := f.Size()
	return max(off, size), err
}

// Evict does nothing on this system.
func Evict(File) {}

// Prefetch does nothing on this system.
func Prefetch(File, int64, int64) {}
