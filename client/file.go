package client

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// File is an open file or directory. It implements [fs.File], [fs.ReadDirFile], [io.Seeker],
// [io.ReaderAt], [io.Writer], [io.WriterAt] and [io.StringWriter].
//
// As on Linux, a write or truncation removes the file's capabilities. Unless you are root, it also
// clears the setuid and setgid bits. Set them after the last write.
//
// Buffered writes survive an expired session, unless another client has changed or locked the file.
// If they are lost, every later Write, Sync and Close fails. Open the file again to continue.
//
// When the session expires, other clients can take the file's locks. The client regains its locks
// when it reconnects, unless another client has locked or changed the file. In that case, every
// later call on a File that held a lock fails with [ashlar.IO].
type File struct {
	v     *Volume
	name  string
	inode ashlar.Inode
	h     *file.Handle // nil for a directory
	// syncWrites says that the file was opened with O_SYNC or O_DSYNC.
	syncWrites bool

	mu      sync.Mutex
	off     int64
	closed  bool
	locker  uint64        // its number as an owner of locks, 0 before the first
	entries []fs.DirEntry // of a directory, not yet returned
	cursor  dirCursor
}

var (
	_ fs.ReadDirFile  = (*File)(nil)
	_ io.ReadWriter   = (*File)(nil)
	_ io.Seeker       = (*File)(nil)
	_ io.ReaderAt     = (*File)(nil)
	_ io.WriterAt     = (*File)(nil)
	_ io.StringWriter = (*File)(nil)
)

// Open opens a file or directory for reading. It implements [fs.FS].
func (v *Volume) Open(name string) (fs.File, error) {
	f, err := v.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	return f, nil
}

// Create creates or truncates a file and opens it for reading and writing.
func (v *Volume) Create(name string) (*File, error) {
	return v.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
}

// staleTries is how often a name is looked up again that leads to what is gone
// when it is opened.
const staleTries = 100

// OpenFile opens a file with the flags of [os.OpenFile]. No umask is applied to perm.
func (v *Volume) OpenFile(name string, flag int, perm fs.FileMode) (*File, error) {
	f, err := v.openFile(name, flag, perm)
	for try := 0; errors.Is(err, ashlar.Stale) && try < staleTries; try++ { // it was replaced just then
		f, err = v.openFile(name, flag, perm)
	}
	if err != nil {
		return nil, pathError("open", name, err)
	}
	f.syncWrites = flag&os.O_SYNC != 0 // on Linux, O_SYNC includes the bit of O_DSYNC
	return f, nil
}

func (v *Volume) openFile(name string, flag int, perm fs.FileMode) (*File, error) {
	if flag&os.O_EXCL != 0 && flag&os.O_CREATE != 0 {
		return v.createNew(name, flag, perm)
	}
	p, err := v.resolve(v.ctx, name, true)
	if err != nil {
		return nil, err
	}
	flags := openFlags(flag)
	f := &File{v: v, name: name, inode: p.attr.Inode}
	switch {
	case !p.exists && flag&os.O_CREATE == 0:
		return nil, refuse(ashlar.NotExist)
	case !p.exists:
		f.h, _, err = v.fs.Create(v.ctx, v.cred, &wire.Make{
			Parent: p.parent, Name: p.base, Mode: unixMode(perm),
		}, flags)
		if err == nil {
			f.inode = f.h.Inode()
		}
		return f, err
	case p.attr.Type == ashlar.TypeDir:
		if flags&file.Write != 0 {
			return nil, refuse(ashlar.IsDir)
		}
		return f, v.fs.Access(v.ctx, v.cred, p.attr.Inode, 4)
	case p.attr.Type != ashlar.TypeFile:
		return nil, refuse(ashlar.Unsupported) // nobody is at the other end of a pipe or device here
	}
	f.h, err = v.fs.Open(v.ctx, v.cred, p.attr.Inode, flags)
	return f, err
}

// createNew creates a file that must not be there: the masters say whether it
// is, so nobody looks first.
func (v *Volume) createNew(name string, flag int, perm fs.FileMode) (*File, error) {
	dir, base, err := v.parent(v.ctx, name)
	if err != nil {
		if ashlar.KindOf(err) == ashlar.Busy { // the root
			err = refuse(ashlar.Exist)
		}
		return nil, err
	}
	f := &File{v: v, name: name}
	f.h, _, err = v.fs.Create(v.ctx, v.cred, &wire.Make{
		Parent: dir, Name: base, Mode: unixMode(perm), Exclusive: true,
	}, openFlags(flag))
	if err != nil {
		return nil, err
	}
	f.inode = f.h.Inode()
	return f, nil
}

