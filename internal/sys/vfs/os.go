package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"
)

// OS is the machine's file systems. What can not be done for want of descriptors or memory
// waits for them (Patiently): whoever asked could take it only for the disk's fault.
var OS FS = osFS{}

// zeroRun is how many zero bytes Preallocate writes at a time.
const zeroRun = 1 << 20

// dirMode and fileMode are the modes of what OS creates: a server's data is
// nobody else's business.
const (
	dirMode  = 0o700
	fileMode = 0o600
)

type osFS struct{}

func (osFS) open(name string, flag int) (File, error) {
	f, err := openFile(name, flag)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (o osFS) Create(name string) (File, error) {
	return o.open(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC)
}

func (o osFS) Open(name string) (File, error) { return o.open(name, os.O_RDWR) }

func (o osFS) OpenOrCreate(name string) (File, bool, error) {
	for {
		f, err := o.open(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
		if err == nil {
			return f, true, nil
		}
		if !errors.Is(err, fs.ErrExist) {
			return nil, false, err
		}
		f, err = o.Open(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue // removed in between
		}
		return f, false, err
	}
}

func (osFS) Remove(name string) error {
	return Patiently(func() error { return os.Remove(name) })
}

// RemoveAll opens every directory that it empties.
func (osFS) RemoveAll(name string) error {
	return Patiently(func() error { return os.RemoveAll(name) })
}

func (osFS) Rename(oldname, newname string) error {
	return Patiently(func() error { return os.Rename(oldname, newname) })
}

func (osFS) Link(oldname, newname string) error {
	return Patiently(func() error { return os.Link(oldname, newname) })
}

func (osFS) MkdirAll(name string) error {
	return Patiently(func() error {
		if os.Mkdir(name, dirMode) == nil { // mostly only the last is missing
			return nil
		}
		return os.MkdirAll(name, dirMode)
	})
}

func (osFS) SetModTime(name string, t time.Time) error { return os.Chtimes(name, time.Time{}, t) }

func (osFS) Stat(name string) (st fs.FileInfo, err error) {
	err = Patiently(func() error { st, err = os.Stat(name); return err })
	return st, err
}

func (osFS) List(name string) ([]string, error) {
	d, err := openFile(name, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	names, err := d.Readdirnames(-1)
	if cerr := d.Close(); err == nil {
		err = cerr
	}
	slices.Sort(names)
	return names, err
}

// Lock takes a flock: it belongs to the open file, so that two holders in one
// process exclude each other too, and the kernel drops it with the process.
func (osFS) Lock(name string) (io.Closer, error) {
	f, err := openFile(name, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return nil, err
	}
	if err := lockExclusive(f); err != nil {
		f.Close()
		return nil, &fs.PathError{Op: "lock", Path: name, Err: err}
	}
	return f, nil
}

type osFile struct{ f *os.File }

func (f osFile) Close() error { return f.f.Close() }

func (f osFile) ReadAt(p []byte, off int64) (n int, err error) {
	err = Patiently(func() error { n, err = f.f.ReadAt(p, off); return err })
	return n, err
}

func (f osFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = Patiently(func() error { n, err = f.f.WriteAt(p, off); return err })
	return n, err
}

func (f osFile) Truncate(size int64) error {
	return Patiently(func() error { return f.f.Truncate(size) })
}

func (f osFile) Descriptor() (int, bool) { return int(f.f.Fd()), true }

func (f osFile) Preallocate(size int64) error {
	if size <= 0 {
		return nil
	}
	if err := f.reserve(size); err != nil {
		return err
	}
	// An allocated extent that was never written still changes metadata at
	// its first overwrite, so the zeros are written out.
	zeros := make([]byte, min(size, zeroRun))
	for off := int64(0); off < size; off += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros[:min(int64(len(zeros)), size-off)], off); err != nil {
			return err
		}
	}
	return nil
}

func (f osFile) PunchHole(off, n int64) error {
	if n <= 0 {
		return nil
	}
	return f.punch(off, n)
}

// writeZeros overwrites a range with zeros, up to the end of the file. It replaces a hole
// on file systems that have none.
func (f osFile) writeZeros(off, n int64) error {
	size, err := f.Size()
	if err != nil {
		return err
	}
	zeros := make([]byte, zeroRun)
	for end := min(off+n, size); off < end; off += zeroRun {
		if _, err := f.WriteAt(zeros[:min(zeroRun, end-off)], off); err != nil {
			return err
		}
	}
	return nil
}

// extend grows the file to at least size bytes, without reserving space.
func (f osFile) extend(size int64) error {
	old, err := f.Size()
	if err != nil || old >= size {
		return err
	}
	return f.Truncate(size)
}

func (f osFile) Size() (int64, error) {
	st, err := f.f.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}
