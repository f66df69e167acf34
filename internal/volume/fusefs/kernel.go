package fusefs

import (
	"errors"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

// The kernel keeps attributes and names for as long as the leases they are
// known under surely hold, and is told to drop them when one is given back.
//
// Attributes and pages of an inode it drops at once: pages that are being read
// or written when that is done. To drop a name it takes the lock of the
// directory, which it also holds while a name there is being changed through
// this mount; such a change may itself wait for another session's lease, and
// that session for ours. Then nobody waits for names: a new epoch makes the
// kernel ask for all of them again. One that knows no epochs (before Linux 6.16)
// asks only for the attributes of what the names lead to, and for the names as
// soon as the lock is free.
//
// A name that is dropped for good is not only asked for again: what is mounted there or
// below is unmounted, who stands in the directory can not tell where that is, and an open
// file is called deleted (/proc/PID/fd). An overlay (overlayfs) that has found it in a layer
// says ESTALE from then on (ovl_revalidate_real in fs/overlayfs/super.c). So names of
// directories and of open files are only made to be asked for, and all are while something is
// mounted within this mount, or if there have been layers of overlays; then there is no new
// epoch either, which drops for good, too. An answer about such a name that was under way may
// still be taken in, so it is made to be asked for twice.

// namesMax is how many names are dropped one by one; with more a new epoch is
// less to do, although the kernel asks for names of other directories, too.
const namesMax = 256

// namesTimeout is how long that may take.
const namesTimeout = 2 * time.Millisecond

// drop makes the kernel drop data that it holds of an inode or, with 0, all;
// it is file.Options.Drop.
func (f *filesystem) drop(ino ashlar.Inode, off, n uint64) {
	if ino == 0 {
		f.newEpoch()
		return
	}
	f.dropped.add(ino, f.fs.IsOpen)
	switch {
	case n > 0:
		f.dropData(ino, off, n)
		return
	}
	f.dropNames(ino)
	f.dropNamesTo(ino)
	if f.dropData(ino, 0, 0) != fuse.ENOENT || !f.recentReplies.lastKnown(ino) {
		return
	}
	tick := time.NewTicker(recentReplyPause)
	defer tick.Stop()
	for f.recentReplies.lastKnown(ino) && f.dropData(ino, 0, 0) == fuse.ENOENT { // it is being told of it just now
		<-tick.C
	}
}

func (f *filesystem) dropNames(dir ashlar.Inode) {
	names, busy := f.shown.take(dir)
	f.dropSome(dir, names, busy)
}

// dropNamesTo has the kernel ask for the names that lead to an inode whose attributes
// others may change. It asks for those by itself before it opens a file, but not when it
// looks whether the caller is the owner, who may chmod, or unlink in a sticky directory
// (setattr_prepare in fs/attr.c, check_sticky in fs/namei.c).
func (f *filesystem) dropNamesTo(ino ashlar.Inode) {
	for at, n := range f.shown.takeTo(ino) {
		f.dropSome(at.dir, map[string]shownName{at.name: n}, nil)
	}
}

// dropSome makes the kernel drop names of a directory; busy is closed when names are
// changed there.
func (f *filesystem) dropSome(dir ashlar.Inode, names map[string]shownName, busy <-chan struct{}) {
	if len(names) == 0 {
		return
	}
	f.former.noteAll(dir, names)
	if len(names) > namesMax && f.newEpoch() {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		f.dropEach(dir, names)
	}()
	// The lock may also be held by somebody of whom nothing is known here yet: by
	// a rename that waits for the lock of its other directory.
	timeout := time.NewTimer(namesTimeout)
	defer timeout.Stop()
	select {
	case <-done:
		return
	case <-busy:
	case <-timeout.C:
	}
	if f.newEpoch() {
		return
	}
	for _, n := range names {
		if n.ino != 0 {
			f.dropAttr(n.ino)
		}
	}
}

// moved is told what the kernel is about to be told was renamed: it moves the name then,
// and holds it for as long as before. Both directories must be under change.
func (f *filesystem) moved(a *ashlar.Attr, from, to place, exchange bool) {
	if f.former.forget(a.Inode) {
		f.dropAttr(a.Inode) // the kernel may have moved a shadow, and changed the times of that
	}
	n, held := f.shown.move(from, to, exchange)
	if held && f.fs.View().Leads(to.dir, to.name, a.Inode) {
		return
	}
	f.former.note(a.Inode, to)
	// What was told to drop the old name may not have found it yet. This waits for the
	// lock that the kernel has until it has moved the name.
	n.ino, n.dir = a.Inode, a.Type == ashlar.TypeDir
	go f.dropEach(to.dir, map[string]shownName{to.name: n})
}

// dropEach makes the kernel drop names one by one, or ask for them.
func (f *filesystem) dropEach(dir ashlar.Inode, names map[string]shownName) {
	s := f.server.Load()
	if s == nil {
		return
	}
	lastKnown := map[string]time.Time{}
	last := time.Time{}
	mounted := f.below.found()
	for name, n := range names { // ENOENT: it does not hold that any more
		keep := mounted || n.dir || f.fs.IsOpen(n.ino)
		if !keep || !f.device.expire(f.node(dir), name) {
			s.EntryNotify(f.node(dir), name)
		} else if at := began.Add(n.at); time.Since(at) < recentReplyAge {
			lastKnown[name] = at
			if at.After(last) {
				last = at
			}
		}
	}
	if len(lastKnown) == 0 {
		return
	}
	again := func() {
		for name := range lastKnown {
			f.device.expire(f.node(dir), name)
		}
	}
	if wait := answerTime - time.Since(last); wait > 0 {
		<-time.After(wait)
		again()
	}
	time.AfterFunc(recentReplyAge, again)
}

// newEpoch has the kernel ask again for every name, if it can and there is nothing
// that it would unmount.
func (f *filesystem) newEpoch() bool { return !f.below.found() && f.device.newEpoch() }

// dropData makes the kernel drop pages, and attributes with them. It waits for
// reads of those pages that are under way.
func (f *filesystem) dropData(ino ashlar.Inode, off, n uint64) fuse.Status {
	s := f.server.Load()
	if s == nil {
		return fuse.OK
	}
	return s.InodeNotify(f.node(ino), int64(off), int64(n))
}

// dropAttr makes the kernel ask for an inode's attributes again.
func (f *filesystem) dropAttr(ino ashlar.Inode) fuse.Status {
	s := f.server.Load()
	if s == nil {
		return fuse.ENOENT
	}
	return s.InodeNotify(f.node(ino), -1, 0)
}

// recentReplies is what inodes the kernel was told of lately. Of one that it does not
// know yet it can drop nothing, and then takes in what it is being told.
type recentReplies struct {
	mu sync.Mutex
	m  map[ashlar.Inode]time.Time
}

const (
	// recentReplyAge is how long an answer may take from here to the kernel.
	recentReplyAge = 100 * time.Millisecond
	// answerTime is how long it takes as a rule.
	answerTime = time.Millisecond
	// recentReplyPause is the pause before the kernel is told again to drop it.
	recentReplyPause = time.Millisecond
	// recentRepliesMax is how many inodes are remembered before old ones are looked for.
	recentRepliesMax = 1024
)

// add notes that the kernel is about to be told of an inode.
func (t *recentReplies) add(ino ashlar.Inode) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.m == nil {
		t.m = map[ashlar.Inode]time.Time{}
	}
	if n := len(t.m); n >= recentRepliesMax && n&(n-1) == 0 {
		for k, at := range t.m {
			if now.Sub(at) > recentReplyAge {
				delete(t.m, k)
			}
		}
	}
	t.m[ino] = now
}

