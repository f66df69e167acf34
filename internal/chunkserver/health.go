package chunkserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// healthEvery is the period in which a chunkserver examines the groups that it leads.
	healthEvery = time.Second
	// stalledAfter is how long a primary may take to begin serving before that is a health problem.
	stalledAfter = 15 * time.Second
	// healthTimeout limits each request of this file.
	healthTimeout = 10 * time.Second
)

// startupSteps describes the phases in which a primary does not serve yet.
var startupSteps = map[replication.Phase]string{
	replication.Recording:  "recording the new epoch on its disk",
	replication.Adopting:   "waiting for the other replicas or the masters to record the new epoch",
	replication.Equalising: "reconciling interrupted writes",
	replication.Resolving:  "sending the results of interrupted writes to the other replicas",
	replication.Serving:    "verifying the chunks that may have lost unsynced writes",
}

// healthReporter reports the problems of the groups that a chunkserver leads. The zero value is ready to use.
type healthReporter struct {
	mu      sync.Mutex
	waiting map[ashlar.PGID]*waitingGroup
}

// waitingGroup is a group that its primary does not serve yet.
type waitingGroup struct {
	since clock.Time
	err   error // the last failure, or nil
}

// noteFailure records why a primary cannot begin to serve a group.
func (h *healthReporter) noteFailure(g ashlar.PGID, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if w := h.waiting[g]; w != nil {
		w.err = err
	}
}

// run repeats the report while there are problems, so that a new leader learns them too.
func (h *healthReporter) run(l *incarnation) {
	var unreadable unreadableCounter
	for reported := false; clock.Sleep(l.ctx, l.s.clk, healthEvery); {
		replicas := slices.DeleteFunc(l.all(), func(t *replica) bool { return t.d.failed() != nil })
		slices.SortFunc(replicas, func(a, b *replica) int { return cmp.Compare(a.group, b.group) })
		m := &wire.ReportHealth{Session: l.session, Stalled: h.stalledGroups(replicas, l.s.clk.Now())}
		m.Unreadable, m.Truncated = unreadable.layers(replicas, l.s.clk.Now())
		problems := len(m.Stalled)+len(m.Unreadable) > 0
		if !problems && !reported {
			continue
		}
		ctx, cancel := context.WithTimeout(l.ctx, healthTimeout)
		err := l.s.cfg.Leader.Call(ctx, m, nil)
		cancel()
		reported = problems || err != nil && !errors.Is(err, ashlar.Unsupported)
	}
}

// stalledGroups returns the groups that were not serving at any call during stalledAfter.
func (h *healthReporter) stalledGroups(replicas []*replica, now clock.Time) (stalled []wire.StalledGroup) {
	steps := make([]string, len(replicas))
	for i, t := range replicas {
		t.mu.Lock()
		if t.sm.Primary() && (t.sm.Phase() != replication.Serving || !t.recovered) {
			steps[i] = startupSteps[t.sm.Phase()]
		}
		t.mu.Unlock()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	before := h.waiting
	h.waiting = map[ashlar.PGID]*waitingGroup{}
	for i, t := range replicas {
		if steps[i] == "" {
			continue
		}
		w := cmp.Or(before[t.group], &waitingGroup{since: now})
		h.waiting[t.group] = w
		if age := now.Sub(w.since); age >= stalledAfter && len(stalled) < wire.HealthEntriesMax {
			cause := "the primary is " + steps[i]
			if w.err != nil {
				cause += "; last error: " + strings.Join(strings.Fields(w.err.Error()), " ")
			}
			stalled = append(stalled, wire.StalledGroup{Group: t.group, Seconds: uint32(age.Seconds()), Cause: wire.Clip(cause, wire.StallCauseMax)})
		}
	}
	return stalled
}

// reportAmbiguous has the masters record that blocks of a chunk are either torn or damaged. The
// caller accepts the blocks only if it succeeds. A leader before 0.12.0 only logs an event.
func (l *incarnation) reportAmbiguous(ctx context.Context, k chunkstore.Key, origin wire.Origin, blocks int) error {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	m := &wire.ReportAmbiguous{Session: l.session, Chunk: wire.ChunkKey{Layer: k.Layer, Index: k.Index}, Origin: origin, Blocks: uint32(blocks)}
	if err := l.s.cfg.Leader.Call(ctx, m, nil); errors.Is(err, ashlar.Unsupported) {
		l.logEvent(m.Event(""))
	} else if err != nil {
		return fmt.Errorf("cannot report the ambiguous blocks of chunk %v to the masters: %w", k, err)
	}
	l.s.log.Warn("accepting ambiguous blocks; they may be partly written, damaged or outdated", "file", origin.Hint, "chunk", k.String(), "blocks", blocks)
	return nil
}

// removedDisks returns those of some disks that an administrator has removed or given up.
func (l *incarnation) removedDisks(ctx context.Context, ids []ashlar.DiskID) ([]ashlar.DiskID, error) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	var removed wire.RemovedDisks
	if err := l.s.cfg.Leader.Call(ctx, &wire.FindRemovedDisks{Disks: ids}, &removed); !errors.Is(err, ashlar.Unsupported) {
		return removed.Disks, err
	}
	// A leader before 0.12.0 lists the disks only in its status.
	var reply wire.StatusReply
	if err := l.s.cfg.Leader.Call(ctx, &wire.GetStatus{}, &reply); err != nil {
		return nil, err
	}
	st, err := reply.Get()
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(ids), func(id ashlar.DiskID) bool {
		return slices.ContainsFunc(st.Disks, func(d wire.DiskStatus) bool { return d.ID == uint32(id) })
	}), nil
}
