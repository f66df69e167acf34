package nfstest

import (
	"context"
	"errors"
	"time"
)

// ToEnd is the length of a lock that reaches to the end of every file.
const ToEnd = ^uint64(0)

// LockType is the type of a lock.
type LockType uint32

// The types of locks.
const (
	ReadLock LockType = 1 + iota
	WriteLock

	waited = 2 // is added to that of a lock that is waited for
)

// TryLock locks n bytes, or returns ErrDenied.
func (f *File) TryLock(ctx context.Context, t LockType, off, n uint64) error {
	if f.c.Version3() {
		return f.lock3(ctx, t, off, n)
	}
	return f.do(ctx, changes, opLock, func(q *call) {
		q.words(uint32(t), 0) // not reclaimed
		q.Uint64(off)
		q.Uint64(n)
		if f.lock != (stateID{}) {
			q.Bool(false)
			q.Fixed(f.lock[:])
			q.Uint32(0)
			return
		}
		q.Bool(true)
		q.Uint32(0)
		q.Fixed(f.open[:])
		q.Uint32(0)
		q.owner(f.owner)
	}, f.locked)
}

func (f *File) locked(r *reply) { copy(f.lock[:], r.Fixed(len(f.lock))) }

// Lock locks n bytes, and asks again for as long as others have them. With a back channel it asks
// when it is notified, and otherwise as seldom as Linux does.
func (f *File) Lock(ctx context.Context, t LockType, off, n uint64) error {
	poll, wake, key := delayFirst, make(chan struct{}, 1), lockWaiter{f.Attr.Handle, f.owner}
	if f.c.conf.Callbacks {
		poll = 30 * time.Second
	}
	f.c.waiters.Store(key, wake)
	defer f.c.waiters.Delete(key)
	for {
		if err := f.TryLock(ctx, t+waited, off, n); !errors.Is(err, ErrDenied) {
			return err
		}
		select {
		case <-wake:
		case <-time.After(poll):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Unlock commits what was written, and unlocks n bytes.
func (f *File) Unlock(ctx context.Context, off, n uint64) error {
	err := f.Sync(ctx)
	if f.c.Version3() {
		return errors.Join(err, f.unlock3(ctx, off, n))
	}
	if err != nil || f.lock == (stateID{}) {
		return err
	}
	return f.do(ctx, changes, opUnlock, func(q *call) {
		q.words(uint32(WriteLock), 0)
		q.Fixed(f.lock[:])
		q.Uint64(off)
		q.Uint64(n)
	}, f.locked)
}

// freeLocks gives up all locks, and their state id.
func (f *File) freeLocks(ctx context.Context) error {
	if f.lock == (stateID{}) {
		return nil
	}
	err := f.Unlock(ctx, 0, ToEnd)
	freed := f.c.do(ctx, changes, func(q *call) { q.op(opFreeStateID).Fixed(f.lock[:]) }, func(r *reply) { r.op(opFreeStateID) })
	if errors.Is(freed, ErrLost) { // it stood for nothing any more
		return err
	}
	return errors.Join(err, freed)
}
