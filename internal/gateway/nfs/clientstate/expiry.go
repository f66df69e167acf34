package clientstate

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A client that is idle for a lease keeps its locks and open files, and its record is marked as expired. The masters
// may remove an expired record at any time. So no call of the client is served until the masters have confirmed that
// the mark is removed.

// expiredTicks is after how many idle ticks an expired record is released to the masters: an hour. The client then
// needs a new session, as after a failover.
const expiredTicks = 60 * Ticks

// Holder is a ProtocolState whose client may have locks or open files.
type Holder interface {
	HasState() bool
}

// Revived reports whether the client's lease had expired before the calls that are in progress.
func (rec *Record) Revived() bool {
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	return rec.revived
}

// hasState reports whether the record is worth keeping after its lease. Manager.mu must not be held.
func (rec *Record) hasState() bool {
	g, is := rec.State.(Holder)
	return is && g.HasState()
}

// endLease handles a tick of a record whose client has been idle for a lease. Manager.mu must be held.
func (rec *Record) endLease(hasState bool) {
	switch {
	case rec.entered > 0 || rec.recording != nil || rec.going.Err() != nil:
	case !hasState:
		if rec.calls == 0 {
			rec.depart(expire)
		}
	case rec.idle > expiredTicks:
		rec.depart(handOver)
	case !rec.expired || rec.idle%Ticks == 0: // the repetition detects that the record was removed
		rec.recordExpiry(true)
	}
}

// recordExpiry starts to tell the masters that the lease has expired, or that the client is back. Manager.mu must be
// held.
func (rec *Record) recordExpiry(expired bool) {
	mgr, done := rec.manager, make(chan struct{})
	rec.calls++
	rec.expired, rec.recording = true, done
	mgr.tasks.Go(func() {
		defer close(done)
		err := ErrMoved
		if mgr.leaving.enter(rec.term.ctx) {
			err = rec.ask(rec.term.ctx, &wire.ExpireNFSClient{Expired: expired}, nil)
			mgr.leaving.leave()
		}
		mgr.mu.Lock()
		defer mgr.mu.Unlock()
		rec.recording = nil
		rec.part()
		switch {
		case err == nil && !expired:
			rec.expired, rec.revived, rec.idle = false, true, 0
		case err == nil:
		case errors.Is(err, ashlar.Fenced):
			rec.depart(expire)
		default: // the next ownership epoch voids whatever the masters have recorded
			rec.depart(handOver)
		}
	})
}

// ReleaseExpired frees the gateway's memory of all expired records. The masters keep their locks and open files.
func (mgr *Manager) ReleaseExpired() {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	if mgr.now != nil {
		mgr.now.releaseExpired()
	}
}

// releaseExpired is ReleaseExpired with Manager.mu held.
func (m *term) releaseExpired() {
	for _, rec := range m.byID {
		if rec.expired && rec.recording == nil {
			rec.depart(handOver)
		}
	}
}
