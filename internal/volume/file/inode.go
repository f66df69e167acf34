package file

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/volume/file/spool"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// inode is what all handles of an open file share.
//
// Local invariants, with mu held: extents do not overlap; writebacks that overlap
// are started in the order they were made; dirty.bytes plus the bytes of
// unfinished writebacks have been acquired from dirtyLimit and by takeBuffer.
type inode struct {
	fs         *FS
	id         ashlar.Inode
	dirtyLimit *semaphore.Weighted // FileDirtyMax
	opens      opens               // guarded by files.mu
	caches     caches
	charge     charge
	fatal      atomic.Uint64 // failed.n at the last failure that write handles report until they are closed

	appending sync.Mutex   // one Append at a time
	io        sync.RWMutex // shared by writers, held by truncation
	cloning   sync.RWMutex // shared by readers, held by a clone into the file
	commitMu  sync.Mutex

	mu         sync.Mutex // guards what follows
	known      known
	unsaved    unsaved
	dirty      extents
	writebacks writebacks
	stored     stored
	patches    patches
	failed     failed
	recovery   recovery
	spooled    spooled
	lockers    lockers
	handles    int // open handles; unlike opens, it does not count background work
}

// known is what the leader has told of a file. inode.mu guards it.
type known struct {
	valid bool // the rest has been set
	attr  ashlar.Attr
	ref   *Ref   // replaced, never modified
	bare  bool   // made by this open, and no extended attribute set since
	name  string // under which this open made it

	unsynced *object.Unsynced // of every ref
}

// setObject replaces ref unless o is older, and tells whether somebody has cut the file since.
func (n *known) setObject(ino ashlar.Inode, o *wire.Object) (cut bool) {
	r := n.ref
	if r == nil {
		n.ref = &Ref{Object: *o, Owner: ino, Unsynced: n.unsynced}
		return false
	}
	switch {
	case o.Layer < r.Layer: // a file's next layer has a higher number
		return false
	case o.Layer == r.Layer && (o.Gen < r.Gen || o.Gen == r.Gen && coverage(o) < coverage(&r.Object)):
		return false
	case o.Layer == r.Layer && o.Gen == r.Gen && coverage(o) == coverage(&r.Object) && o.Grant == r.Grant:
		return false
	}
	n.ref = &Ref{Object: *o, Owner: ino, Hint: r.Hint, Unsynced: n.unsynced}
	return r.Layer != o.Layer || r.Gen != o.Gen
}

// setOrigin takes over what new chunks note of the file: its attributes, and
// its name if the leader says it.
func (n *known) setOrigin(hint string) {
	ref := *n.ref
	ref.UID, ref.GID, ref.Mode = n.attr.UID, n.attr.GID, n.attr.Mode
	if hint != "" {
		ref.Hint = hint
	}
	if old := n.ref; ref.UID != old.UID || ref.GID != old.GID || ref.Mode != old.Mode || ref.Hint != old.Hint {
		n.ref = &ref
	}
}

// coverage is how many chunks an object's layout covers.
func coverage(o *wire.Object) uint64 {
	switch {
	case len(o.Layout.Segments) == 0:
		return 0
	case o.Layout.Limit == 0:
		return 1 << 32
	}
	return uint64(o.Layout.Limit)
}

// stored is what is known of the data in the object. inode.mu guards it.
type stored struct {
	plain   uint64 // plain writebacks finished so far
	synced  uint64 // value of plain that a Sync has covered
	whole   bool   // a Sync covered everything at some time, and no other client changed the file since
	bounded bool   // nothing of it lies beyond the end of the file
	foreign uint64 // changes by others seen so far, or that they could make
	pattern syncPattern

	rewriting bool // it was truncated to zero here, and the new content is to be synced at close
}

// failed is what could not be written, and who was told. inode.mu guards it.
type failed struct {
	n          uint64 // failures so far
	last       error
	unreported bool // nobody was told the last: handles opened from now on report it, too
	// reported is the value of n when a failure last reached a caller. FS.Sync reports later ones.
	reported uint64
}

// alreadyReported returns how many a handle need not tell that is opened now.
func (f *failed) alreadyReported() uint64 {
	if f.unreported {
		return f.n - 1
	}
	return f.n
}

// takeUnreported returns the last failure if no caller has seen it, and marks it as reported.
func (f *failed) takeUnreported() error {
	if f.reported == f.n {
		return nil
	}
	f.reported = f.n
	return f.last
}

// pending tells whether something was written here and is not committed.
func (i *inode) pending() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.unsaved.changed || i.writebacks.left > 0 || i.dirty.bytes > 0
}

// merge takes in what the leader says of the inode. Answers may arrive out of
// order: an older one is ignored. own says that the answer is to a change of
// data, size or mtime made here. mu must not be held.
func (i *inode) merge(e *wire.Entry, own bool) {
	i.mu.Lock()
	if i.known.valid && wire.InSnapshot(i.id) && e.Attr.Gen != i.known.attr.Gen {
		// The snapshot was deleted, and a new one has its slot. Handle.intact fails for the old handles.
		i.known.valid, i.known.ref = false, nil
	}
	old := i.known.attr.Version
	newer := !i.known.valid || e.Attr.Version > old || e.Attr.Version == old && e.Attr.Ctime >= i.known.attr.Ctime
	if newer {
		if i.known.valid && e.Attr.Version > old && !(own && e.Attr.Version == old+1) {
			i.stored.whole = false
			i.stored.foreign++
		}
		if r := &i.recovery; own && r.suspended != nil && e.Attr.Version == r.base.Version+1 {
			r.base = spool.ContentOf(&e.Attr)
		}
		// A change of metadata must move the ctime that is shown, even if this clock is ahead of the leader's.
		hidden := e.Attr.Version == old && e.Attr.Ctime > i.known.attr.Ctime && e.Attr.Ctime <= i.unsaved.mtime
		i.known.attr, i.known.valid = e.Attr, true
		if hidden {
			i.advanceShownTime()
		}
		i.place(&e.Object, e.Hint)
		i.spoolDeleted()
	}
	i.mu.Unlock()
}

