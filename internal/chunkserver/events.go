package chunkserver

import (
	"github.com/ashlarfs/ashlar/internal/wire"
)

// logEvent adds an event to the event log, in the background.
func (l *incarnation) logEvent(e wire.Event) {
	m := &wire.ReportEvent{Nonce: uint64(l.session)<<32 + l.s.events.Add(1), Event: e}
	m.Event.Clip()
	l.spawn(func() { _ = l.s.cfg.Leader.Call(l.ctx, m, nil) }) // a leader of an older release has no log
}
