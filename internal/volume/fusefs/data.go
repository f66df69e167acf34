package fusefs

import (
	"context"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// openFile is a file open by the kernel.
type openFile struct {
	*file.Handle
	// hidden says that reads through it count and may come out of the kernel's
	// cache, without our being asked.
	hidden bool
	flags  file.Flags  // as claimed in openInodes
	read   atomic.Bool // we were asked
}

// openFlags converts the flags of open(2).
func openFlags(flags uint32) (out file.Flags) {
	if flags&syscall.O_ACCMODE != syscall.O_WRONLY {
		out |= file.Read
	}
	if flags&syscall.O_ACCMODE != syscall.O_RDONLY {
		out |= file.Write
	}
	if flags&syscall.O_APPEND != 0 {
		out |= file.Append
	}
	if flags&syscall.O_TRUNC != 0 {
		out |= file.Truncate
	}
	if flags&syscall.O_DIRECT != 0 {
		out |= file.Through
	}
	return out
}

// opened numbers a handle and tells the kernel how to treat it. What the kernel
// has cached is right, as it is told to drop it with the lease.
func (f *filesystem) opened(h *file.Handle, flags file.Flags, by uint32, out *fuse.OpenOut) {
	hidden := by&(syscall.O_ACCMODE|syscall.O_NOATIME) == 0 && flags&file.Direct == 0
	out.Fh = f.files.add(&openFile{Handle: h, hidden: hidden, flags: flags})
	out.OpenFlags |= fuse.FOPEN_KEEP_CACHE
	if flags&file.Direct != 0 {
		out.OpenFlags |= fuse.FOPEN_DIRECT_IO
		if flags&file.Append == 0 {
			out.OpenFlags |= fuse.FOPEN_PARALLEL_DIRECT_WRITES
		}
	}
}

func (f *filesystem) Open(_ <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	ctx, cancel := f.context()
	defer cancel()
	ino := f.inode(in.NodeId)
	by := f.credFor(&in.InHeader, in.Flags&syscall.O_TRUNC != 0)
	if !by.Checked && in.Flags&syscall.O_ACCMODE == syscall.O_RDWR { // the masters are told only that it writes
		if err := f.fs.Access(ctx, by, ino, unix.R_OK); err != nil {
			return f.refused(&in.InHeader, "open", err)
		}
	}
	h, flags, err := f.open(ctx, by, ino, openFlags(in.Flags))
	if err != nil {
		return f.refused(&in.InHeader, "open", err)
	}
	f.opened(h, flags, in.Flags, out)
	return fuse.OK
}

// open opens a file in its cache mode, and returns the flags that it has claimed.
func (f *filesystem) open(ctx context.Context, by ashlar.Cred, ino ashlar.Inode, flags file.Flags) (*file.Handle, file.Flags, error) {
	a, known := f.fs.Known(ino)
	flags = f.inodes.claim(ino, flags, known && a.Size == 0)
	if flags&file.Truncate != 0 {
		defer f.inodes.truncate(ino)()
	}
	h, err := f.fs.Open(ctx, by, ino, flags|file.Read) // a writer reads too, for a partial page
	if err != nil {
		f.inodes.release(ino, flags)
	}
	return h, flags, err
}

// create is open for a file that may not exist yet.
func (f *filesystem) create(ctx context.Context, by ashlar.Cred, m *wire.Make, flags file.Flags) (*file.Handle, file.Flags, error) {
	alone := new(openInode).mode(flags, false)
	h, created, err := f.fs.Create(ctx, by, m, alone&^file.Truncate|file.Read)
	if err != nil {
		return nil, 0, err
	}
	if created {
		return h, f.inodes.claim(h.Inode(), alone, false), nil
	}
	// Another client has just made the name, and the file may be open here already.
	again, flags, err := f.open(ctx, by, h.Inode(), flags)
	_ = h.Release(ctx) // nothing was written
	return again, flags, err
}

func (f *filesystem) Create(_ <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	ctx, cancel := f.context()
	defer cancel()
	dir := f.inode(in.NodeId)
	defer f.shown.change(dir)()
	h, flags, err := f.create(ctx, f.cred(&in.InHeader), &wire.Make{
		Parent: dir, Name: name, Mode: uint16(in.Mode & ashlar.ModeMask),
		Umask: uint16(in.Umask), Exclusive: in.Flags&syscall.O_EXCL != 0,
	}, openFlags(in.Flags))
	if err != nil {
		return f.unnamed(&in.InHeader, "create", err)
	}
	if err := f.named(ctx, &in.InHeader, nil); err != nil {
		f.inodes.release(h.Inode(), flags)
		_ = h.Release(ctx) // nothing was written
		return f.unnamed(&in.InHeader, "create", err)
	}
	if f.o.NameSync && f.o.CloseSync && h.IsWrite() && in.Pid != 0 {
		f.makers.Store(h.Inode(), in.Pid)
	}
	f.deleters.created(in.Pid, dir, name)
	f.opened(h, flags, in.Flags, &out.OpenOut)
	return f.entry(&in.InHeader, "create", dir, name, &out.EntryOut, h.Attr(), nil)
}

// Tmpfile implements fuse.RawFileSystem: a file without a name, which link(2)
// may give one.
func (f *filesystem) Tmpfile(_ <-chan struct{}, in *fuse.CreateIn, out *fuse.CreateOut) fuse.Status {
	ctx, cancel := f.context()
	defer cancel()
	h, flags, err := f.create(ctx, f.cred(&in.InHeader), &wire.Make{
		Parent: f.inode(in.NodeId), Mode: uint16(in.Mode & ashlar.ModeMask), Umask: uint16(in.Umask),
		Exclusive: in.Flags&syscall.O_EXCL != 0, Unnamed: true,
	}, openFlags(in.Flags))
	if err != nil {
		return f.unnamed(&in.InHeader, "tmpfile", err)
	}
	f.opened(h, flags, in.Flags, &out.OpenOut)
	return f.entry(&in.InHeader, "tmpfile", f.inode(in.NodeId), "", &out.EntryOut, h.Attr(), nil)
}

func (f *filesystem) Read(_ <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	n, status := f.read(in, buf)
	return fuse.ReadResultData(buf[:n]), status
}

// read reads into the buffer that the answer is sent from.
func (f *filesystem) read(in *fuse.ReadIn, buf []byte) (int, fuse.Status) {
	h, ok := f.files.get(in.Fh)
	if !ok {
		return 0, fuse.EBADF
	}
	ctx, cancel := f.context()
	defer cancel()
	read := h.ReadAt
	if fillsPages(in) {
		read = h.ReadPages
	}
	n, err := read(ctx, buf[:min(len(buf), int(in.Size))], in.Offset)
	if err == nil && f.mayZeroFill(h, in, n) {
		err = f.shrinkSize(h, in.Offset+uint64(n))
	}
	if err != nil {
		return 0, f.status("read", err)
	}
	f.wasRead(h, in)
	return n, fuse.OK
}

// fillsPages reports whether a read is for the page cache. Only a direct read has a lock owner
// (fuse_direct_io in fs/fuse/file.c).
func fillsPages(in *fuse.ReadIn) bool { return in.ReadFlags&fuse.READ_LOCKOWNER == 0 }

func (f *filesystem) wasRead(h *openFile, in *fuse.ReadIn) {
	h.read.Store(true)
	f.accessed(h.Attr(), in.Flags)
}

// Bits of WriteIn.WriteFlags: the data comes out of the page cache (a shared
// mapping), not from write(2); and the writer may not keep setuid and setgid.
const (
	writeFromCache = 1 << 0
	writeKillPriv  = 1 << 2
)

func (f *filesystem) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	h, ok := f.files.get(in.Fh)
	if !ok {
		return 0, fuse.EBADF
	}
	if end := in.Offset + uint64(len(data)); in.Offset < ashlar.FileSizeMax && end > ashlar.FileSizeMax {
		data = data[:ashlar.FileSizeMax-in.Offset] // as much as there is space for
	}
	ctx, cancel := f.context()
	defer cancel()
	drops := h.Drops()
	if in.WriteFlags&writeFromCache == 0 {
		defer f.splits.take(h.Inode()).end()
		fit, err := h.FitQuota(ctx, in.Offset, uint64(len(data)))
		if err != nil {
			return 0, f.status("write", err)
		}
		data = data[:fit]
		if err := f.killPrivileges(ctx, h, &in.InHeader, in.WriteFlags&writeKillPriv != 0, in.Offset, uint64(len(data))); err != nil {
			return 0, f.status("write", err)
		}
		if mayBeSplit(h, in) {
			unpin, err := h.PinLease(ctx, in.Offset, uint64(in.Size))
			if err != nil {
				return 0, f.status("write", err)
			}
			defer f.splits.add(h.Inode(), &splitAppend{thread: in.Pid, unpin: unpin})
		}
	}
	err := f.write(ctx, h, in, data, drops)
	if err == nil && in.Flags&syscall.O_DSYNC != 0 && in.WriteFlags&writeFromCache == 0 {
		err = h.Sync(ctx, in.Flags&syscall.O_SYNC != syscall.O_SYNC)
	}
	if err != nil {
		f.dropped.add(h.Inode(), f.fs.IsOpen) // the file may have grown nevertheless
		return 0, f.status("write", err)
	}
	return uint32(len(data)), fuse.OK
}

