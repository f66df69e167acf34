// Package eventlog serves the event log, expires old events, and logs changes in the health of disks and pools.
package eventlog

import (
	"context"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// eventsWait is how long ListEvents waits at most.
	eventsWait = 5 * time.Second
	// expireMax is how many events are removed in one batch.
	expireMax = 512
)

// Log maintains the event log during one term.
type Log struct {
	l    leader.Leader
	term *leader.Term

	mu    sync.Mutex
	added chan struct{} // closed at the next event; nil while no request waits

	// Only the task uses these fields.
	seen     *placement.View // the last state whose events were added
	aged     clock.Time      // when the last hour of retention was counted
	expiring bool            // expired events may be left
}

// New returns the Log of a term.
func New(l leader.Leader) *Log { return &Log{l: l, term: l.Term(), aged: l.Term().Began} }

// Feature declares the requests for events, and the maintenance of the log.
func (f *Log) Feature() leader.Feature {
	return leader.Feature{
		Operations: []leader.Operation{
			{Request: &wire.ReportEvent{}, Serve: f.reportEvent, NodesOnly: true},
			{Request: &wire.ListEvents{}, Serve: f.listEvents},
		},
		Tasks: []leader.Task{leader.AfterPlanning(f.term, "update the event log", f.update)},
	}
}

func (f *Log) next() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.added == nil {
		f.added = make(chan struct{})
	}
	return f.added
}

// Applied must be called when the store has new events.
func (f *Log) Applied() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.added != nil {
		close(f.added)
		f.added = nil
	}
}

// update logs the changes of disks and pools, and removes a batch of expired
// events.
func (f *Log) update(ctx context.Context) error {
	now := f.term.Clock.Now()
	v, err := f.l.Placement()
	hour := now.Sub(f.aged) >= time.Hour
	if err != nil || v == f.seen && !hour && !f.expiring {
		return err
	}
	if hour { // even if the change seems to fail: no hour is counted twice
		f.aged, f.expiring = now, true
	}
	more, findings := f.expiring, audit.Findings(v)
	err = f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (note string, err error) {
		if hour {
			err = event.PassHour(tx)
		}
		if err == nil && more {
			more, err = event.Expire(tx, expireMax)
		}
		if err == nil {
			err = audit.Placement(f.term.Events(tx, nil), findings)
		}
		return "events", err
	})
	if err == nil {
		f.seen, f.expiring = v, more
	}
	return err
}

// reportEvent serves wire.ReportEvent.
func (f *Log) reportEvent(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ReportEvent)
	return &wire.Empty{}, f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		log := f.term.Events(tx, r.Peer)
		log.By, log.Nonce = q.Event.By, q.Nonce
		if q.Event.Kind == wire.EventConsole { // sign-ins must not displace the events of administrators
			log.Source = event.Programs
		}
		return "event", log.Add(q.Event)
	})
}

// listEvents serves wire.ListEvents.
func (f *Log) listEvents(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ListEvents)
	for wait := q.Wait; ; wait = false {
		added := f.next()
		if err := f.l.Confirm(ctx); err != nil { // the store now has every acknowledged change
			return nil, err
		}
		page, err := leader.Query(f.l, func(tx meta.Tx) (*wire.EventsPage, error) { return event.List(tx, q) })
		if err != nil || !wait || page.Last != q.After {
			return page, err
		}
		if err := f.l.Wait(ctx, added, eventsWait); err != nil {
			return nil, err
		}
	}
}
