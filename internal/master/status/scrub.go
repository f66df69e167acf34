package status

import (
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// scrubChunkCost estimates the least that a chunkserver counts for a chunk against the bandwidth.
const scrubChunkCost = 256 << 10

// scrubs adds the state of the scrub to a status that lists the disks already.
func (r *builder) scrubs() {
	now, s := r.ClusterTime, r.Scrubs
	if s == nil {
		return
	}
	r.s.Scrub = &report.ScrubStatus{Every: s.Every.Seconds(), Bandwidth: s.Bandwidth, Paused: s.Paused, Due: s.Due}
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
		return
	}
	what, scrub := fmt.Sprintf("%d disks", len(overdue)), "ashlar disk scrub --wait"
	if d := overdue[0]; len(overdue) == 1 {
		what, scrub = fmt.Sprintf("disk %d (%s on %s)", d.ID, d.Path, d.Node), fmt.Sprintf("ashlar disk scrub %d --wait", d.ID)
	}
	next := fmt.Sprintf("the automatic scrub is behind; to raise its bandwidth: ashlar scrub set --bandwidth %dMiB", neededBandwidth(s.ScrubSettings, overdue)>>20+1)
	if s.Paused {
		next = "the automatic scrub is paused; to continue it: ashlar scrub resume"
	}
	r.problem(topic{kind: wire.ProblemScrubOverdue}, warning, "the scrub of "+what+" is overdue: bit rot may go unnoticed",
		next+"; to scrub now at full speed: "+scrub)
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