// write writes data, and invalidates the pages that may differ from the file afterwards. drops is the
// result of Drops when the request arrived.
func (f *filesystem) write(ctx context.Context, h *openFile, in *fuse.WriteIn, data []byte, drops uint64) (err error) {
	off, n := in.Offset, uint64(len(data))
	if in.WriteFlags&writeFromCache != 0 {
		return h.WriteBack(ctx, data, off)
	}
	appends := in.Flags&syscall.O_APPEND != 0
	if appends || off+n > h.Attr().Size {
		f.inodes.extend(h.Inode(), in.Pid)
	}
	if appends {
		off, err = h.Append(ctx, data, in.Offset)
	} else {
		err = h.WriteAt(ctx, data, off)
	}
	if err != nil || n == 0 {
		return err
	}
	if off != in.Offset { // another client has changed the size
		f.dropped.add(h.Inode(), f.fs.IsOpen)
	}
	switch {
	case h.Bypasses():
		// A memory mapping fills pages in either cache mode, and a closed file leaves its pages behind.
		f.dropData(h.Inode(), off, n)
	case off != in.Offset || h.DroppedSince(drops):
		f.dropWritten(h, in.Offset, off, uint64(in.Size))
	}
	return nil
}

// killPrivileges drops a file's privileges before a change of its data. The kernel may have locked the
// pages of n bytes at off.
func (f *filesystem) killPrivileges(ctx context.Context, h *openFile, by *fuse.InHeader, setid bool, off, n uint64) error {
	user := func() ashlar.Cred {
		c := f.cred(by)
		if setid && !f.fs.Rights().Squash { // also for root, which may lack CAP_FSETID
			c.Groups = groups(by)
		}
		return c
	}
	changed, err := h.DropPrivilegesFor(ctx, user, setid, off, n)
	if changed {
		f.dropAttr(h.Inode())
	}
	return err
}