func openFlags(flag int) file.Flags {
	var out file.Flags
	switch flag & (os.O_RDONLY | os.O_WRONLY | os.O_RDWR) {
	case os.O_RDONLY:
		out = file.Read
	case os.O_WRONLY:
		out = file.Write
	default:
		out = file.Read | file.Write
	}
	if flag&os.O_APPEND != 0 {
		out |= file.Append
	}
	if flag&os.O_TRUNC != 0 && out&file.Write != 0 {
		out |= file.Truncate
	}
	return out
}

// Name returns the name with which the file was opened.
func (f *File) Name() string { return f.name }

// cachedSize returns the last known size. Another client may have changed the file since.
func (f *File) cachedSize() uint64 {
	if f.h == nil {
		return 0
	}
	return f.h.Attr().Size
}

// usable refuses a closed file, and a directory for data. mu must be held.
func (f *File) usable(op string) error {
	switch {
	case f.closed:
		return &fs.PathError{Op: op, Path: f.name, Err: fs.ErrClosed}
	case f.h == nil:
		return pathError(op, f.name, refuse(ashlar.IsDir))
	}
	return nil
}

func (f *File) check(op string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.usable(op)
}

// Read reads up to len(p) bytes from the current offset.
func (f *File) Read(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.usable("read"); err != nil {
		return 0, err
	}
	n, err := f.h.ReadAt(f.v.ctx, p, uint64(f.off))
	f.off += int64(n)
	if err == nil && n == 0 && len(p) > 0 {
		return 0, io.EOF
	}
	return n, pathError("read", f.name, err)
}

// ReadAt reads len(p) bytes at offset off. If it reads fewer bytes, it returns an error.
func (f *File) ReadAt(p []byte, off int64) (int, error) {
	if err := f.check("read"); err != nil {
		return 0, err
	}
	if off < 0 {
		return 0, pathError("read", f.name, refuse(ashlar.Invalid))
	}
	n, err := f.h.ReadAt(f.v.ctx, p, uint64(off))
	if err == nil && n < len(p) {
		return n, io.EOF
	}
	return n, pathError("read", f.name, err)
}

// Write writes p at the current offset, or at the end of the file if it was opened with O_APPEND.
func (f *File) Write(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.usable("write"); err != nil {
		return 0, err
	}
	if !f.h.IsAppend() {
		n, err := f.writeAt(p, uint64(f.off))
		f.off += int64(n)
		return n, err
	}
	n, full := f.h.FitQuota(f.v.ctx, 0, uint64(len(p)))
	if err := f.dropPrivileges(0, n); err != nil {
		return 0, err
	}
	off, err := f.h.Append(f.v.ctx, p[:n], 0)
	if err = f.finishWrite(err); err != nil {
		return 0, pathError("write", f.name, err)
	}
	f.off = int64(off + n)
	return int(n), pathError("write", f.name, short(full, int(n), p))
}

// writeAt writes as much as quotas allow, and says so if that is not all.
func (f *File) writeAt(p []byte, off uint64) (int, error) {
	n, full := f.h.FitQuota(f.v.ctx, off, uint64(len(p)))
	if err := f.dropPrivileges(off, n); err != nil {
		return 0, err
	}
	if err := f.finishWrite(f.h.WriteAt(f.v.ctx, p[:n], off)); err != nil {
		return 0, pathError("write", f.name, err)
	}
	return int(n), pathError("write", f.name, short(full, int(n), p))
}

// dropPrivileges prepares a write of n bytes at off. An empty write changes nothing.
func (f *File) dropPrivileges(off, n uint64) error {
	if n == 0 {
		return nil
	}
	return pathError("write", f.name, f.h.DropPrivileges(f.v.ctx, f.v.cred, off, n))
}

// finishWrite syncs a successful write if the file's flags require it.
func (f *File) finishWrite(err error) error {
	if err != nil || !f.syncWrites {
		return err
	}
	return f.h.Sync(f.v.ctx, false)
}

// short is why only n bytes of p were written.
func short(full error, n int, p []byte) error {
	if full == nil && n < len(p) {
		return refuse(ashlar.Quota)
	}
	return full
}

// WriteString is like [File.Write], but writes a string.
func (f *File) WriteString(s string) (int, error) { return f.Write([]byte(s)) }

// WriteAt writes p at offset off. It fails if the file was opened with O_APPEND.
func (f *File) WriteAt(p []byte, off int64) (int, error) {
	if err := f.check("write"); err != nil {
		return 0, err
	}
	if off < 0 || f.h.IsAppend() {
		return 0, pathError("write", f.name, refuse(ashlar.Invalid))
	}
	return f.writeAt(p, uint64(off))
}

