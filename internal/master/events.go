package master

import (
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// masterEvent adds an event about a member unless it is the last that was: a change of
// members is a commit of its own, which may have to be asked for again.
func (l *leaderCore) masterEvent(tx meta.Tx, by *rpc.Peer, name, what string) error {
	if was, err := event.Swap(tx, "master/"+name, what); err != nil || was == what {
		return err
	}
	return l.info.Events(tx, by).Add(wire.Event{Kind: wire.EventMaster, Subject: name, What: what})
}

// announce records the term and adds the event that this master leads. It is the first request of a term.
func (l *leaderCore) announce(tx *layered, _ *meta.Env) (wire.Message, string, error) {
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
	return nil, "master " + e.Subject + " leads", l.info.Events(tx, nil).Add(e)
}

// whyExpired returns why a session expires.
func (l *leaderCore) whyExpired(process ashlar.Incarnation, renewed clock.Time) string {
	switch {
	case l.m.liveness.isDead(process):
		return "its process has ended"
	case l.m.clk.Now().Sub(renewed) > l.m.cfg.Dead:
		return "it did not respond for " + l.m.cfg.Dead.String()
	}
	return "it did not shut down cleanly"
}

// addExpiryEvents adds an event for each session that is about to expire.
func (l *leaderCore) addExpiryEvents(tx meta.Tx, source event.Source, kind, what string, causes map[ashlar.SessionID]string) error {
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
	log := l.info.Events(tx, nil)
	log.Source = source
	return log.Add(events...)
}
