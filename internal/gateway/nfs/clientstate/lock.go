package clientstate

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Only the masters grant a client's locks. No data is flushed for a lock, because clients send their writes before they
// unlock, and leases make the writes visible to all.

// Owner returns the number of an owner that a client has named. It is at least 1<<62, and never wire.LockDelegate.
func Owner(name []byte) uint64 {
	sum := sha256.Sum256(name)
	return binary.BigEndian.Uint64(sum[:])>>2 | 1<<62
}

// SetLock sets or clears a lock at once, unless others are in the way. Either way the value of n, if it has one, is put
// with that, and wire.ResultSize zeros after it.
func (rec *Record) SetLock(ctx context.Context, l wire.Lock, n wire.NFSEntry) (granted bool, err error) {
	var r wire.LockReply
	err = rec.manager.ask(rec.noting(ctx, n.Key, n.Value), rec.term, &wire.SetLock{Lock: l}, &r)
	return r.Granted, err
}

// WaitLock sets a lock as soon as it is available, unless patience ends first or too many requests wait. It returns
// ErrMoved if the record is released first.
func (rec *Record) WaitLock(ctx, patience context.Context, l wire.Lock) (granted bool, err error) {
	done, ok := rec.mayWait()
	if !ok {
		return false, nil
	}
	defer done()
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(patience, cancel)()
	defer context.AfterFunc(rec.going, cancel)()
	var r wire.LockReply
	id := file.NextWait()
	err = rec.ask(waiting, &wire.WaitLock{ID: id, Lock: l}, &r)
	switch {
	case errors.Is(err, ashlar.NoLocks), errors.Is(err, ashlar.OutcomeUnknown), wire.IsDelegated(err): // it is not granted under this number
		return false, nil
	case err == nil || waiting.Err() == nil:
		return r.Granted, err
	}
	// The lock must not be granted after the ownership has ended. The record therefore stays until the masters have
	// seen the cancellation, even if the call ends.
	withdrawn := make(chan struct{})
	var last wire.LockReply
	var failed error
	rec.manager.mu.Lock()
	rec.calls++
	rec.manager.mu.Unlock()
	go func() {
		defer rec.Part()
		defer close(withdrawn)
		failed = rec.ask(rec.term.ctx, &wire.WaitLock{ID: id, Lock: l, Cancel: true}, &last)
	}()
	if !await(ctx, withdrawn) || !last.Granted && rec.going.Err() != nil {
		return false, ErrMoved
	}
	return last.Granted, failed
}

// TestLock tells what is in the way of a lock.
func (rec *Record) TestLock(ctx context.Context, l wire.Lock) (*wire.TestLockReply, error) {
	r := new(wire.TestLockReply)
	return r, rec.ask(ctx, &wire.TestLock{Lock: l}, r)
}

// Holds tells whether an owner has locks of a file.
func (rec *Record) Holds(ctx context.Context, ino ashlar.Inode, owner uint64) (bool, error) {
	var r wire.NFSClientAnswer
	err := rec.ask(ctx, &wire.TestHeld{Inode: ino, Owner: owner}, &r)
	return r.Yes, err
}

// WatchLock waits until a lock is available, without taking it. It returns false if ctx ends first, if the record is
// being released, or if the masters cannot watch the lock.
func (rec *Record) WatchLock(ctx context.Context, l wire.Lock) (available bool) {
	done, ok := rec.mayWait()
	if !ok {
		return false
	}
	defer done()
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(rec.going, cancel)()
	m := wire.WaitLock{ID: file.NextWait(), Lock: l}
	err := rec.ask(waiting, &wire.WatchLock{WaitLock: m}, &wire.LockReply{})
	if err != nil && waiting.Err() != nil {
		m.Cancel = true
		go func() { _ = rec.manager.ask(rec.term.ctx, rec.term, &m, &wire.LockReply{}) }() // otherwise it ends with the session
	}
	return err == nil
}
