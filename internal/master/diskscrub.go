package master

import (
	"context"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file is the leader's part in the scrub of the data disks. The primaries ask for work and
// report their progress. scrub.go verifies the master's own store.

// scrubChunkCost estimates the least that a chunkserver counts for a chunk against the bandwidth.
const scrubChunkCost = 256 << 10

// scheduleBatch is how many groups one change adds to the schedule.
const scheduleBatch = 512

// groupSet tells sets of groups apart. Group numbers are never reused, so a count and the highest number suffice.
type groupSet struct {
	count  int
	newest ashlar.PGID
}

// scheduleScrubs adds new groups to the schedule, and removes deleted ones. Only the background
// goroutine calls it.
func (l *lead) scheduleScrubs() {
	v, err := l.current()
	if err != nil {
		return
	}
	set := groupSet{count: len(v.Groups)}
	if set.count > 0 {
		set.newest = v.Groups[set.count-1].ID
	}
	if set == l.scrubsScheduled {
		return
	}
	groups, err := query(l, v.Unscheduled)
	for err == nil && len(groups) > 0 {
		batch := groups[:min(len(groups), scheduleBatch)]
		groups = groups[len(batch):]
		err = l.change(l.ctx, func(tx meta.Tx, _ int64) (string, error) {
			placement.ScheduleScrubs(tx, l.m.clusterTime(), batch)
			return "schedule scrubs", nil
		})
	}
	if l.logged("cannot schedule the scrub of new placement groups", err); err == nil {
		l.scrubsScheduled = set
	}
}

// nextScrub serves wire.NextScrub.
func (l *lead) nextScrub(_ context.Context, r *rpc.Request) (wire.Message, error) {
	if err := nodeOnly(r); err != nil {
		return nil, err
	}
	q := r.Msg.(*wire.NextScrub)
	if _, err := l.reporter(q.Session); err != nil {
		return nil, err
	}
	v, err := l.current()
	if err != nil {
		return nil, err
	}
	return query(l, func(tx meta.Tx) (wire.Message, error) { return v.NextScrub(tx, l.m.clusterTime(), q.Disk) })
}

// reportScrub serves wire.ReportScrub.
func (l *lead) reportScrub(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	if err := nodeOnly(r); err != nil {
		return nil, err
	}
	q := r.Msg.(*wire.ReportScrub)
	if _, err := l.reporter(q.Session); err != nil {
		return nil, err
	}
	return &wire.Empty{}, l.change(ctx, func(tx meta.Tx, _ int64) (string, error) {
		return fmt.Sprintf("pg %d: progress of the scrub", q.Group), placement.Scrubbed(tx, l.m.clusterTime(), q)
	})
}

// scrubs adds the state of the scrub to a status that lists the disks already.
func (r *report) scrubs(tx meta.Tx) error {
	now := r.l.m.clusterTime()
	s, err := r.v.Scrubs(tx, now)
	if err != nil {
		return err
	}
	r.s.Scrub = &ashlar.ScrubStatus{Every: s.Every.Seconds(), Bandwidth: s.Bandwidth, Paused: s.Paused, Due: s.Due}
	var overdue []*wire.DiskStatus
	for i := range r.s.Disks {
		st := &r.s.Disks[i]
		d := s.Disks[ashlar.DiskID(st.ID)]
		if d.Last != 0 {
			st.LastScrub, st.ScrubAge = time.Unix(0, d.Last).UTC(), time.Duration(now-d.Last).Abs().Seconds()
		}
		if st.ScrubOverdue = d.Overdue; d.Overdue {
			overdue = append(overdue, st)
		}
	}
	if len(overdue) == 0 {
		return nil
	}
	what, scrub := fmt.Sprintf("%d disks", len(overdue)), "ashlar disk scrub --wait"
	if d := overdue[0]; len(overdue) == 1 {
		what, scrub = fmt.Sprintf("disk %d (%s on %s)", d.ID, d.Path, d.Node), fmt.Sprintf("ashlar disk scrub %d --wait", d.ID)
	}
	next := fmt.Sprintf("the automatic scrub is behind; to raise its bandwidth: ashlar scrub set --bandwidth %dMiB", neededBandwidth(s.ScrubSettings, overdue)>>20+1)
	if s.Paused {
		next = "the automatic scrub is paused; to continue it: ashlar scrub resume"
	}
	r.risk(topic{kind: wire.RiskScrubOverdue}, warning, "the scrub of "+what+" is overdue: bit rot may go unnoticed",
		next+"; to scrub now at full speed: "+scrub)
	return nil
}

// neededBandwidth returns the bytes per second that scrub each of the disks in half a period. It is at
// least twice the current bandwidth.
func neededBandwidth(s placement.ScrubSettings, disks []*wire.DiskStatus) uint64 {
	need := 2 * s.Bandwidth
	for _, d := range disks {
		work := max(d.Total-min(d.Free+d.Reserve, d.Total), d.Chunks*scrubChunkCost)
		need = max(need, uint64(2*float64(work)/s.Every.Seconds()))
	}
	return need
}
