package file

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Flags of Open and Create.
type Flags uint32

// The flags.
const (
	Read Flags = 1 << iota
	Write
	Append   // every write goes to the end, whoever else appends
	Truncate // empty it
	// Through makes a write return only when its data is in the object.
	Through
	// Direct says that no cache above keeps what is read and written through the
	// handle.
	Direct
	// Resent says that the writer keeps its data until a Sync succeeds, and writes it again after
	// a failure, as an NFS client does. A lost session discards the buffered writes, and the handle
	// reports that once.
	Resent
)

// Handle is an open file. Its methods may be called concurrently.
type Handle struct {
	i      *inode
	flags  Flags
	opened uint64 // failures of the inode before it was opened
	gen    uint32 // Attr.Gen when it was opened

	broken atomic.Bool // locks held through it are lost
	stream stream

	mu     sync.Mutex
	errs   uint64 // failures of the inode reported here
	closed bool
}

// Open opens a regular file. The leader is asked unless the file is known here
// under a lease and the caller's permission was checked; it learns of the open
// when that lease is returned.
func (fs *FS) Open(ctx context.Context, cred ashlar.Cred, ino ashlar.Inode, flags Flags) (*Handle, error) {
	if err := fs.files.mayOpen(flags); err != nil {
		return nil, err
	}
	i, err := fs.hold(ctx, ino, flags)
	if err != nil {
		return nil, err
	}
	if err := i.open(ctx, cred, flags); err != nil {
		i.letGo(flags)
		return nil, err
	}
	return fs.handle(i, flags), nil
}

// open registers the inode as open, and empties it with Truncate.
func (i *inode) open(ctx context.Context, cred ashlar.Cred, flags Flags) error {
	if err := i.resumed(ctx); err != nil {
		return err
	}
	if flags&Truncate == 0 && cred.Checked {
		if e, ok := i.fs.OpenKnown(i.id, flags&Write != 0); ok {
			i.merge(&e, false)
			return nil
		}
	}
	e := new(wire.Entry)
	m := &wire.Open{Inode: i.id, Write: flags&Write != 0, Truncate: flags&Truncate != 0}
	if m.Truncate {
		return i.truncate(ctx, 0, func() (*wire.Entry, error) {
			return e, i.fs.truncations.guard(ctx, i.id, i.fs.openAtLeader(ctx, i, cred, m, e))
		})
	}
	if err := i.fs.openAtLeader(ctx, i, cred, m, e); err != nil {
		return err
	}
	i.merge(e, false)
	return nil
}

func (fs *FS) openAtLeader(ctx context.Context, i *inode, cred ashlar.Cred, m *wire.Open, e *wire.Entry) error {
	err := fs.Do(ctx, cred, m, e)
	if err == nil || ctx.Err() != nil { // an abandoned request needs a release too
		fs.files.mu.Lock()
		i.opens.registered = true
		fs.files.mu.Unlock()
	}
	return err
}

// Create makes a regular file and opens it, or without m.Exclusive opens the
// one that is there. created tells which.
func (fs *FS) Create(ctx context.Context, cred ashlar.Cred, m *wire.Make, flags Flags) (h *Handle, created bool, err error) {
	if err := fs.files.mayOpen(flags); err != nil {
		return nil, false, err
	}
	m.Type, m.Open = ashlar.TypeFile, true
	e, here := fs.MakeHere(&cred, m)
	if !here {
		if err := fs.retryAfterRemoval(ctx, func() error { return fs.Do(ctx, cred, m, &e) }); err != nil {
			return nil, false, err
		}
	}
	if !e.Created {
		h, err := fs.Open(ctx, cred, e.Attr.Inode, flags)
		return h, false, err
	}
	if !here {
		fs.SawTime(e.Attr.Ctime)
	}
	i, err := fs.hold(ctx, e.Attr.Inode, flags)
	if err != nil {
		return nil, true, err
	}
	fs.files.mu.Lock()
	i.opens.registered = i.opens.registered || !here
	fs.files.mu.Unlock()
	i.merge(&e, false)
	i.mu.Lock()
	i.stored.whole, i.known.bare, i.stored.bounded = true, true, true // nothing of it was ever unsynced
	i.known.name = m.Name
	i.mu.Unlock()
	return fs.handle(i, flags), true, nil
}

func (fs *FS) handle(i *inode, flags Flags) *Handle {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.handles++
	return &Handle{i: i, flags: flags, opened: i.failed.n, gen: i.known.attr.Gen, errs: i.failed.alreadyReported()}
}

// uncount removes the handle from inode.handles.
func (h *Handle) uncount() {
	h.i.mu.Lock()
	defer h.i.mu.Unlock()
	h.i.handles--
}

