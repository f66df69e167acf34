package status

import (
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
)

// lostBlocksAdvice is the way out for blocks that are damaged on every replica.
const lostBlocksAdvice = "overwrite, restore or delete the affected files, which `ashlar lost blocks` lists and `ashlar lost salvage` can make readable; " +
	"then remove the damaged files from the trash with ashlar trash empty VOLUME:/PATH --force; for an image: ashlar trash empty --image IMAGE --force"

// damageAdvice says what to do about the damaged blocks of a disk. A drain cannot help with a block that
// is damaged on every replica, because it would only copy the damage.
func (r *builder) damageAdvice(d *placement.Disk) string {
	scrub := fmt.Sprintf("ashlar disk scrub %d --wait", d.ID)
	repair := "start any node that is down and wait until its replicas are in sync, then repair the blocks from other replicas: " + scrub
	switch {
	case r.mayLackIntactReplica(d.ID) && len(r.Unreadable.Awaits) == 0 && len(r.absentDisks()) == 0:
		return "the blocks may be damaged on every replica; first try to repair them: " + scrub + "; if they remain, " + lostBlocksAdvice
	case d.Drain:
		return repair + "; the disk is already being drained"
	}
	return repair + "; " + r.retireAdvice(d, fmt.Sprintf("then drain the disk and replace it: ashlar disk drain %d", d.ID))
}

// mayLackIntactReplica reports whether a disk is in a group whose disks all have unrepaired damage.
func (r *builder) mayLackIntactReplica(id ashlar.DiskID) bool {
	return slices.ContainsFunc(r.v.Groups, func(g *placement.Group) bool {
		return g.Index(id) >= 0 && !slices.ContainsFunc(g.Members, func(m ashlar.Member) bool { return !r.isDamaged(m.Disk) })
	})
}

// isDamaged reports whether a disk has damaged blocks or missing files that are not repaired yet.
func (r *builder) isDamaged(id ashlar.DiskID) bool {
	d := r.v.Disks[id]
	return d != nil && r.Disks[d.UUID].Damaged > r.Disks[d.UUID].Repaired
}

// damagedIfLost returns the damaged disks of some groups that may need one of the lost disks for their repair.
func (r *builder) damagedIfLost(groups []*placement.Group, lost func(ashlar.DiskID) bool) (disks []uint32) {
	// A disk keeps its former replicas until it can offer them for repairs.
	keepsReplicas := slices.ContainsFunc(r.v.DiskIDs(), func(id ashlar.DiskID) bool {
		return lost(id) && (!r.v.Serves(id) || r.v.Slots(id) == 0 && r.Disks[r.v.Disks[id].UUID].Chunks > 0)
	})
	intact := func(m ashlar.Member) bool {
		return m.State == ashlar.InSync && r.v.Serves(m.Disk) && !lost(m.Disk) && !r.isDamaged(m.Disk)
	}
	for _, g := range groups {
		affected := keepsReplicas || slices.ContainsFunc(g.Members, func(m ashlar.Member) bool { return lost(m.Disk) })
		if !affected || slices.ContainsFunc(g.Members, intact) {
			continue
		}
		for _, m := range g.Members {
			if r.isDamaged(m.Disk) && !lost(m.Disk) {
				disks = append(disks, uint32(m.Disk))
			}
		}
	}
	slices.Sort(disks)
	return slices.Compact(disks)
}