// forgotten notes that the kernel had taken in all it was told.
func (t *recentReplies) forgotten(ino ashlar.Inode) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.m, ino)
}

// lastKnown tells whether the kernel may not have taken in yet what it was told.
func (t *recentReplies) lastKnown(ino ashlar.Inode) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	at, ok := t.m[ino]
	return ok && time.Since(at) < recentReplyAge
}

// keepAttr is how long the kernel may keep an inode's attributes. Those that the
// leader does not know yet change when it does.
func (f *filesystem) keepAttr(v file.View, ino ashlar.Inode) time.Duration {
	if f.fs.Pending(ino) {
		return 0
	}
	return min(f.o.AttrTimeout, v.Keep(ino))
}

// keepShownAttr is keepAttr for attributes of an inode that the kernel knows: none
// if others are known under the lease that is held now. An answer that was under
// way while the lease was given back and got anew may be older than that.
func (f *filesystem) keepShownAttr(v file.View, a *ashlar.Attr) time.Duration {
	d := f.keepAttr(v, a.Inode)
	if d > 0 && !current(v, a) {
		return 0
	}
	return d
}

// keepNewAttr is keepAttr for an answer that may tell the kernel of the inode
// for the first time. It is noted before it is looked whether it may be kept: a
// lease that is given back in between is not missed. An answer that took its time
// may be older than the lease that is held now.
func (f *filesystem) keepNewAttr(v file.View, a *ashlar.Attr) time.Duration {
	if !current(v, a) {
		return 0
	}
	f.recentReplies.add(a.Inode)
	if !current(v, a) {
		return 0
	}
	return f.keepAttr(v, a.Inode)
}