// Inode returns the number of the open file.
func (h *Handle) Inode() ashlar.Inode { return h.i.id }

// Attr returns the attributes as far as they are known here.
func (h *Handle) Attr() ashlar.Attr { return h.i.view() }

// Object returns where the data is.
func (h *Handle) Object() wire.Object {
	h.i.mu.Lock()
	defer h.i.mu.Unlock()
	return h.i.known.ref.Object
}

// ReadAt fills p from off and returns how much there was: less than len(p)
// only at the end of the file.
func (h *Handle) ReadAt(ctx context.Context, p []byte, off uint64) (n int, err error) {
	return h.readAt(ctx, p, h.demand(wire.LeaseShared, off, uint64(len(p))))
}

// ReadPages is ReadAt for a cache above that keeps the pages locked meanwhile. The kernel also
// fills pages through a Direct handle, for a memory mapping.
func (h *Handle) ReadPages(ctx context.Context, p []byte, off uint64) (n int, err error) {
	d := h.demand(wire.LeaseShared, off, uint64(len(p)))
	d.Paged = true
	return h.readAt(ctx, p, d)
}

func (h *Handle) readAt(ctx context.Context, p []byte, d metacache.Demand) (n int, err error) {
	if h.flags&Read == 0 {
		return 0, ashlar.E("read", ashlar.Invalid, "", errors.New("the file is not open for reading"))
	}
	err = h.reading(ctx, d, func() (err error) {
		if d.Paged {
			h.i.caches.reads.begin(d.Span)
			defer h.i.caches.reads.end(d.Span)
		}
		n, err = h.read(ctx, p, d.Off)
		return err
	})
	if err != nil {
		return 0, err
	}
	return n, nil
}

// read is ReadAt under a lease.
func (h *Handle) read(ctx context.Context, p []byte, off uint64) (int, error) {
	if !h.i.patches.any() {
		if n, ok := h.fromFollower(ctx, p, off); ok {
			return n, nil
		}
		if n, ok := h.fromAhead(ctx, p, off); ok {
			return n, nil
		}
	}
	return h.i.read(ctx, p, off)
}

// use gets the lease for one access. end must follow.
func (h *Handle) use(ctx context.Context, mode wire.LeaseMode, off, n uint64) (end func(), err error) {
	return h.i.use(ctx, h.demand(mode, off, n))
}

func (h *Handle) demand(mode wire.LeaseMode, off, n uint64) metacache.Demand {
	return metacache.Demand{Mode: mode, Span: metacache.Span{Off: off, End: off + n}, Paged: n > 0 && h.flags&Direct == 0}
}

// change is use for a change of data that is none of a cache above.
func (h *Handle) change(ctx context.Context) (t *term, end func(), err error) {
	if t, end, err = h.i.fs.useIn(ctx, h.i, metacache.Demand{Mode: wire.LeaseExclusive}); err != nil {
		return nil, nil, err
	}
	if err := h.usable(); err != nil { // it may have waited for the end of a suspension
		end()
		return nil, nil, err
	}
	return t, end, nil
}

// Own gets the lease that a write of n bytes at off needs, which another may
// take back at any time.
func (h *Handle) Own(ctx context.Context, off, n uint64) error {
	end, err := h.use(ctx, wire.LeaseExclusive, off, n)
	if err == nil {
		end()
	}
	return err
}

// WriteAt writes p at off. It returns when the data is buffered, or with
// Through when it is in the object.
func (h *Handle) WriteAt(ctx context.Context, p []byte, off uint64) error {
	return h.retrying(ctx, func() error { return h.writeAt(ctx, p, off) })
}