// groups returns the caller's supplementary groups, of which the kernel does
// not tell with a request.
func groups(h *fuse.InHeader) (out []uint32) {
	for f := range strings.FieldsSeq(threadStatus(h.Pid, "Groups")) {
		if n, err := strconv.ParseUint(f, 10, 32); err == nil && len(out) < ashlar.GroupsMax {
			out = append(out, uint32(n))
		}
	}
	return out
}

// credFor is cred for a change that may take setgid away from a file of a
// group that the caller is not in.
func (f *filesystem) credFor(h *fuse.InHeader, change bool) ashlar.Cred {
	c := f.cred(h)
	if change && h.Uid != 0 && !f.fs.Rights().Squash {
		c.Groups = groups(h)
	}
	return c
}

// Flush implements fuse.RawFileSystem: some descriptor was closed.
func (f *filesystem) Flush(_ <-chan struct{}, in *fuse.FlushIn) fuse.Status {
	h, ok := f.files.get(in.Fh)
	if !ok {
		return fuse.EBADF
	}
	ctx, cancel := f.context()
	defer cancel()
	f.splits.finish(h.Inode(), in.Pid)
	if h.hidden && !h.read.Load() && f.accessed(h.Attr(), 0) {
		f.dropAttr(h.Inode())
	}
	var err error
	if f.o.CloseSync && h.IsWrite() {
		f.makers.Delete(h.Inode())
		err = h.Sync(ctx, false)
	}
	if ferr := h.Flush(ctx); err == nil {
		err = ferr
	}
	if lerr := h.ReleaseOwner(ctx, in.LockOwner); err == nil {
		err = lerr
	}
	return f.status("close", err)
}

func (f *filesystem) Fsync(_ <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	h, ok := f.files.get(in.Fh)
	if !ok {
		return fuse.EBADF
	}
	ctx, cancel := f.context()
	defer cancel()
	f.splits.finish(h.Inode(), in.Pid)
	return f.status("fsync", h.Sync(ctx, in.FsyncFlags&1 != 0))
}

// Release implements fuse.RawFileSystem: the last descriptor was closed.
func (f *filesystem) Release(_ <-chan struct{}, in *fuse.ReleaseIn) {
	h, ok := f.files.remove(in.Fh)
	if !ok {
		return
	}
	ctx, cancel := f.context()
	defer cancel()
	f.inodes.release(h.Inode(), h.flags)
	if err := h.Release(ctx); err != nil {
		f.o.Logger.Error("data lost: cannot write buffered data at the last close of a file", "inode", h.Inode(), "err", err)
	}
}
