package host

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A client that is silent for a lease keeps its locks and open files, and its tenant lapses. The
// masters may remove a lapsed tenant at any time. So no call of the client is served until the
// masters have confirmed that the tenant is back.

// lapsedTicks is after how many ticks of silence a lapsed tenant is left to the masters: an hour.
// The client then needs a new session, as after a failover.
const lapsedTicks = 60 * Ticks

// Holder is a Guest whose client may have locks or open files.
type Holder interface {
	HasState() bool
}

// Revived reports whether the tenant had lapsed until the calls that are in progress.
func (t *Tenant) Revived() bool {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	return t.revived
}

// hasState reports whether the tenant is worth keeping after its lease. Host.mu must not be held.
func (t *Tenant) hasState() bool {
	g, is := t.Guest.(Holder)
	return is && g.HasState()
}

// endLease handles a tick of a tenant whose client has been silent for a lease. Host.mu must be held.
func (t *Tenant) endLease(hasState bool) {
	switch {
	case t.entered > 0 || t.recording != nil || t.going.Err() != nil:
	case !hasState:
		if t.calls == 0 {
			t.depart(expire)
		}
	case t.idle > lapsedTicks:
		t.depart(handOver)
	case !t.lapsed || t.idle%Ticks == 0: // repeating it finds out that the tenant was removed
		t.recordLapse(true)
	}
}

// recordLapse starts to tell the masters that the tenant has lapsed, or is back. Host.mu must be held.
func (t *Tenant) recordLapse(lapsed bool) {
	h, done := t.h, make(chan struct{})
	t.calls++
	t.lapsed, t.recording = true, done
	h.tasks.Go(func() {
		defer close(done)
		err := ErrMoved
		if h.leaving.enter(t.term.ctx) {
			err = t.ask(t.term.ctx, &wire.LapseTenant{Lapsed: lapsed}, nil)
			h.leaving.leave()
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		t.recording = nil
		t.part()
		switch {
		case err == nil && !lapsed:
			t.lapsed, t.revived, t.idle = false, true, 0
		case err == nil:
		case errors.Is(err, ashlar.Fenced):
			t.depart(expire)
		default: // the next turn voids whatever the masters have recorded
			t.depart(handOver)
		}
	})
}

// LeaveLapsed frees the gateway's memory of all lapsed tenants. The masters keep their locks and open files.
func (h *Host) LeaveLapsed() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.now != nil {
		h.now.leaveLapsed()
	}
}

// leaveLapsed is LeaveLapsed with Host.mu held.
func (m *term) leaveLapsed() {
	for _, t := range m.byID {
		if t.lapsed && t.recording == nil {
			t.depart(handOver)
		}
	}
}