// WritesAtOnce tells whether n bytes can, as it seems, be written without waiting for anybody.
func (h *Handle) WritesAtOnce(n int) bool {
	i := h.i
	if h.flags&(Through|Direct) != 0 || i.fs.Holds(i.id) != wire.LeaseExclusive || i.patches.any() || i.fs.truncations.pending(i.id) != nil {
		return false
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.dirty.bytes+int64(n) <= FileDirtyMax/4 && !i.unsaved.torn && !i.dirty.cutting
}

func (h *Handle) writeAt(ctx context.Context, p []byte, off uint64) error {
	if err := h.writable(off, len(p)); err != nil || len(p) == 0 {
		return err
	}
	if err := h.checkSpace(ctx); err != nil {
		return err
	}
	t, end, err := h.i.fs.useIn(ctx, h.i, h.demand(wire.LeaseExclusive, off, uint64(len(p))))
	if err != nil {
		return err
	}
	defer end()
	return h.write(ctx, t, p, off)
}

// checkSpace fails if something that was written before had no space: whoever writes on is told
// at once, as by NFS (fs/nfs/file.c, nfs_file_write), and not when all is written.
func (h *Handle) checkSpace(ctx context.Context) error {
	i, told := h.i, h.ReportedErrors()
	i.mu.Lock()
	full := i.unsaved.torn && i.failed.n != told && errors.Is(i.failed.last, ashlar.NoSpace)
	i.mu.Unlock()
	if !full {
		return nil
	}
	if err := i.flush(ctx, false); err != nil {
		return err
	}
	return h.report()
}

func (h *Handle) writable(off uint64, n int) error {
	if h.flags&Write == 0 {
		return ashlar.E("write", ashlar.Invalid, "", errors.New("the file is not open for writing"))
	}
	if off > ashlar.FileSizeMax || uint64(n) > ashlar.FileSizeMax-off {
		return ashlar.E("write", ashlar.TooBig, "", fmt.Errorf("the maximum file size is %d bytes", uint64(ashlar.FileSizeMax)))
	}
	return h.usable()
}

func (h *Handle) write(ctx context.Context, t *term, p []byte, off uint64) error {
	if err := h.usable(); err != nil { // it may have waited for the end of a suspension
		return err
	}
	if err := h.i.clearTo(ctx, t, off); err != nil {
		return err
	}
	if err := h.i.shareIO(ctx); err != nil {
		return err
	}
	defer h.i.io.RUnlock()
	return h.put(ctx, t, p, off)
}

// put is write while io is shared.
func (h *Handle) put(ctx context.Context, t *term, p []byte, off uint64) error {
	i, told := h.i, h.ReportedErrors()
	i.mu.Lock()
	errs := i.failed.n
	i.unsaved.torn = i.unsaved.torn && told != errs
	i.mu.Unlock()
	if err := i.bufferAll(ctx, t, p, off); err != nil {
		return err
	}
	if h.flags&Through == 0 {
		return nil
	}
	if err := i.flush(ctx, false); err != nil {
		return err
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.failed.n != errs {
		return i.failed.last
	}
	return nil
}

// Append writes p at the end of the file: under an exclusive lease that is
// known here, and no two appenders get the same place. It returns where p went.
// A cache above, which may hold pages locked meanwhile, takes the end to be at
// guess.
func (h *Handle) Append(ctx context.Context, p []byte, guess uint64) (uint64, error) {
	if err := h.writable(0, len(p)); err != nil {
		return 0, err
	}
	if err := h.checkSpace(ctx); err != nil {
		return 0, err
	}
	i := h.i
	t, end, err := h.i.fs.useIn(ctx, h.i, h.demand(wire.LeaseExclusive, guess, uint64(len(p))))
	if err != nil {
		return 0, err
	}
	defer end()
	i.appending.Lock()
	defer i.appending.Unlock()
	if err := i.shareIO(ctx); err != nil { // nobody cuts the file between
		return 0, err
	}
	defer i.io.RUnlock()
	i.mu.Lock()
	off := i.size()
	i.mu.Unlock()
	if err := h.writable(off, len(p)); err != nil || len(p) == 0 {
		return off, err
	}
	return off, h.put(ctx, t, p, off)
}

// Bypasses tells whether the handle was opened with Direct.
func (h *Handle) Bypasses() bool { return h.flags&Direct != 0 }

// IsWrite tells whether the handle was opened with Write.
func (h *Handle) IsWrite() bool { return h.flags&Write != 0 }

// IsAppend tells whether the handle was opened with Append.
func (h *Handle) IsAppend() bool { return h.flags&Append != 0 }

// Sync puts all acknowledged data of the file on stable storage, and its size
// and mtime; with dataOnly an mtime alone is left out.
func (h *Handle) Sync(ctx context.Context, dataOnly bool) error {
	named := h.i.fs.StartSyncNames(h.i.id) // its own, and those of the directories above it
	if err := h.syncData(ctx, dataOnly); err != nil {
		return err // each is told once: that of names is left for the next
	}
	return named(ctx)
}

// syncData is Sync but for names.
func (h *Handle) syncData(ctx context.Context, dataOnly bool) error {
	if err := h.i.patched(ctx); err != nil && !errors.Is(err, ashlar.Stale) {
		return err
	}
	// What others have written is in the object once they have no lease to
	// buffer any, and the version tells that it is there.
	end, err := h.use(ctx, wire.LeaseShared, 0, 0)
	if err != nil {
		return err
	}
	foreign := h.i.changesByOthers() // those that are in the object by now
	end()
	err = h.i.sync(ctx, dataOnly, foreign)
	_ = h.i.noteLoss(h.i.fs.unsynced.takeLoss(h.i.id)) // report returns it
	if kept := h.report(); kept != nil {
		return kept
	}
	if err == nil {
		err = h.usable()
	}
	return err
}

// Flush is what closing does first: all data is in the object and committed when
// it returns, unless the file may be written behind. Errors of earlier writes are reported here, once.
func (h *Handle) Flush(ctx context.Context) error {
	kept, err := h.flush(ctx)
	return cmp.Or(kept, err, h.usable())
}

// flush returns an error of earlier writes, and of its own.
func (h *Handle) flush(ctx context.Context) (kept, err error) {
	if err := h.i.patched(ctx); err != nil && !errors.Is(err, ashlar.Stale) {
		return h.report(), err
	}
	if h.flags&Write != 0 && !h.i.prepareWriteBehind(ctx, h.flags) {
		err = h.i.writeOutAtClose(ctx)
	}
	return h.report(), err
}

// report returns the last error of the inode that this handle has not told, when caches
// above have dropped what was lost: who reads it after the error finds what others do.
func (h *Handle) report() error {
	err := h.takeError()
	if fs := h.i.fs; err != nil && fs.o.Drop != nil {
		_ = fs.work.WaitAtMost(context.Background(), fs.Dropping(h.i.id, metacache.Span{}), metacache.DropMax)
	}
	return err
}

func (h *Handle) takeError() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.i.mu.Lock()
	defer h.i.mu.Unlock()
	if h.errs == h.i.failed.n {
		return nil
	}
	h.errs, h.i.failed.reported, h.i.failed.unreported = h.i.failed.n, h.i.failed.n, false
	return h.i.failed.last
}

// Truncate changes the size of the file.
func (h *Handle) Truncate(ctx context.Context, size uint64) error {
	return h.TruncateAs(ctx, ashlar.Cred{}, size)
}

// TruncateAs is Truncate by a user. The leader drops the file's privileges as for that user's write.
func (h *Handle) TruncateAs(ctx context.Context, user ashlar.Cred, size uint64) error {
	if err := cmp.Or(h.CheckLocks(ctx), h.writable(size, 0)); err != nil {
		return err
	}
	user.Checked = true // when the file was opened
	if h.i.fs.o.Rights.Squash {
		user = h.i.asOpen()
	}
	_, err := h.i.fs.SetAttr(ctx, user, &wire.SetAttr{Inode: h.i.id, Valid: wire.SetSize, Size: size})
	return err
}

// Close flushes and gives the handle up, also when it reports an error.
func (h *Handle) Close(ctx context.Context) error { return h.close(ctx, true) }

// Release is Close when its error reaches nobody: whoever opens the file next is
// told of data that was lost.
func (h *Handle) Release(ctx context.Context) error { return h.close(ctx, false) }

func (h *Handle) close(ctx context.Context, heard bool) error {
	h.mu.Lock()
	if h.closed {
		h.mu.Unlock()
		return ashlar.E("close", ashlar.Invalid, "", errors.New("the file is already closed"))
	}
	h.closed = true
	h.mu.Unlock()
	h.endStream()
	kept, err := h.flush(ctx)
	if kept != nil && !heard {
		h.i.mu.Lock()
		h.i.failed.unreported, h.i.failed.reported = true, h.i.failed.n-1
		h.i.mu.Unlock()
	}
	err = cmp.Or(kept, err, h.usable())
	if lerr := h.releaseAll(ctx); err == nil {
		err = lerr
	}
	h.uncount()
	if h.flags&Write != 0 && h.i.pending() {
		h.i.letGoLater(h.flags, h.ReportedErrors())
	} else {
		h.i.letGo(h.flags)
	}
	return err
}

// ReportedErrors returns how many failures of the inode it has reported.
func (h *Handle) ReportedErrors() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.errs
}

// PowerLosses counts the syncs of any file of the FS that have found writes lost in a power failure.
func (h *Handle) PowerLosses() uint32 { return h.i.fs.powerLosses.Load() }

// ClosesAtOnce tells whether closing the handle has nothing to wait for.
func (h *Handle) ClosesAtOnce() bool {
	h.i.mu.Lock()
	locked := len(h.i.lockers) > 0
	h.i.mu.Unlock()
	if locked || h.i.patches.any() || h.flags&Write != 0 && h.i.syncsAtClose() {
		return false
	}
	if h.flags&Write == 0 || !h.i.pending() {
		return true
	}
	if !h.i.mayWait(h.flags) {
		return false
	}
	ok, _ := h.i.reserveSpace()
	return ok
}
