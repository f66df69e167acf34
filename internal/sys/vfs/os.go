package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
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

// openFile is os.OpenFile that waits for descriptors and memory. That one also asks of each
// file whether it can be polled, by four system calls: none here can.
func openFile(name string, flag int) (*os.File, error) {
	var fd int
	err := Patiently(func() error {
		return ignoringEINTR(func() (err error) {
			fd, err = unix.Open(name, flag|unix.O_CLOEXEC|unix.O_LARGEFILE, fileMode)
			return err
		})
	})
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(fd), name), nil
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

// Link implements Linker.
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

func (osFS) SyncDir(name string) error {
	d, err := openFile(name, os.O_RDONLY)
	if err != nil {
		return err
	}
	err = d.Sync()
	if cerr := d.Close(); err == nil {
		err = cerr
	}
	return err
}

// Lock takes a flock: it belongs to the open file, so that two holders in one
// process exclude each other too, and the kernel drops it with the process.
func (osFS) Lock(name string) (io.Closer, error) {
	f, err := openFile(name, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return nil, err
	}
	if err := ignoringEINTR(func() error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) }); err != nil {
		f.Close()
		return nil, &fs.PathError{Op: "lock", Path: name, Err: err}
	}
	return f, nil
}

func (osFS) Usage(name string) (Usage, error) {
	var st unix.Statfs_t
	if err := Patiently(func() error { return unix.Statfs(name, &st) }); err != nil {
		return Usage{}, &fs.PathError{Op: "statfs", Path: name, Err: err}
	}
	return Usage{Total: st.Blocks * uint64(st.Bsize), Free: st.Bavail * uint64(st.Bsize)}, nil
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

func (f osFile) ReadNow(p []byte, off int64) bool {
	if len(p) == 0 {
		return true
	}
	// It never waits, so that the scheduler need not be told.
	iov := unix.Iovec{Base: &p[0], Len: uint64(len(p))}
	n, _, err := unix.RawSyscall6(unix.SYS_PREADV2, f.f.Fd(), uintptr(unsafe.Pointer(&iov)), 1, uintptr(off), uintptr(uint64(off)>>32), unix.RWF_NOWAIT)
	runtime.KeepAlive(f.f)
	return err == 0 && int(n) == len(p)
}

func (f osFile) Descriptor() (int, bool) { return int(f.f.Fd()), true }

func (f osFile) Sync() error {
	return f.wrap("fdatasync", ignoringEINTR(func() error { return unix.Fdatasync(int(f.f.Fd())) }))
}

func (f osFile) Writeback(off, n int64) error {
	err := ignoringEINTR(func() error {
		return unix.SyncFileRange(int(f.f.Fd()), off, n, unix.SYNC_FILE_RANGE_WRITE)
	})
	if errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EOPNOTSUPP) {
		return nil // only a hint
	}
	return f.wrap("sync_file_range", err)
}

// Flush waits for the whole file, so that the kernel has nothing left to write of it: an
// error that it met later would be forgotten with the inode once nobody has that open
// (errseq_t in struct address_space).
func (f osFile) Flush() error {
	const all = unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WRITE | unix.SYNC_FILE_RANGE_WAIT_AFTER
	err := ignoringEINTR(func() error { return unix.SyncFileRange(int(f.f.Fd()), 0, 0, all) })
	if errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EOPNOTSUPP) {
		return f.Sync()
	}
	return f.wrap("sync_file_range", err)
}

func (f osFile) Preallocate(size int64) error {
	if err := f.fallocate(0, 0, size); err != nil {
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
	return f.fallocate(unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n)
}

func (f osFile) Size() (int64, error) {
	st, err := f.f.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

// DataEnd moves the file's own offset, which nobody uses.
func (f osFile) DataEnd(off int64) (int64, error) {
	end, err := unix.Seek(int(f.f.Fd()), off, unix.SEEK_HOLE)
	if errors.Is(err, unix.ENXIO) { // the file ends before
		return off, nil
	}
	return end, f.wrap("lseek", err)
}

// fallocate falls back to writing where a file system cannot: reserving is
// then left to the writes that follow, and a hole is written as zeros.
func (f osFile) fallocate(mode uint32, off, n int64) error {
	if n <= 0 {
		return nil
	}
	err := Patiently(func() error { return unix.Fallocate(int(f.f.Fd()), mode, off, n) })
	if !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.ENOSYS) {
		return f.wrap("fallocate", err)
	}
	size, err := f.Size()
	if err != nil {
		return err
	}
	if mode&unix.FALLOC_FL_PUNCH_HOLE == 0 {
		if size < off+n {
			return f.Truncate(off + n)
		}
		return nil
	}
	zeros := make([]byte, zeroRun)
	for end := min(off+n, size); off < end; off += zeroRun {
		if _, err := f.WriteAt(zeros[:min(zeroRun, end-off)], off); err != nil {
			return err
		}
	}
	return nil
}

func (f osFile) wrap(op string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: f.f.Name(), Err: err}
}

func ignoringEINTR(f func() error) error {
	for {
		if err := f(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
