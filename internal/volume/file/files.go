package file

import (
	"fmt"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// files is the files that are open here. What is known of names and attributes asks it for
// theirs, and before a lease is given back for what was written under it.
type files struct {
	fs *FS
	mu sync.Mutex
	m  map[ashlar.Inode]*inode
	// unreported is errors of files that are not open, which nobody was told.
	unreported map[ashlar.Inode]error
}

// all returns the state of every open inode.
func (t *files) all() []*inode {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := make([]*inode, 0, len(t.m))
	for _, i := range t.m {
		out = append(out, i)
	}
	return out
}

// state returns the state of an inode if it is open here.
func (t *files) state(ino ashlar.Inode) *inode {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.m[ino]
}

func (t *files) Lock() { t.mu.Lock() }

func (t *files) Unlock() { t.mu.Unlock() }

func (t *files) IsOpen(ino ashlar.Inode) bool { return t.m[ino] != nil }

func (t *files) Registers(ino ashlar.Inode) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := t.m[ino]
	if i != nil {
		i.opens.registered = true
	}
	return i != nil
}

func (t *files) Take(e *wire.Entry, own bool) ashlar.Attr {
	i := t.state(e.Attr.Inode)
	if i == nil {
		return e.Attr
	}
	i.merge(e, own)
	return i.view()
}

func (t *files) TakeAttr(a ashlar.Attr, own bool) ashlar.Attr {
	i := t.state(a.Inode)
	if i == nil {
		return a
	}
	i.mu.Lock()
	ref := i.known.ref
	i.mu.Unlock()
	if ref == nil { // it is being opened
		return a
	}
	i.merge(&wire.Entry{Attr: a, Object: ref.Object}, own)
	return i.view()
}

func (t *files) Place(ino ashlar.Inode, o wire.Object, hint string) {
	i := t.state(ino)
	if i == nil {
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.known.valid {
		i.place(&o, hint)
	}
}

func (t *files) Attr(ino ashlar.Inode) (a ashlar.Attr, ok bool) {
	if i := t.state(ino); i != nil {
		a = i.view()
	}
	return a, a.Inode != 0 // an open that is under way knows nothing yet
}

func (t *files) Accessed(ino ashlar.Inode, was, at int64) {
	i := t.state(ino)
	if i == nil {
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.known.attr.Atime == was {
		i.known.attr.Atime = at
	}
}

func (t *files) Wanted(ino ashlar.Inode) {
	i := t.state(ino)
	if i == nil {
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.patches.waitNoMore()
}

func (t *files) IsMapped(ino ashlar.Inode) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := t.m[ino]
	return i != nil && i.opens.paged > 0
}

func (t *files) IsSizing(ino ashlar.Inode) bool {
	i := t.state(ino)
	return i != nil && i.caches.sizing.Load() > 0
}

func (t *files) IsWritten(ino ashlar.Inode) bool {
	i := t.state(ino)
	return i == nil || !i.pending()
}

func (t *files) Dropped(ino ashlar.Inode) {
	if i := t.state(ino); i != nil {
		i.caches.recalled.Store(int64(i.fs.o.Clock.Now()))
	}
}

func (t *files) ReturnLocks(ino ashlar.Inode) {
	t.fs.grants.giveBack(t.fs.work.Base, ino, metacache.ContendedFor)
}

func (t *files) Left(ino ashlar.Inode) {
	if i := t.state(ino); i != nil {
		i.leftToOthers()
	}
}

// WriteOut writes and commits what is buffered of a file. What can not be is lost,
// and the file's handles report it: nobody else waits for it. It is waited for
// what is in flight, which must not come after what others write next (I-7).
func (t *files) WriteOut(ino ashlar.Inode) {
	i := t.state(ino)
	if i == nil {
		return
	}
	for t.fs.work.Base.Err() == nil {
		ctx, cancel := t.fs.work.Context()
		err := i.flush(ctx, false)
		if err == nil {
			if err = i.commit(ctx); err != nil {
				i.abandon(err)
			}
			cancel()
			return
		}
		cancel() // writebacks in flight end in their own time
	}
}

// abandon gives up what was written and can not be committed.
func (i *inode) abandon(err error) {
	if i.fs.work.Base.Err() != nil {
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if !i.unsaved.changed {
		return
	}
	i.fs.o.Logger.Error("write lost: cannot commit the new file size, and other clients are waiting for the file", "inode", i.id, "err", err)
	i.fail(err)
	i.stored.bounded = false
	if i.writebacks.left == 0 && i.dirty.bytes == 0 {
		i.unsaved.forget()
	}
}

// keepUnreported remembers the error of a file whose last handle goes. files.mu must be
// held.
func (t *files) keepUnreported(i *inode) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.failed.unreported {
		t.unreported[i.id] = i.failed.last
	}
}

// unreportedErrors returns how many closed files have an unreported error.
func (t *files) unreportedErrors() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.unreported)
}

// mayOpen refuses to open a file for writing while the table of unreported errors is full.
func (t *files) mayOpen(flags Flags) error {
	if flags&Write == 0 || t.unreportedErrors() < unreportedLimit {
		return nil
	}
	err := fmt.Errorf("writing failed for %d files after they were closed, and no program has received those errors yet; read or remove the files listed in the"+
		" client's log, or mount the volume again", unreportedLimit)
	return ashlar.E("open", ashlar.IO, "", err)
}

// takeError returns, once, the error of a file that is not open.
func (t *files) takeError(ino ashlar.Inode) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	err := t.unreported[ino]
	delete(t.unreported, ino)
	return err
}
