package client

import (
	"context"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Locks of files are those of the kernel's open file descriptions: a File holds
// them, they are seen by fcntl(2) in every mount, and closing the File gives
// them up. Lock and its like take the whole file as flock(2) does, which sees
// no other sort.
//
// When the client's session expires, other clients can take its locks. If none has
// locked or changed the file by the time the client is back, it gets its locks
// again. Otherwise every later call on a File that held one fails with [ashlar.IO].

// ToEnd is the length of a lock range that extends to the end of the file, even if the file grows.
const ToEnd = 0

// owners numbers open files as owners of locks.
var owners atomic.Uint64

// lockRange makes a lock of a range.
func (f *File) lockRange(op string, t wire.LockType, off, n int64) (wire.Lock, error) {
	if err := f.check(op); err != nil {
		return wire.Lock{}, err
	}
	if off < 0 || n < 0 || n > 0 && off > wire.LockEnd-(n-1) {
		return wire.Lock{}, pathError(op, f.name, refuse(ashlar.Invalid))
	}
	l := wire.Lock{Class: wire.LockOFD, Type: t, Owner: f.owner(), Start: uint64(off), End: wire.LockEnd}
	if n > 0 {
		l.End = uint64(off + n - 1)
	}
	return l, nil
}

// owner returns the file's number as an owner, given out when first needed.
func (f *File) owner() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.locker == 0 {
		f.locker = owners.Add(1)
	}
	return f.locker
}

func lockType(exclusive bool) wire.LockType {
	if exclusive {
		return wire.Exclusive
	}
	return wire.Shared
}

// LockRange locks n bytes starting at offset off. It waits until conflicting locks are released or
// ctx ends. The lock is an open file description (OFD) lock: fcntl(2) sees it on every mount, and
// closing the File releases it.
func (f *File) LockRange(ctx context.Context, off, n int64, exclusive bool) error {
	l, err := f.lockRange("lock", lockType(exclusive), off, n)
	if err == nil {
		err = pathError("lock", f.name, f.h.WaitLock(ctx, l))
	}
	return err
}

// TryLockRange is like [File.LockRange], but does not wait. It reports whether it acquired the
// lock.
func (f *File) TryLockRange(ctx context.Context, off, n int64, exclusive bool) (bool, error) {
	l, err := f.lockRange("lock", lockType(exclusive), off, n)
	if err != nil {
		return false, err
	}
	ok, err := f.h.SetLock(ctx, l)
	return ok, pathError("lock", f.name, err)
}

// UnlockRange unlocks n bytes starting at offset off. The next client that locks the range sees all
// data that was written before the call.
func (f *File) UnlockRange(ctx context.Context, off, n int64) error {
	l, err := f.lockRange("unlock", wire.Unlocked, off, n)
	if err == nil {
		_, err = f.h.SetLock(ctx, l)
		err = pathError("unlock", f.name, err)
	}
	return err
}

// flock makes a lock of the whole file.
func (f *File) flock(op string, t wire.LockType) (wire.Lock, error) {
	if err := f.check(op); err != nil {
		return wire.Lock{}, err
	}
	return wire.Lock{Class: wire.LockFlock, Type: t, Owner: f.owner(), End: wire.LockEnd}, nil
}

// Lock locks the whole file like flock(2). It waits until the lock is available or ctx ends. If the
// File already holds the lock in the other mode, that lock is released first. These locks do not
// conflict with the locks of [File.LockRange].
func (f *File) Lock(ctx context.Context, exclusive bool) error {
	l, err := f.flock("lock", lockType(exclusive))
	if err == nil {
		err = pathError("lock", f.name, f.h.WaitLock(ctx, l))
	}
	return err
}

// TryLock is like [File.Lock], but does not wait. It reports whether it acquired the lock.
func (f *File) TryLock(ctx context.Context, exclusive bool) (bool, error) {
	l, err := f.flock("lock", lockType(exclusive))
	if err != nil {
		return false, err
	}
	ok, err := f.h.SetLock(ctx, l)
	return ok, pathError("lock", f.name, err)
}

// Unlock releases the lock that [File.Lock] or [File.TryLock] acquired.
func (f *File) Unlock(ctx context.Context) error {
	l, err := f.flock("unlock", wire.Unlocked)
	if err == nil {
		_, err = f.h.SetLock(ctx, l)
		err = pathError("unlock", f.name, err)
	}
	return err
}