// place takes in where the data is, and the name that new chunks note if that is known. mu
// must be held.
func (i *inode) place(o *wire.Object, hint string) {
	before := i.known.ref
	if i.known.setObject(i.id, o) {
		i.wasCut()
	}
	if ref := i.known.ref; ref != before { // nobody else has it yet
		ref.Expires = i.fs.o.Clock.Now().Add(i.fs.o.ObjectLifetime)
	}
	i.known.setOrigin(hint)
}

// wasCut forgets how far writes reached that were in the object before
// somebody cut it: what the new size does not tell of them is gone. Those not
// written yet will be. mu must be held.
func (i *inode) wasCut() {
	if i.recovery.suspended != nil && i.unsaved.changed && i.unsaved.there > i.known.attr.Size {
		i.recovery.moved = true
	}
	i.unsaved.resetEnd()
	for _, list := range i.writebacks.m {
		for _, r := range list {
			i.unsaved.end = max(i.unsaved.end, r.end())
		}
	}
	i.dirty.m.Reverse(func(_ uint64, e *extent) bool {
		i.unsaved.end = max(i.unsaved.end, e.end())
		return false
	})
}

// view is the attributes with what was done here and not committed.
func (i *inode) view() ashlar.Attr {
	i.mu.Lock()
	defer i.mu.Unlock()
	a := i.known.attr
	i.unsaved.show(&a)
	return a
}

// stamp returns the time of a write. It is after that of the change before, whose clock may have been
// ahead: clients of NFS tell by it that there was one. mu must be held.
func (i *inode) stamp() int64 {
	a := i.known.attr
	i.unsaved.show(&a)
	return max(i.fs.Now(), a.Ctime+2) // leaves space for a provisional ctime
}

// size is the file's size as seen here. mu must be held.
func (i *inode) size() uint64 {
	if i.unsaved.changed {
		return max(i.known.attr.Size, i.unsaved.end)
	}
	return i.known.attr.Size
}

// fail records an error for every open handle. Caches above still have what was written,
// and drop it: others see what is in the object. mu must be held.
func (i *inode) fail(err error) {
	i.failed.n, i.failed.last = i.failed.n+1, err
	i.abandonSpooled()
	if i.fs.o.Drop != nil {
		i.fs.Dropping(i.id, metacache.Span{})
	}
}

// failures returns how many there were so far.
func (i *inode) failures() uint64 {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.failed.n
}

// refresh asks the leader for the inode's present state.
func (i *inode) refresh(ctx context.Context) error {
	var e wire.Entry
	asked := i.fs.o.Clock.Now()
	if err := i.fs.Do(ctx, ashlar.Cred{Checked: true}, &wire.GetAttr{Inode: i.id}, &e); err != nil {
		return err
	}
	i.merge(&e, false)
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.known.ref.Expired(asked) || i.known.ref.Grant != e.Object.Grant {
		i.place(&e.Object, e.Hint) // merge skips it if the attributes here are newer
		ref := *i.known.ref
		ref.Expires = asked.Add(i.fs.o.ObjectLifetime)
		i.known.ref = &ref
	}
	return nil
}

// withObject calls f with the inode's object, again when it turns out to be of
// another generation (I-10) or too small for [off, off+n), until ctx ends.
func (i *inode) withObject(ctx context.Context, off, n uint64, grow bool, f func(*Ref) error) error {
	for pause := background.NewBackoff(); ; {
		i.mu.Lock()
		ref := i.known.ref
		i.mu.Unlock()
		err := f(ref)
		switch {
		case errors.Is(err, ashlar.WrongGeneration):
			err = i.refresh(ctx)
		case errors.Is(err, ashlar.ErrBeyondLayout) && grow:
			err = i.grow(ctx, ref, off, n)
		default:
			return err
		}
		if err != nil {
			return err
		}
		i.mu.Lock()
		same := i.known.ref == ref
		i.mu.Unlock()
		if same { // a cut is under way: its outcome is not known to the leader yet
			if err := i.fs.work.Pause(ctx, &pause); err != nil {
				return err
			}
		}
	}
}

// grow asks for a layout that covers [off, off+n).
func (i *inode) grow(ctx context.Context, ref *Ref, off, n uint64) error {
	if len(ref.Layout.Segments) == 0 {
		if waited, err := i.fs.FlushChanges(ctx, i.id); waited {
			return err // it is known now where its data is
		}
	}
	var chunk uint32
	if l := &ref.Layout; l.ChunkSize > 0 {
		chunk = max(uint32((off+max(n, 1)-1)/uint64(l.ChunkSize)), l.Limit)
	}
	var e wire.Entry
	err := i.fs.Do(ctx, ashlar.Cred{Checked: true}, &wire.Grow{Inode: i.id, Layer: ref.Layer, Chunk: chunk}, &e)
	if errors.Is(err, ashlar.WrongGeneration) {
		return i.refresh(ctx)
	}
	if err == nil {
		i.merge(&e, false)
	}
	return err
}
