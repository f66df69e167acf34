package host

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A tenant's locks are granted by the masters alone. Nothing is written out for them: clients send what they have before
// they unlock, and leases show it to everybody.

// Owner returns the number of an owner that a client has named. It is at least 1<<62, and never wire.LockDelegate.
func Owner(name []byte) uint64 {
	sum := sha256.Sum256(name)
	return binary.BigEndian.Uint64(sum[:])>>2 | 1<<62
}

// SetLock sets or clears a lock at once, unless others are in the way. Either way the value of n, if it has one, is put
// with that, and wire.ResultSize zeros after it.
func (t *Tenant) SetLock(ctx context.Context, l wire.Lock, n wire.Note) (granted bool, err error) {
	var r wire.LockReply
	err = t.h.ask(t.noting(ctx, n.Key, n.Value), t.term, &wire.SetLock{Lock: l}, &r)
	return r.Granted, err
}

// WaitLock sets a lock as soon as nobody is in the way, unless patience ends first, or too many wait. If the tenant is
// to go first the error is ErrMoved.
func (t *Tenant) WaitLock(ctx, patience context.Context, l wire.Lock) (granted bool, err error) {
	done, ok := t.mayWait()
	if !ok {
		return false, nil
	}
	defer done()
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(patience, cancel)()
	defer context.AfterFunc(t.going, cancel)()
	var r wire.LockReply
	id := file.NextWait()
	err = t.ask(waiting, &wire.WaitLock{ID: id, Lock: l}, &r)
	switch {
	case errors.Is(err, ashlar.NoLocks), errors.Is(err, ashlar.OutcomeUnknown), wire.IsDelegated(err): // it is not granted under this number
		return false, nil
	case err == nil || waiting.Err() == nil:
		return r.Granted, err
	}
	// It must not be granted after the turn: the tenant stays until the masters know, whatever becomes of the call.
	withdrawn := make(chan struct{})
	var last wire.LockReply
	var failed error
	t.h.mu.Lock()
	t.calls++
	t.h.mu.Unlock()
	go func() {
		defer t.Part()
		defer close(withdrawn)
		failed = t.ask(t.term.ctx, &wire.WaitLock{ID: id, Lock: l, Cancel: true}, &last)
	}()
	if !await(ctx, withdrawn) || !last.Granted && t.going.Err() != nil {
		return false, ErrMoved
	}
	return last.Granted, failed
}

// TestLock tells what is in the way of a lock.
func (t *Tenant) TestLock(ctx context.Context, l wire.Lock) (*wire.TestLockReply, error) {
	r := new(wire.TestLockReply)
	return r, t.ask(ctx, &wire.TestLock{Lock: l}, r)
}

// Holds tells whether an owner has locks of a file.
func (t *Tenant) Holds(ctx context.Context, ino ashlar.Inode, owner uint64) (bool, error) {
	var r wire.TenantAnswer
	err := t.ask(ctx, &wire.TestHeld{Inode: ino, Owner: owner}, &r)
	return r.Yes, err
}

// WatchLock waits until a lock is available, without taking it. It returns false if ctx ends first,
// if the tenant is leaving, or if the masters cannot watch the lock.
func (t *Tenant) WatchLock(ctx context.Context, l wire.Lock) (available bool) {
	done, ok := t.mayWait()
	if !ok {
		return false
	}
	defer done()
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.going, cancel)()
	m := wire.WaitLock{ID: file.NextWait(), Lock: l}
	err := t.ask(waiting, &wire.WatchLock{WaitLock: m}, &wire.LockReply{})
	if err != nil && waiting.Err() != nil {
		m.Cancel = true
		go func() { _ = t.h.ask(t.term.ctx, t.term, &m, &wire.LockReply{}) }() // otherwise it ends with the session
	}
	return err == nil
}
