package file

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Locks of files are granted by the masters, or here for who has a file to itself
// (grants.go). What is kept in any case is which handles an owner has locked through: to
// release the remaining locks when they are closed, and to fail them when the locks cannot be
// recovered after an expired session (relock.go).
//
// A lock makes others' data visible: before one is given up that others can have, what was
// written under it is in the object and committed, and whoever is granted one learns
// the file's version with it and drops what is older.

// locker is an owner of locks of one file.
type locker struct {
	class wire.LockClass
	owner uint64
}

// waitIDs numbers requests that wait, in all sessions of the process.
var waitIDs atomic.Uint64

// NextWait returns a number for a request that waits, higher than any before.
func NextWait() uint64 { return waitIDs.Add(1) }

// errLockLost is what a handle reports whose locks went with the session.
var errLockLost = ashlar.E("lock", ashlar.IO, "", errors.New("the session expired, and the locks of this file handle were released; close and reopen the file"))

// holding is what is known of a locker's locks.
type holding struct {
	through   map[*Handle]bool
	exclusive bool // it may hold one that is
}

// lockers is who may hold locks of a file. inode.mu guards it.
type lockers map[locker]*holding

// note notes that an owner may hold locks through a handle, and returns whether that was
// noted before.
func (m lockers) note(o locker, h *Handle) (known bool) {
	k := m[o]
	if k == nil {
		k = &holding{through: map[*Handle]bool{}}
		m[o] = k
	}
	known = k.through[h]
	k.through[h] = true
	return known
}

// forget takes note back: nothing was granted.
func (m lockers) forget(o locker, h *Handle) {
	k := m[o]
	if k == nil {
		return
	}
	if delete(k.through, h); len(k.through) == 0 {
		delete(m, o)
	}
}

// through returns who may hold locks through a handle, in order.
func (m lockers) through(h *Handle) (all []locker) {
	for o, k := range m {
		if k.through[h] {
			all = append(all, o)
		}
	}
	slices.SortFunc(all, func(a, b locker) int { return cmp.Or(cmp.Compare(a.class, b.class), cmp.Compare(a.owner, b.owner)) })
	return all
}

// lose fails handles through which an owner held locks.
func (m lockers) lose(o locker) {
	if k := m[o]; k != nil {
		for h := range k.through {
			h.broken.Store(true)
		}
	}
}

// intact refuses a handle that lost locks, or whose snapshot has been replaced.
func (h *Handle) intact() error {
	if h.broken.Load() {
		return errLockLost
	}
	if wire.InSnapshot(h.i.id) && h.i.view().Gen != h.gen {
		return ashlar.E("read", ashlar.Stale, "", errors.New("the file's snapshot has been deleted"))
	}
	return nil
}

// CheckLocks waits for the recovery from an expired session, and fails if locks that were held through
// the handle are lost.
func (h *Handle) CheckLocks(ctx context.Context) error { return cmp.Or(h.i.resumed(ctx), h.intact()) }

// SetLock sets, changes or clears a lock at once; granted is false if others
// are in the way. The inode is filled in.
func (h *Handle) SetLock(ctx context.Context, l wire.Lock) (granted bool, err error) {
	l.Inode = h.i.id
	if l.Type == wire.Unlocked {
		return true, h.unlock(ctx, l)
	}
	if err := h.show(ctx, &l); err != nil {
		return false, err
	}
	if err := h.intact(); err != nil {
		return false, err
	}
	known := h.noteLock(&l)
	var r *wire.LockReply
	if err := h.asking(ctx, func() (err error) { r, err = h.i.fs.grants.set(ctx, &l); return err }); err != nil {
		return false, err
	}
	if !r.Granted && !known {
		h.forgetLock(&l)
	}
	return r.Granted, h.granted(&l, r)
}

// asking repeats a lock request that an expired session interrupts, unless the handle lost its locks.
func (h *Handle) asking(ctx context.Context, request func() error) error {
	for {
		if err := h.CheckLocks(ctx); err != nil {
			return err
		}
		if err := request(); !errors.Is(err, errAskAgain) {
			return err
		}
	}
}

// WaitLock sets a lock as soon as nobody is in the way. When ctx ends first, the
// request is withdrawn; if the lock was granted at the same time, that is no
// error.
func (h *Handle) WaitLock(ctx context.Context, l wire.Lock) error {
	l.Inode = h.i.id
	if err := h.show(ctx, &l); err != nil {
		return err
	}
	known := h.noteLock(&l)
	var r *wire.LockReply
	if err := h.asking(ctx, func() (err error) { r, err = h.i.fs.grants.wait(ctx, &l); return err }); err != nil {
		if !known {
			h.forgetLock(&l)
		}
		return err
	}
	return h.granted(&l, r)
}

// granted takes in an answer.
func (h *Handle) granted(l *wire.Lock, r *wire.LockReply) error {
	if r.Granted {
		h.noteLock(l) // a release may have been under way
		h.wasGranted(l)
		for k := range r.Entries {
			h.i.merge(&r.Entries[k], false)
		}
	}
	return h.intact()
}

// TestLock tells what is in the way of a lock.
func (h *Handle) TestLock(ctx context.Context, l wire.Lock) (r *wire.TestLockReply, err error) {
	l.Inode = h.i.id
	err = h.asking(ctx, func() (err error) { r, err = h.i.fs.grants.test(ctx, &l); return err })
	return r, err
}

// GivesUp tells whether to set a lock may give up an exclusive one of a file that others
// may look at without asking: then the kernel is to write what was stored through mappings.
func (h *Handle) GivesUp(l *wire.Lock) bool {
	gives, alone := h.givesUp(l)
	return gives && !alone
}

