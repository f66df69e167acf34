package placement

import (
	"fmt"
	"maps"
	"slices"
)

// planDrains drains the disks on which damage keeps being found. It ends any automatic drain if a group would
// otherwise stay without one of its replicas, because a replica on a bad disk is better than none. The same
// holds for shards.
func (t *ticker) planDrains() {
	if t.f.Damaged == nil {
		return
	}
	for _, id := range t.v.DiskIDs() {
		d, n := *t.v.Disks[id], t.f.Damaged(id)
		switch {
		case !t.v.Serves(id):
			continue
		case !d.Drain && n >= d.Damaged+DamagedMax:
			d.Drain, d.Why = true, fmt.Sprintf("%d damaged blocks were found on the disk", n)
		case d.Drain && d.Why != "" && t.v.ShardsNeed(id),
			d.Drain && d.Why != "" && slices.ContainsFunc(t.v.Pools, func(p *Pool) bool { return t.needsDisk(p, &d) || t.needsSlowDisk(p, &d) }):
			d.Drain, d.Why = false, ""
		default:
			continue
		}
		if d.Damaged = n; len(t.plan.drains) == 0 {
			t.v.Disks = maps.Clone(t.v.Disks)
		}
		t.plan.drains, t.v.Disks[id] = append(t.plan.drains, &d), &d
	}
	if len(t.plan.drains) > 0 {
		t.plan.view = t.v.clone() // the changes of groups expect the drains
	}
}

// needsDisk reports whether a group of a pool can get a missing replica only on a draining disk.
func (t *ticker) needsDisk(p *Pool, d *Disk) bool {
	v, wanted := t.v, t.v.domain(p, d.ID)
	if n := v.Nodes[d.Node]; n == nil || n.Drain || !v.fits(p, d) {
		return false
	}
	available := map[domainKey]bool{}
	for id := range v.Disks {
		if !v.replaced(t.f, p, id) {
			available[v.domain(p, id)] = true
		}
	}
	if len(available) >= int(p.Replicas) || available[wanted] {
		return false
	}
	return slices.ContainsFunc(v.Groups, func(g *Group) bool {
		if g.Pool != p.ID {
			return false
		}
		reachable := maps.Clone(available)
		for i := range g.Members {
			if m := &g.Members[i]; v.current(m) {
				reachable[v.domain(p, m.Disk)] = true
			}
		}
		return len(reachable) < int(p.Replicas) && !reachable[wanted]
	})
}
