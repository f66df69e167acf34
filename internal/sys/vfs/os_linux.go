//go:build !portable

package vfs

import (
	"errors"
	"io/fs"
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// openFile opens a file, and waits while descriptors or memory are short. It avoids
// os.OpenFile, which spends four system calls on checking whether the file can be polled.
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

func (osFS) Usage(name string) (Usage, error) {
	var st unix.Statfs_t
	if err := Patiently(func() error { return unix.Statfs(name, &st) }); err != nil {
		return Usage{}, &fs.PathError{Op: "statfs", Path: name, Err: err}
	}
	// As in the percentage of df(1), free blocks that are not available do not count, such as those reserved for root.
	unavailable := min(st.Bfree-min(st.Bavail, st.Bfree), st.Blocks)
	return Usage{Total: (st.Blocks - unavailable) * uint64(st.Bsize), Free: st.Bavail * uint64(st.Bsize), Inodes: st.Files, FreeInodes: min(st.Ffree, st.Files)}, nil
}

func lockExclusive(f *os.File) error { return flock(f, unix.LOCK_EX) }
func lockShared(f *os.File) error    { return flock(f, unix.LOCK_SH) }

func flock(f *os.File, how int) error {
	return ignoringEINTR(func() error { return unix.Flock(int(f.Fd()), how|unix.LOCK_NB) })
}

func (f osFile) ReadNow(p []byte, off int64) bool {
	if len(p) == 0 {
		return true
	}
	// The call never blocks, so it can bypass the scheduler.
	iov := unix.Iovec{Base: &p[0], Len: uint64(len(p))}
	n, _, err := unix.RawSyscall6(unix.SYS_PREADV2, f.f.Fd(), uintptr(unsafe.Pointer(&iov)), 1, uintptr(off), uintptr(uint64(off)>>32), unix.RWF_NOWAIT)
	runtime.KeepAlive(f.f)
	return err == 0 && int(n) == len(p)
}

func (f osFile) Sync() error {
	return f.wrap("fdatasync", ignoringEINTR(func() error { return unix.Fdatasync(int(f.f.Fd())) }))
}

func (f osFile) Writeback(off, n int64) error {
	err := ignoringEINTR(func() error {
		return unix.SyncFileRange(int(f.f.Fd()), off, n, unix.SYNC_FILE_RANGE_WRITE)
	})
	if unsupported(err) {
		return nil // only a hint
	}
	return f.wrap("sync_file_range", err)
}

// Flush waits for the writeback of the whole file. The kernel would forget a later writeback
// error when it evicts the inode of the closed file (errseq_t in struct address_space).
func (f osFile) Flush() error {
	const all = unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WRITE | unix.SYNC_FILE_RANGE_WAIT_AFTER
	err := ignoringEINTR(func() error { return unix.SyncFileRange(int(f.f.Fd()), 0, 0, all) })
	if unsupported(err) {
		return f.Sync()
	}
	return f.wrap("sync_file_range", err)
}

// HoleEnd moves the file offset, like DataEnd.
func (f osFile) HoleEnd(off int64) (int64, error) {
	end, err := unix.Seek(int(f.f.Fd()), off, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) { // no data follows
		return f.Size()
	}
	return end, f.wrap("lseek", err)
}

// DataEnd moves the file offset, which no other method uses.
func (f osFile) DataEnd(off int64) (int64, error) {
	end, err := unix.Seek(int(f.f.Fd()), off, unix.SEEK_HOLE)
	if errors.Is(err, unix.ENXIO) { // off is beyond the end
		return off, nil
	}
	return end, f.wrap("lseek", err)
}

// reserve allocates the first size bytes, if the file system can.
func (f osFile) reserve(size int64) error {
	err := f.fallocate(0, 0, size)
	if unsupported(err) {
		return f.extend(size)
	}
	return err
}

// punch deallocates a range, if the file system can. The range then reads as zeros.
func (f osFile) punch(off, n int64) error {
	err := f.fallocate(unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n)
	if unsupported(err) {
		return f.writeZeros(off, n)
	}
	return err
}

func (f osFile) fallocate(mode uint32, off, n int64) error {
	return f.wrap("fallocate", Patiently(func() error { return unix.Fallocate(int(f.f.Fd()), mode, off, n) }))
}

func (f osFile) wrap(op string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: f.f.Name(), Err: err}
}

func unsupported(err error) bool {
	return errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EOPNOTSUPP)
}

func ignoringEINTR(f func() error) error {
	for {
		if err := f(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// Evict removes the synced pages of a file from the page cache, so that the next read comes from the disk.
// It does nothing for a file without a descriptor.
func Evict(f File) {
	if fd, ok := Descriptor(f); ok {
		_ = unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED) // only advice
		runtime.KeepAlive(f)
	}
}

// Prefetch starts to read a range of a file into the page cache.
func Prefetch(f File, off, n int64) {
	if fd, ok := Descriptor(f); ok {
		_ = unix.Fadvise(fd, off, n, unix.FADV_WILLNEED) // only advice
		runtime.KeepAlive(f)
	}
}