// LocksAtOnce tells whether a lock can, as it seems, be set or refused without waiting for anybody.
func (h *Handle) LocksAtOnce(l *wire.Lock) bool {
	gives, alone := h.givesUp(l)
	return h.i.fs.grants.here(h.i.id) && (!gives || alone && !h.i.pending())
}

// TestsAtOnce reports whether TestLock can probably be answered without waiting.
func (h *Handle) TestsAtOnce() bool {
	g := &h.i.fs.grants
	return g.neverLocked(h.i.id) || g.here(h.i.id)
}

// givesUp tells whether to set a lock may give up an exclusive one, and whether whoever looks
// at the file then has to ask for it here.
func (h *Handle) givesUp(l *wire.Lock) (gives, alone bool) {
	if l.Type == wire.Exclusive {
		return false, false
	}
	if gives, here := h.i.fs.grants.givesUp(h.i.id, l); here {
		return gives, h.i.fs.Keeps(h.i.id) && h.i.fs.Holds(h.i.id) == wire.LeaseExclusive
	}
	h.i.mu.Lock()
	defer h.i.mu.Unlock()
	k := h.i.lockers[locker{l.Class, l.Owner}]
	return k != nil && k.exclusive, false
}

// show puts what was written under a lock that may be given up where others
// find it, also if this client is lost: they may have been told by other means that it is
// there. That this fails is reported where failed writes are, and does not
// keep the lock.
func (h *Handle) show(ctx context.Context, l *wire.Lock) error {
	gives, alone := h.givesUp(l)
	if !gives {
		return nil
	}
	return h.showAll(ctx, alone)
}

// showAll is show where one is given up.
func (h *Handle) showAll(ctx context.Context, alone bool) error {
	if err := h.i.patched(ctx); err != nil && ctx.Err() != nil {
		return err
	}
	if !h.i.pending() {
		return nil
	}
	if err := h.i.flush(ctx, false); err != nil {
		return err
	}
	if alone && !h.i.longer() { // the times follow
		return nil
	}
	if err := h.i.commit(ctx); err != nil && ctx.Err() != nil {
		return err
	}
	return nil
}

// longer tells whether the file was written to beyond the end that the leader knows.
func (i *inode) longer() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.unsaved.changed && i.unsaved.end > i.known.attr.Size
}

// unlock clears a range.
func (h *Handle) unlock(ctx context.Context, l wire.Lock) error {
	if err := h.show(ctx, &l); err != nil {
		return err
	}
	for { // also through a handle that lost locks: the owner may have others
		if _, err := h.i.fs.grants.set(ctx, &l); !errors.Is(err, errAskAgain) {
			return cmp.Or(err, h.intact())
		}
	}
}

// ReleaseOwner clears all POSIX locks that an owner holds of the file: one of
// its descriptors was closed.
func (h *Handle) ReleaseOwner(ctx context.Context, owner uint64) error {
	return h.release(ctx, locker{wire.LockPOSIX, owner})
}

// release clears an owner's locks. If ctx ends first that goes on behind: nobody will ask again.
func (h *Handle) release(ctx context.Context, o locker) error {
	l := wire.Lock{Inode: h.i.id, Class: o.class, Owner: o.owner, End: wire.LockEnd}
	err := h.show(ctx, &l)
	if err != nil && ctx.Err() == nil {
		return err
	}
	h.i.mu.Lock()
	_, held := h.i.lockers[o]
	delete(h.i.lockers, o)
	h.i.mu.Unlock()
	if !held {
		return err
	}
	if err == nil {
		err = h.unlock(ctx, l)
	}
	if err != nil && ctx.Err() != nil {
		h.i.fs.grants.owe(l.Inode, func(ctx context.Context) {
			if h.showAll(ctx, false) == nil {
				_ = h.unlock(ctx, l) // it fails only if the locks are gone
			}
		})
	}
	return err
}

// releaseAll clears what is left of locks made through the handle.
func (h *Handle) releaseAll(ctx context.Context) error {
	h.i.mu.Lock()
	left := h.i.lockers.through(h)
	h.i.mu.Unlock()
	var first error
	for _, o := range left {
		if err := h.release(ctx, o); err != nil && first == nil {
			first = err
		}
	}
	return first
}

// noteLock notes that an owner may hold locks through the handle, and returns
// whether that was noted before.
func (h *Handle) noteLock(l *wire.Lock) (known bool) {
	h.i.mu.Lock()
	defer h.i.mu.Unlock()
	if h.i.lockers == nil {
		h.i.lockers = lockers{}
	}
	return h.i.lockers.note(locker{l.Class, l.Owner}, h)
}

// wasGranted notes that an owner may hold an exclusive lock.
func (h *Handle) wasGranted(l *wire.Lock) {
	h.i.mu.Lock()
	defer h.i.mu.Unlock()
	if k := h.i.lockers[locker{l.Class, l.Owner}]; k != nil && l.Type == wire.Exclusive {
		k.exclusive = true
	}
}

// forgetLock takes noteLock back: nothing was granted.
func (h *Handle) forgetLock(l *wire.Lock) {
	h.i.mu.Lock()
	defer h.i.mu.Unlock()
	h.i.lockers.forget(locker{l.Class, l.Owner}, h)
}

// loseLocksOf fails handles through which the owners held locks.
func (i *inode) loseLocksOf(owners ...locker) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, o := range owners {
		i.lockers.lose(o)
	}
}
