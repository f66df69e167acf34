package device

import (
	"context"
	"log/slog"
	"sync"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// requestMax is the largest request to the file, in bytes.
const requestMax = 1 << 20

// file is what a loop device has behind it: the store, as long as there is power.
type file struct {
	fs.Inode
	store    *store
	gate     *gate
	size     int64
	release  sync.Once
	released chan struct{} // closed when the loop device lets go of it
}

var (
	_ fs.NodeGetattrer = (*file)(nil)
	_ fs.NodeSetattrer = (*file)(nil)
	_ fs.NodeOpener    = (*file)(nil)
	_ fs.NodeReader    = (*file)(nil)
	_ fs.NodeWriter    = (*file)(nil)
	_ fs.NodeFsyncer   = (*file)(nil)
	_ fs.NodeAllocater = (*file)(nil)
	_ fs.NodeReleaser  = (*file)(nil)
)

// end makes a result of an error; the log names it, since a store should not have any.
func end(err error) syscall.Errno {
	if err != nil {
		slog.Error("a store fails", "err", err)
	}
	return fs.ToErrno(err)
}

func (f *file) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Size, out.Blksize = syscall.S_IFREG|0o600, uint64(f.size), sector
	return 0
}

// Setattr implements fs.NodeSetattrer: times are of no interest.
func (f *file) Setattr(ctx context.Context, h fs.FileHandle, _ *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	return f.Getattr(ctx, h, out)
}

// Open implements fs.NodeOpener. Nothing is cached between the loop device and the
// store, and requests do not wait for each other.
func (f *file) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return opened{}, fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES, 0
}

// opened is a handle: go-fuse tells of the end of those only that are not nil.
type opened struct{}

func (f *file) Release(context.Context, fs.FileHandle) syscall.Errno {
	f.release.Do(func() { close(f.released) })
	return 0
}

func (f *file) Read(_ context.Context, _ fs.FileHandle, p []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	if e := f.gate.pass(reading); e != 0 {
		return nil, e
	}
	n, err := f.store.read(p, off)
	return fuse.ReadResultData(p[:n]), end(err)
}

func (f *file) Write(_ context.Context, _ fs.FileHandle, p []byte, off int64) (uint32, syscall.Errno) {
	if e := f.gate.pass(writing); e != 0 {
		return 0, e
	}
	return uint32(len(p)), end(f.store.write(p, off))
}

// Allocate implements fs.NodeAllocater: loop devices discard ranges with it, and write
// zeros.
func (f *file) Allocate(_ context.Context, _ fs.FileHandle, off, size uint64, mode uint32) syscall.Errno {
	if mode&(unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_ZERO_RANGE) == 0 {
		return syscall.EOPNOTSUPP
	}
	if e := f.gate.pass(writing); e != 0 {
		return e
	}
	return end(f.store.zero(int64(off), int64(size)))
}

func (f *file) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	if e := f.gate.pass(flushing); e != 0 {
		return e
	}
	return end(f.store.flush())
}
