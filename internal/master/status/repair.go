package status

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// rules returns the repair settings of a pool.
func (r *builder) rules(p *placement.Pool) wire.Repair {
	out := wire.Repair{Paused: p.Paused, Limit: p.RepairBytes, After: r.Reports.RepairTime(p).Seconds()}
	if out.Limit == 0 {
		out.Limit = placement.RepairBytesDefault
	}
	return out
}

// repair adds the progress of repairs to each pool.
func (r *builder) repair() {
	for i, p := range r.v.Pools {
		out, shards := &r.s.Pools[i].Repair, r.rebuilds[p.ID]
		out.ShardSets, out.Done, out.Left = shards.Sets, shards.Done, shards.Left
		restores, drains := shards.Restores, shards.Drains
		for _, g := range r.v.Groups {
			if g.Pool == p.ID && r.addProgress(out, g) {
				state := r.groupState(g, p, nil)
				restores = restores || state != healthy && state != moving
				drains = drains || slices.ContainsFunc(g.Members, func(m ashlar.Member) bool { return r.v.Disks[m.Disk] != nil && r.v.Draining(m.Disk) })
			}
		}
		switch {
		case !out.Active():
			continue
		case restores:
			out.Reason = report.RepairRestore
		case drains:
			out.Reason = report.RepairDrain
		default:
			out.Reason = report.RepairRebalance
		}
		if !p.Paused {
			out.Rate, out.Time = uint64(r.speed), r.done.Seconds() // the pools share the speed
		}
	}
}

// addProgress adds the replicas of a group that are catching up, and reports whether there are any.
func (r *builder) addProgress(out *wire.Repair, g *placement.Group) (busy bool) {
	for _, m := range g.Members {
		if m.State == ashlar.Syncing && r.v.Serves(m.Disk) {
			x := r.progress[Replica{g.ID, m.Disk}]
			out.Left, out.Done, busy = out.Left+x.Left, out.Done+x.Bytes, true
		}
	}
	if busy {
		out.Groups++
	}
	return busy
}
