package host

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Delegate asks the masters to store and enforce a read delegation. Unless parent is 0, name must
// still refer to the file.
func (t *Tenant) Delegate(ctx context.Context, n wire.Note, parent ashlar.Inode, name string) (granted bool, err error) {
	if t.h.opensForWriting(t.term, n.Delegated()) {
		return false, nil
	}
	err = t.ask(ctx, &wire.Delegate{Note: n, Parent: parent, Name: name}, nil)
	if errors.Is(err, ashlar.Busy) || errors.Is(err, ashlar.Stale) {
		return false, nil
	}
	return err == nil, err
}

// opensForWriting reports whether a file has an open for writing that the masters may not know yet.
func (h *Host) opensForWriting(m *term, ino ashlar.Inode) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for t := range m.unlogged[ino] {
		for _, u := range t.unlogged {
			if u.note.Inode == ino && u.note.Access&wire.ShareWrite != 0 {
				return true
			}
		}
	}
	return false
}

// RecallDelegations returns nil when a file has no delegations, and otherwise wire.ErrDelegated.
func (t *Tenant) RecallDelegations(ctx context.Context, ino ashlar.Inode) error {
	return t.ask(ctx, &wire.RecallDelegations{Inode: ino}, nil)
}

// WatchRecalls calls recall for each delegation that the masters recall, until ctx ends. recall must not block.
func (h *Host) WatchRecalls(ctx context.Context, recall func(t *Tenant, key uint64)) {
	for ctx.Err() == nil {
		r, err := h.nextRecalls(ctx)
		for _, d := range r.List {
			if t := h.tenant(d.Tenant); t != nil {
				recall(t, d.Key)
			}
		}
		if err != nil {
			clock.Sleep(ctx, clock.Real, failPause/2)
		}
	}
}

// nextRecalls waits for the masters' recalls, at most until the session is lost.
func (h *Host) nextRecalls(ctx context.Context) (r wire.DelegationRecalls, err error) {
	session, lost, err := h.masters.WaitSession(ctx)
	if err != nil {
		return r, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		await(ctx, lost)
		cancel()
	}()
	err = h.masters.DoIn(ctx, session, ashlar.Cred{Checked: true}, &wire.WatchDelegations{Gateways: state.ExportSessions}, &r)
	return r, err
}

// tenant returns the tenant with an ID, or nil if it is not here.
func (h *Host) tenant(id ashlar.SessionID) *Tenant {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.now == nil {
		return nil
	}
	return h.now.byID[id]
}
