package top

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/activity"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// leaderPatience outlasts an election.
const leaderPatience = 3 * time.Second

// The time span of the throughput graph, and its number of periods.
const (
	recent        = 5 * time.Minute
	recentPeriods = 30
)

// How many events are kept, from how long before the first look on, and how long they are waited for.
const (
	eventsMax     = 50
	eventsSince   = 15 * time.Minute
	eventsTimeout = time.Second
)

// Frame is a cluster at one moment. As JSON it is what "ashlar top -json" prints.
type Frame struct {
	Time     time.Time      `json:"time"`
	Health   string         `json:"health"`
	Problems []wire.Problem `json:"problems"`
	Leader   string         `json:"leader"`
	*activity.Live
	Events []admin.Event `json:"events"` // the last ones, oldest first

	status *wire.Status
	past   *activity.Past
}

// Watcher makes frames, one at a time.
type Watcher struct {
	Conn   *admin.Conn
	peers  []activity.Peer // as the last leader knew them
	events []admin.Event
}

// Look asks the leader and all nodes. That some or all of them do not answer is no error, but what the frame shows.
func (w *Watcher) Look(ctx context.Context) (*Frame, error) {
	r, err := health.Look(ctx, w.Conn, leaderPatience)
	if err != nil {
		return nil, err
	}
	if r.Leaderless == nil || w.peers == nil {
		w.peers = activity.Peers(r.Status, r.Gateways)
	}
	if r.Leaderless == nil {
		w.readEvents(ctx)
	}
	past := make(chan *activity.Past)
	go func() { past <- activity.History(ctx, plumbing.Wire(w.Conn), w.peers, recent, recentPeriods) }()
	live := activity.Now(ctx, plumbing.Wire(w.Conn), w.peers)
	return &Frame{
		Time: time.Now(), Health: r.Health, Problems: append([]wire.Problem{}, r.Problems...), Leader: r.Leader,
		Live: live, Events: append([]admin.Event{}, w.events...), status: r.Status, past: <-past,
	}, nil
}

// readEvents reads those that are new. What it does not get, the next call does.
func (w *Watcher) readEvents(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, eventsTimeout)
	defer cancel()
	q := admin.EventQuery{Since: time.Now().Add(-eventsSince)}
	if n := len(w.events); n > 0 {
		q = admin.EventQuery{After: w.events[n-1].Number}
	}
	for e, err := range w.Conn.Events(ctx, q) {
		if err == nil {
			w.events = append(w.events[max(len(w.events)+1-eventsMax, 0):], e)
		}
	}
}