// Seek sets the offset for the next Read or Write. On a directory, you can seek only to the start.
func (f *File) Seek(off int64, whence int) (int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return 0, f.usable("seek")
	}
	switch whence {
	case io.SeekCurrent:
		off += f.off
	case io.SeekEnd:
		if f.h != nil {
			a, err := f.v.fs.GetAttr(f.v.ctx, f.v.cred, f.inode)
			if err != nil {
				return 0, pathError("seek", f.name, err)
			}
			off += int64(a.Size)
		}
	}
	if off < 0 || f.h == nil && off != 0 {
		return 0, pathError("seek", f.name, refuse(ashlar.Invalid))
	}
	f.off, f.cursor, f.entries = off, dirCursor{}, nil
	return off, nil
}

// NextData returns the first range of data at or after off, like lseek(2) with SEEK_DATA and SEEK_HOLE.
// It returns [io.EOF] if only a hole follows. It does not change the offset of the file.
func (f *File) NextData(off int64) (start, end int64, err error) {
	if err := f.check("seek"); err != nil {
		return 0, 0, err
	}
	if off < 0 {
		return 0, 0, pathError("seek", f.name, refuse(ashlar.Invalid))
	}
	var to uint64
	from, found, err := f.h.Seek(f.v.ctx, uint64(off), false)
	if found && err == nil {
		to, found, err = f.h.Seek(f.v.ctx, from, true)
	}
	if !found && err == nil {
		return 0, 0, io.EOF
	}
	return int64(from), int64(to), pathError("seek", f.name, err)
}

// Sync writes the data, size and timestamps of the file to stable storage on every in-sync replica,
// like fsync(2).
func (f *File) Sync() error { return f.sync(false) }

// SyncData is like [File.Sync], but does not sync the timestamps. It corresponds to fdatasync(2).
func (f *File) SyncData() error { return f.sync(true) }

func (f *File) sync(dataOnly bool) error {
	if err := f.check("sync"); err != nil {
		return err
	}
	return pathError("sync", f.name, f.h.Sync(f.v.ctx, dataOnly))
}

// Truncate changes the size of the file.
func (f *File) Truncate(size int64) error {
	if err := f.check("truncate"); err != nil {
		return err
	}
	if size < 0 {
		return pathError("truncate", f.name, refuse(ashlar.Invalid))
	}
	return pathError("truncate", f.name, f.h.TruncateAs(f.v.ctx, f.v.cred, uint64(size)))
}

// Stat returns the attributes of the file.
func (f *File) Stat() (fs.FileInfo, error) {
	if err := f.check("stat"); err != nil && errors.Is(err, fs.ErrClosed) {
		return nil, err
	}
	inode := f.inode
	a, err := f.v.fs.GetAttr(f.v.ctx, f.v.cred, inode)
	if err != nil {
		return nil, pathError("stat", f.name, err)
	}
	return &fileInfo{last(f.name), a}, nil
}

// ReadDir reads the next entries of a directory. If n > 0, it returns at most n entries, and
// [io.EOF] at the end of the directory. Otherwise it returns all remaining entries.
func (f *File) ReadDir(n int) ([]fs.DirEntry, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return nil, f.usable("readdir")
	}
	if f.h != nil {
		return nil, pathError("readdir", f.name, refuse(ashlar.NotDir))
	}
	for !f.cursor.done && (n <= 0 || len(f.entries) < n) {
		cursor := f.cursor // a failed call must not skip entries
		entries, err := f.v.listNext(f.inode, &cursor)
		if err == nil {
			entries, err = f.v.visible(f.inode, entries)
		}
		if err != nil {
			return nil, pathError("readdir", f.name, err)
		}
		f.entries, f.cursor = append(f.entries, entries...), cursor
	}
	if n <= 0 {
		n = len(f.entries)
	} else if len(f.entries) == 0 {
		return nil, io.EOF
	}
	n = min(n, len(f.entries))
	out := f.entries[:n:n]
	f.entries = f.entries[n:]
	return out, nil
}

// Close writes the buffered data and closes the file. It returns the error of an earlier write,
// unless [File.Sync] has already returned that error. Close does not sync the file.
func (f *File) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return &fs.PathError{Op: "close", Path: f.name, Err: fs.ErrClosed}
	}
	f.closed = true
	if f.h == nil {
		return nil
	}
	return pathError("close", f.name, f.h.Close(f.v.ctx))
}
