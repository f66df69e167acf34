package placement

import "github.com/ashlarfs/ashlar"

func (f *Facts) slow(d ashlar.DiskID) bool { return f.Slow != nil && f.Slow(d) }

// relieve asks a slow primary to hand its role to the fast in-sync member that is primary of the
// fewest groups. If there is no such member, the slow primary keeps its role. epoch is the
// group's epoch after the tick.
func (t *ticker) relieve(p *Pool, g *Group, epoch ashlar.Epoch) {
	primary := g.Members[g.Group.Primary()]
	if !t.f.slow(primary.Disk) {
		return
	}
	var to ashlar.DiskID
	for i, m := range g.Members {
		if t.v.good(p, g, i) && !t.f.slow(m.Disk) && (to == 0 || t.v.heads[m.Disk] < t.v.heads[to]) {
			to = m.Disk
		}
	}
	if to != 0 {
		t.plan.Yields, t.busy[g.ID] = append(t.plan.Yields, Yield{g.ID, epoch, primary.Node, to}), true
	}
}

// MayDrainDisk reports whether the pools have enough failure domains to drain a disk.
func (v *View) MayDrainDisk(id ashlar.DiskID) bool {
	return v.mayDrain("", "", func(d *Disk) bool { return d.ID == id }) == nil
}

// MayDrainNode reports whether the pools have enough failure domains to drain a node.
func (v *View) MayDrainNode(id ashlar.NodeID) bool {
	return v.mayDrain("", "", func(d *Disk) bool { return d.Node == id }) == nil
}
