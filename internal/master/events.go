package master

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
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

// eventLog is what a leader keeps of the event log beside the state.
type eventLog struct {
	mu    sync.Mutex
	added chan struct{} // closed at the next event; nil while nobody waits

	// Of the background goroutine.
	seen     *placement.View // that the log is up to date with
	aged     clock.Time      // when the log last grew an hour older
	expiring bool
}

func (e *eventLog) next() <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.added == nil {
		e.added = make(chan struct{})
	}
	return e.added
}

// applied is told that the store has new events.
func (e *eventLog) applied() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.added != nil {
		close(e.added)
		e.added = nil
	}
}

// events returns the event log of an evaluation, for what a peer has done, or with nil the
// cluster itself.
func (l *lead) events(tx meta.Tx, by *rpc.Peer) event.Log {
	log := event.Log{Tx: tx, Time: l.m.clusterTime(), Term: l.term}
	if by != nil {
		log.By, log.Source = by.Actor(), event.Administrators
		if h := &by.Holder; h.Kind == wire.HolderKey && !h.Admin {
			log.Source = event.Source(h.ID)
		}
	}
	return log
}

// audited has the request for an operation add its events if it takes effect. One that is
// answered from what is kept of an earlier try has no note (I-3).
func (l *lead) audited(r *request, by *rpc.Peer, o *wire.Operation) *request {
	eval := r.eval
	r.eval = func(tx *layered, env *meta.Env) (wire.Message, string, error) {
		after := audit.Before(l.events(tx, by), &by.Holder, o)
		reply, note, err := eval(tx, env)
		if err == nil && note != "" {
			err = after(reply) // ashlar.Corrupt, for which all is taken back
		}
		return reply, note, err
	}
	return r
}

// masterEvent adds an event about a member unless it is the last that was: a change of
// members is a commit of its own, which may have to be asked for again.
func (l *lead) masterEvent(tx meta.Tx, by *rpc.Peer, name, what string) error {
	if was, err := event.Swap(tx, "master/"+name, what); err != nil || was == what {
		return err
	}
	return l.events(tx, by).Add(wire.Event{Kind: wire.EventMaster, Subject: name, What: what})
}

// announce records the term and adds the event that this master leads. It is the first request of a term.
func (l *lead) announce(tx *layered, _ *meta.Env) (wire.Message, string, error) {
	if err := l.beginTerm(tx); err != nil {
		return nil, "", err
	}
	was, err := event.Swap(tx, "leader", l.m.cfg.Name)
	if err != nil {
		return nil, "", err
	}
	e := wire.Event{Kind: wire.EventMaster, Subject: l.m.cfg.Name, What: "leads"}
	if was != "" && was != e.Subject {
		e.What += " after " + was
	}
	return nil, "master " + e.Subject + " leads", l.events(tx, nil).Add(e)
}

// whyLost says why a session is being lost.
func (l *lead) whyLost(process ashlar.Incarnation, renewed clock.Time) string {
	switch {
	case l.m.witnesses.isDead(process):
		return "its process has ended"
	case l.m.clk.Now().Sub(renewed) > l.m.cfg.Dead:
		return "it did not respond for " + l.m.cfg.Dead.String()
	}
	return "it did not shut down cleanly"
}

// addLosses adds an event for each session that is about to be lost, and is not yet.
func (l *lead) addLosses(tx meta.Tx, source event.Source, kind, what string, causes map[ashlar.SessionID]string) error {
	var events []wire.Event
	for _, id := range slices.Sorted(maps.Keys(causes)) {
		s, err := session.Get(tx, id)
		if err != nil {
			return err
		}
		if s != nil && s.State == session.Open {
			events = append(events, wire.Event{Kind: kind, Subject: s.Name, What: what, Cause: causes[id]})
		}
	}
	log := l.events(tx, nil)
	log.Source = source
	return log.Add(events...)
}

// keepEvents logs what has become of disks and pools, and removes old events.
func (l *lead) keepEvents() {
	e, now := &l.eventLog, l.m.clk.Now()
	v, err := l.current()
	hour := now.Sub(e.aged) >= time.Hour
	if err != nil || v == e.seen && !hour && !e.expiring {
		return
	}
	if hour { // even if the change seems to fail: no hour is counted twice
		e.aged, e.expiring = now, true
	}
	more, findings := e.expiring, audit.Findings(v)
	err = l.change(l.ctx, func(tx meta.Tx, _ int64) (note string, err error) {
		if hour {
			err = event.PassHour(tx)
		}
		if err == nil && more {
			more, err = event.Expire(tx, expireMax)
		}
		if err == nil {
			err = audit.Placement(l.events(tx, nil), findings)
		}
		return "events", err
	})
	if l.logged("events", err); err == nil {
		e.seen, e.expiring = v, more
	}
}

// reportEvent serves wire.ReportEvent.
func (l *lead) reportEvent(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	if err := nodeOnly(r); err != nil {
		return nil, err
	}
	q := r.Msg.(*wire.ReportEvent)
	return &wire.Empty{}, l.change(ctx, func(tx meta.Tx, _ int64) (string, error) {
		log := l.events(tx, r.Peer)
		log.By, log.Nonce = q.Event.By, q.Nonce
		if q.Event.Kind == wire.EventConsole { // somebody has signed in, which a viewer can do at any rate
			log.Source = event.Programs
		}
		return "event", log.Add(q.Event)
	})
}

// listEvents serves wire.ListEvents.
func (l *lead) listEvents(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ListEvents)
	for wait := q.Wait; ; wait = false {
		added := l.eventLog.next()
		if err := l.confirm(ctx); err != nil { // what was acknowledged before is in the state
			return nil, err
		}
		page, err := query(l, func(tx meta.Tx) (*wire.EventsPage, error) { return event.List(tx, q) })
		if err != nil || !wait || page.Last != q.After {
			return page, err
		}
		if err := l.await(ctx, added, eventsWait); err != nil {
			return nil, err
		}
	}
}
