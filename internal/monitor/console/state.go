package console

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/activity"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// leaderTimeout is how long a page waits for a leader, through an election. noLeaderTimeout applies
	// if there was none a moment ago.
	leaderTimeout   = 2 * time.Second
	noLeaderTimeout = 500 * time.Millisecond
	// fresh is the age of what is as good as new, and staleAfter from when on its age is told.
	fresh      = 200 * time.Millisecond
	staleAfter = 15 * time.Second
	// A page waits for its parts for openWait when it is opened, and for liveWait when it keeps
	// itself up to date: what is late then comes with the next time.
	openWait = 3 * time.Second
	liveWait = 150 * time.Millisecond
)

// clusterState is the state of the cluster at one time.
type clusterState struct {
	report *health.Report
	// known is the last report that a leader gave, nil if none did.
	known   *health.Report
	knownAt time.Time
}

func (s *clusterState) hasLeader() bool { return s.known == s.report }

// loadState reads the state of the cluster, once for each page.
func (v *pageView) loadState() {
	if v.clusterState != nil {
		return
	}
	var err error
	if v.clusterState, _, err = recall(v, "report", need{fresh, 2 * answerTimeout}, v.readState); err != nil {
		v.clusterState = &clusterState{report: &health.Report{Status: &wire.Status{Health: "unknown", Problems: []wire.Problem{{
			Severity: "unavailable", Kind: wire.ProblemOther, What: fmt.Sprintf("%s cannot query the masters: %v", v.conf.Node.Name, err), Next: "try the console of another node",
		}}}}}
	}
	if !v.seesFiles() {
		v.clusterState = v.withoutFileNames()
	}
}

func (c *Console) readState(ctx context.Context) (*clusterState, error) {
	last, timeout := c.last.Load(), leaderTimeout
	if last != nil && !last.hasLeader() && !leaderNamed(last.report) {
		timeout = noLeaderTimeout
	}
	r, err := health.Look(ctx, c.conf.Conn, timeout)
	if err != nil {
		return nil, err
	}
	s := &clusterState{report: r}
	if r.Leaderless == nil {
		s.known, s.knownAt = r, time.Now()
	} else if last != nil {
		s.known, s.knownAt = last.known, last.knownAt
	}
	c.last.Store(s)
	return s, nil
}

// leaderNamed tells whether some master follows a leader that did not answer: it may only be slow.
func leaderNamed(r *health.Report) bool {
	return slices.ContainsFunc(r.Leaderless.Masters, func(m health.MasterWord) bool { return m.Leader != "" })
}

// needs says what will do for a part of a page that an open page asks for every so often.
func (v *pageView) needs(every time.Duration) need {
	if live(v.r) {
		return need{every, liveWait}
	}
	return need{fresh, openWait}
}

// needsLeader is needs for what only a leader knows.
func (v *pageView) needsLeader(every time.Duration) need {
	if !v.hasLeader() {
		return need{}
	}
	return v.needs(every)
}

// peers returns all nodes, or the one with a name. Without a leader, this one and the masters are known.
func (v *pageView) peers(name string) []activity.Peer {
	all := activity.Peers(v.report.Status, v.report.Gateways)
	if !slices.ContainsFunc(all, func(p activity.Peer) bool { return p.Name == v.conf.Node.Name }) {
		all = append(all, v.conf.Node)
	}
	return slices.DeleteFunc(all, func(p activity.Peer) bool { return name != "" && p.Name != name })
}

func (v *pageView) activity() (*activity.Live, time.Time, error) {
	return recall(v, "activity", v.needs(2*time.Second), func(ctx context.Context) (*activity.Live, error) {
		return activity.Now(ctx, plumbing.Wire(v.conf.Conn), v.peers("")), nil
	})
}

// eventsKept is how many of the latest events pages show.
const eventsKept = 2000

// eventTail is the end of the event log.
type eventTail struct {
	after  uint64
	events []admin.Event
}

// latestEvents returns them as the visitor may see them, the newest first.
func (v *pageView) latestEvents() ([]admin.Event, time.Time, error) {
	events, at, err := v.sharedEvents()
	if !v.seesFiles() {
		events = slices.Clone(events)
		for i, e := range events {
			events[i] = EventWithoutFileNames(e)
		}
	}
	return events, at, err
}

func (v *pageView) sharedEvents() ([]admin.Event, time.Time, error) {
	return recall(v, "events", v.needsLeader(time.Second), func(ctx context.Context) ([]admin.Event, error) {
		v.eventsMu.Lock()
		defer v.eventsMu.Unlock()
		t := &v.events
		if t.after == 0 {
			last, err := lastEvent(ctx, plumbing.Wire(v.conf.Conn).Call)
			if err != nil {
				return nil, err
			}
			t.after = last - min(last, eventsKept)
		}
		for e, err := range v.conf.Conn.Events(ctx, admin.EventQuery{After: t.after}) {
			if err != nil {
				return nil, err
			}
			t.after, t.events = e.Number, append(t.events[max(0, len(t.events)-eventsKept+1):], e)
		}
		out := slices.Clone(t.events)
		slices.Reverse(out)
		return out, nil
	})
}

// lastEvent finds the number of the newest event by halving: the log is read only forwards, and may be long.
func lastEvent(ctx context.Context, call func(ctx context.Context, q, reply wire.Message) error) (uint64, error) {
	low, high := uint64(0), uint64(math.MaxUint32)
	for after := low; low < high; after = low + (high-low)/2 {
		var page wire.EventsPage
		switch err := call(ctx, &wire.ListEvents{After: after, Since: math.MaxInt64}, &page); {
		case err != nil:
			return 0, err
		case page.Last <= after:
			high = after
		case !page.More:
			return page.Last, nil
		default:
			low = page.Last
		}
	}
	return low, nil
}
