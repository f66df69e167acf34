// Package scrub schedules the scrub of the data disks. The primaries ask for work, and report their progress.
// It also frees the deleted layers that they find.
package scrub

import (
	"context"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

type scheduler struct {
	l         leader.Leader
	term      *leader.Term
	scheduled groupSet // as scheduleScrubs has last seen it
}

// New returns the feature for one term.
func New(l leader.Leader) leader.Feature {
	f := &scheduler{l: l, term: l.Term()}
	left := &leftovers{l: l, waiting: map[ashlar.LayerID][]ashlar.PGID{}}
	return leader.Feature{
		Operations: []leader.Operation{
			{Request: &wire.SetScrub{}, Apply: leader.Apply(setScrub), Audit: audit.Event(setScrubEvent)},
			{Request: &wire.NextScrub{}, Serve: f.nextScrub, NodesOnly: true},
			{Request: &wire.ReportScrub{}, Serve: f.reportScrub, NodesOnly: true},
			{Request: &wire.FindDeletedLayers{}, Serve: left.findDeleted, NodesOnly: true},
			{Request: &wire.FindObsoleteLayers{}, Serve: left.findObsolete, NodesOnly: true},
			{Request: &wire.FreeLayers{}, Serve: left.add, NodesOnly: true},
		},
		Tasks: []leader.Task{
			leader.AfterPlanning(f.term, "schedule the scrub of new placement groups", f.scheduleScrubs),
			{Name: "free the deleted data that a scrub has found", Step: leader.Pass(left.free)},
		},
		Status: func(tx meta.Tx, facts *status.Facts) (err error) {
			facts.Deleting += uint64(left.count())
			facts.Scrubs, err = facts.Placement.Scrubs(tx, facts.ClusterTime)
			return err
		},
	}
}

func setScrub(tx meta.Tx, now int64, m *wire.SetScrub) (string, error) {
	return "set scrub", placement.SetScrub(tx, now, m)
}

func setScrubEvent(_ meta.Tx, m *wire.SetScrub) wire.Event {
	var d audit.Details
	d.Addf(m.EveryMs != 0, "every %v", time.Duration(m.EveryMs)*time.Millisecond)
	d.Addf(m.Off, "switched off")
	d.Addf(m.Bandwidth != 0, "%d bytes a second", m.Bandwidth)
	d.Addf(m.Pause, "paused")
	d.Addf(m.Resume, "resumed")
	return d.Event(wire.EventScrub, "schedule", "changed")
}

// scheduleBatch is how many groups one change adds to the schedule.
const scheduleBatch = 512

// groupSet tells sets of groups apart. Group numbers are never reused, so a count and the highest number suffice.
type groupSet struct {
	count  int
	newest ashlar.PGID
}

// scheduleScrubs adds new groups to the schedule, and removes deleted ones.
func (f *scheduler) scheduleScrubs(ctx context.Context) error {
	v, err := f.l.Placement()
	if err != nil {
		return err
	}
	set := groupSet{count: len(v.Groups)}
	if set.count > 0 {
		set.newest = v.Groups[set.count-1].ID
	}
	if set == f.scheduled {
		return nil
	}
	groups, err := leader.Query(f.l, v.Unscheduled)
	for err == nil && len(groups) > 0 {
		batch := groups[:min(len(groups), scheduleBatch)]
		groups = groups[len(batch):]
		err = f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
			placement.ScheduleScrubs(tx, f.term.ClusterTime(), batch)
			return "schedule scrubs", nil
		})
	}
	if err == nil {
		f.scheduled = set
	}
	return err
}

// nextScrub serves wire.NextScrub.
func (f *scheduler) nextScrub(_ context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.NextScrub)
	if _, err := f.l.Chunkserver(q.Session); err != nil {
		return nil, err
	}
	v, err := f.l.Placement()
	if err != nil {
		return nil, err
	}
	return leader.Query(f.l, func(tx meta.Tx) (wire.Message, error) { return v.NextScrub(tx, f.term.ClusterTime(), q.Disk) })
}

// reportScrub serves wire.ReportScrub.
func (f *scheduler) reportScrub(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ReportScrub)
	if _, err := f.l.Chunkserver(q.Session); err != nil {
		return nil, err
	}
	return &wire.Empty{}, f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		return fmt.Sprintf("pg %d: progress of the scrub", q.Group), placement.Scrubbed(tx, f.term.ClusterTime(), q)
	})
}
