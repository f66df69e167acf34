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
	// leaderPatience is how long a leader is waited for, through an election; noLeaderPatience
	// if there was none a moment ago.
	leaderPatience   = 2 * time.Second
	noLeaderPatience = 500 * time.Millisecond
	// fresh is the age of what is as good as new, and staleAfter from when on its age is told.
	fresh      = 200 * time.Millisecond
	staleAfter = 15 * time.Second
	// A page waits for its parts for openWait when it is opened, and for liveWait when it keeps
	// itself up to date: what is late then comes with the next time.
	openWait = 3 * time.Second
	liveWait = 150 * time.Millisecond
)

// sight is the state of the cluster at one time.
type sight struct {
	report *health.Report
	// known is the last report that a leader gave, nil if none did.
	known   *health.Report
	knownAt time.Time
}

func (s *sight) led() bool { return s.known == s.report }

// look gives a visit its sight.
func (v *visit) look() {
	if v.sight != nil {
		return
	}
	var err error
	if v.sight, _, err = recall(v, "report", need{fresh, 2 * answerTimeout}, v.see); err != nil {
		v.sight = &sight{report: &health.Report{Status: &wire.Status{Health: "unknown", Problems: []wire.Risk{{
			Severity: "unavailable", Kind: wire.RiskOther, What: fmt.Sprintf("%s cannot query the masters: %v", v.conf.Node.Name, err), Next: "try the console of another node",
		}}}}}
	}
	if !v.seesFiles() {
		v.sight = v.withoutFileNames()
	}
}

func (c *Console) see(ctx context.Context) (*sight, error) {
	last, patience := c.last.Load(), leaderPatience
	if last != nil && !last.led() && !leaderNamed(last.report) {
		patience = noLeaderPatience
	}
	r, err := health.Look(ctx, c.conf.Conn, patience)
	if err != nil {
		return nil, err
	}
	s := &sight{report: r}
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
func (v *visit) needs(every time.Duration) need {
	if live(v.r) {
		return need{every, liveWait}
	}
	return need{fresh, openWait}
}

// needsLeader is needs for what only a leader knows.
func (v *visit) needsLeader(every time.Duration) need {
	if !v.led() {
		return need{}
	}
	return v.needs(every)
}

// peers returns all nodes, or the one with a name. Without a leader, this one and the masters are known.
func (v *visit) peers(name string) []activity.Peer {
	all := activity.Peers(v.report.Status, v.report.Gateways)
	if !slices.ContainsFunc(all, func(p activity.Peer) bool { return p.Name == v.conf.Node.Name }) {
		all = append(all, v.conf.Node)
	}
	return slices.DeleteFunc(all, func(p activity.Peer) bool { return name != "" && p.Name != name })
}

func (v *visit) activity() (*activity.Live, time.Time, error) {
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
func (v *visit) latestEvents() ([]admin.Event, time.Time, error) {
	events, at, err := v.sharedEvents()
	if !v.seesFiles() {
		events = slices.Clone(events)
		for i, e := range events {
			events[i] = EventWithoutFileNames(e)
		}
	}
	return events, at, err
}

func (v *visit) sharedEvents() ([]admin.Event, time.Time, error) {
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
