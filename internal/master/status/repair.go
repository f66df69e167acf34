package status

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// rules returns the repair settings of a pool.
func (r *report) rules(p *placement.Pool) wire.Repair {
	out := wire.Repair{Paused: p.Paused, Limit: p.RepairBytes, After: r.Reports.RepairTime(p).Seconds()}
	if out.Limit == 0 {
		out.Limit = placement.RepairBytesDefault
	}
	return out
}

// repair adds the progress of repairs to each pool.
func (r *report) repair() {
	byID := map[uint32]*wire.Repair{}
	for i := range r.s.Pools {
		byID[r.s.Pools[i].ID] = &r.s.Pools[i].Repair
	}
	for _, g := range r.v.Groups {
		p := byID[g.Pool]
		if p == nil {
			continue
		}
		busy := false
		for _, m := range g.Members {
			if m.State == ashlar.Syncing && r.v.Serves(m.Disk) {
				x := r.progress[Replica{g.ID, m.Disk}]
				busy = true
				p.Left += x.Left
				p.Done += x.Bytes
			}
		}
		if busy {
			p.Groups++
		}
	}
	for _, p := range byID {
		if p.Groups == 0 || p.Paused {
			continue
		}
		p.Rate = uint64(r.speed)
		p.Time = r.done.Seconds() // the pools share the speed
	}
}
