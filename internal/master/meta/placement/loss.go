package placement

import (
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/report"
)

// This file is the only exception to I-5: an administrator accepts that groups have lost their last
// in-sync replicas. Such a group continues with an older replica, or is deleted. The number of a
// deleted group is never reused, so reads of its data fail and never return zeros.

const acceptLoss = "accept the loss of"

// LostGroups returns the groups whose in-sync replicas are all on the disks of a loss. For a restored
// disk, it returns the unavailable groups that have an in-sync replica there.
func (v *View) LostGroups(l *report.Loss) ([]*Group, error) {
	for _, d := range l.Disks {
		if subject := fmt.Sprintf("disk %d", d); v.Disks[d] == nil {
			return nil, fail(acceptLoss, ashlar.NotExist, subject, "known disks: "+v.diskNames())
		} else if v.Serves(d) {
			return nil, fail(acceptLoss, ashlar.Busy, subject, "the disk is already in service")
		}
	}
	named := func(m *ashlar.Member) bool { return slices.Contains(l.Disks, m.Disk) }
	other := func(m *ashlar.Member) bool { return !named(m) }
	var lost []*Group
	for _, g := range v.Groups {
		if l.Restored {
			if otherInSync(g, -1, named) && !otherInSync(g, -1, v.serving) {
				lost = append(lost, g)
			}
			continue
		}
		if otherInSync(g, -1, other) {
			continue
		}
		for _, m := range g.Members {
			if other(&m) && !v.Serves(m.Disk) {
				return nil, fail(acceptLoss, ashlar.Busy, fmt.Sprintf("pg %d", g.ID), fmt.Sprintf(
					"disk %d has an older replica and is not in service; bring that disk back, or add its number if it is lost too", m.Disk))
			}
		}
		lost = append(lost, g)
	}
	return lost, nil
}

// recordOlderDisk records a recovery in the pools that will depend on a disk that is accepted without a plan.
func (v *View) recordOlderDisk(tx Tx, id ashlar.DiskID) error {
	groups, err := v.LostGroups(&report.Loss{Disks: []ashlar.DiskID{id}, Restored: true})
	for i := 0; i < len(groups) && err == nil; i++ {
		err = key.RecordRecovery(tx, groups[i].Pool)
	}
	return err
}

// CheckLoss fails unless the plan of a loss describes the groups as they are now. A disk that has
// returned, even briefly, has raised the epochs of its groups.
func (v *View) CheckLoss(l *report.Loss) error {
	lost, err := v.LostGroups(l)
	if err != nil {
		return err
	}
	same := func(g *Group, planned report.LostGroup) bool {
		older := planned.Older
		return g.ID == planned.ID && g.Epoch == planned.Epoch &&
			(older == 0 && !l.Restored || g.Index(older) >= 0 && slices.Contains(l.Disks, older) == l.Restored)
	}
	if len(lost) == 0 || !slices.EqualFunc(lost, l.Groups, same) {
		return fail(acceptLoss, ashlar.Conflict, "placement groups", "the groups have changed since the plan was made; run the command again")
	}
	return nil
}

// DropOldestReplicas leaves only one surviving replica in each group that continues, and notes the
// others in l. They may have writes that the chosen replica lacks, which a catch-up would never undo.
// Their disks must have recorded them as replaced before AcceptLoss lets the group take on new replicas.
func (v *View) DropOldestReplicas(tx Tx, now int64, l *report.Loss) {
	for i := range l.Groups {
		planned := &l.Groups[i]
		if l.Restored || planned.Older == 0 {
			continue
		}
		g := v.Group(planned.ID)
		c := edit(g, now)
		for _, m := range slices.Clone(g.Members) {
			if m.Disk != planned.Older && !slices.Contains(l.Disks, m.Disk) {
				c.drop(g.Index(m.Disk))
				planned.Dropped = append(planned.Dropped, m.Disk)
			}
		}
		c.save(tx)
		planned.Epoch = g.Epoch
	}
}

// AcceptLoss carries out a plan that has passed CheckLoss. It removes the lost disks, so that the
// masters refuse them if they return. The caller discards the writes if it fails.
func (v *View) AcceptLoss(tx Tx, now int64, l *report.Loss) error {
	for _, planned := range l.Groups {
		if planned.Older != 0 { // a group that is given up returns errors, and never other data
			if err := key.RecordRecovery(tx, v.Group(planned.ID).Pool); err != nil {
				return err
			}
		}
	}
	if l.Restored {
		for _, id := range l.Disks {
			v.Disks[id].Accepted = true
			putDisk(tx, v.Disks[id])
		}
		return nil
	}
	for _, planned := range l.Groups {
		g := v.Group(planned.ID)
		if planned.Older == 0 {
			deleteGroup(tx, g.ID)
			key.StoreMark(tx, key.LostGroup(g.ID))
			continue
		}
		c := edit(g, now)
		c.promote(g.Index(planned.Older))
		c.save(tx)
	}
	v, err := Load(tx)
	for _, id := range l.Disks {
		if err == nil {
			err = v.removeDisk(tx, now, v.Disks[id], true)
			putTombstone(tx, &Tombstone{UUID: v.Disks[id].UUID, Disk: id, Lost: true})
		}
	}
	return err
}
