package clientstate

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Delegate asks the masters to store and enforce a read delegation. Unless parent is 0, name must
// still refer to the file.
func (rec *Record) Delegate(ctx context.Context, n wire.NFSEntry, parent ashlar.Inode, name string) (granted bool, err error) {
	if rec.manager.opensForWriting(rec.term, n.Delegated()) {
		return false, nil
	}
	err = rec.ask(ctx, &wire.Delegate{Entry: n, Parent: parent, Name: name}, nil)
	if errors.Is(err, ashlar.Busy) || errors.Is(err, ashlar.Stale) {
		return false, nil
	}
	return err == nil, err
}

// opensForWriting reports whether a file has an open for writing that the masters may not know yet.
func (mgr *Manager) opensForWriting(m *term, ino ashlar.Inode) bool {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	for rec := range m.unlogged[ino] {
		for _, u := range rec.unlogged {
			if u.note.Inode == ino && u.note.Access&wire.ShareWrite != 0 {
				return true
			}
		}
	}
	return false
}

// RecallDelegations returns nil when a file has no delegations, and otherwise wire.ErrDelegated.
func (rec *Record) RecallDelegations(ctx context.Context, ino ashlar.Inode) error {
	return rec.ask(ctx, &wire.RecallDelegations{Inode: ino}, nil)
}

// WatchRecalls calls recall for each delegation that the masters recall, until ctx ends. recall must not block.
func (mgr *Manager) WatchRecalls(ctx context.Context, recall func(rec *Record, key uint64)) {
	for ctx.Err() == nil {
		r, err := mgr.nextRecalls(ctx)
		for _, d := range r.List {
			if rec := mgr.record(d.NFSClient); rec != nil {
				recall(rec, d.Key)
			}
		}
		if err != nil {
			clock.Sleep(ctx, clock.Real, failPause/2)
		}
	}
}

// nextRecalls waits for the masters' recalls, at most until the session expires.
func (mgr *Manager) nextRecalls(ctx context.Context) (r wire.DelegationRecalls, err error) {
	session, expired, err := mgr.masters.WaitSession(ctx)
	if err != nil {
		return r, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		await(ctx, expired)
		cancel()
	}()
	err = mgr.masters.DoIn(ctx, session, ashlar.Cred{Checked: true}, &wire.WatchDelegations{}, &r)
	return r, err
}

// record returns the record with an ID, or nil if this gateway does not own it.
func (mgr *Manager) record(id ashlar.SessionID) *Record {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	if mgr.now == nil {
		return nil
	}
	return mgr.now.byID[id]
}