// current tells whether attributes are those known here under a lease.
func current(v file.View, a *ashlar.Attr) bool {
	known, ok := v.Known(a.Inode)
	return ok && known.Version == a.Version && known.Ctime == a.Ctime
}

// keepName is how long the kernel may keep a name, noted likewise.
func (f *filesystem) keepName(v file.View, dir ashlar.Inode, name string, a *ashlar.Attr) time.Duration {
	left := min(v.Keep(dir), v.Keep(a.Inode))
	d := min(f.o.EntryTimeout, left)
	if d <= 0 || !v.Leads(dir, name, a.Inode) {
		return 0
	}
	// It counts from when the answer is there, which is before left is over.
	if !f.shown.add(dir, name, a, d+left) || !v.Leads(dir, name, a.Inode) {
		return 0
	}
	return min(d, v.Keep(dir), v.Keep(a.Inode))
}

// absentMax is how long the kernel keeps that a name is not there.
const absentMax = time.Second

// keepAbsent is keepName of a name that is not there, by the error of who looked it up. Most are
// asked for once, before they are made: only what is asked for again is kept. SQLite looks for
// a journal before every SELECT. It has to be dropped while the directory is locked, and so only a
// new epoch will do.
func (f *filesystem) keepAbsent(dir ashlar.Inode, name string, err error) time.Duration {
	if !errors.Is(err, ashlar.NotExist) || !f.missed.again(dir, name) || !f.device.epochs.Load() || f.below.found() {
		return 0
	}
	v := f.fs.View()
	left := v.Keep(dir)
	d := min(f.o.EntryTimeout, absentMax, left)
	if d <= 0 || !v.Leads(dir, name, 0) || !f.shown.add(dir, name, &ashlar.Attr{}, d+left) || !v.Leads(dir, name, 0) {
		return 0
	}
	return min(d, v.Keep(dir))
}

// missed is names that were looked up lately and not there, each by its hash.
type missed [1024]atomic.Uint64

var missedSeed = maphash.MakeSeed()

// again notes a name, and tells whether it was noted before.
func (m *missed) again(dir ashlar.Inode, name string) bool {
	h := maphash.Comparable(missedSeed, place{dir, name})
	return m[h%uint64(len(m))].Swap(h) == h
}
