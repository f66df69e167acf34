package status

import (
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The advice names only the steps that can succeed now. A drain can finish only if other disks can take
// all replicas. Otherwise the disk must be replaced.

// lostDiskAdvice says how to replace or give up a disk that is out of service.
func (r *builder) lostDiskAdvice(id ashlar.DiskID) string {
	d := r.v.Disks[id]
	replace := fmt.Sprintf("to replace the disk, mount an empty file system at %s and run: ashlar disk replace %d", d.Path, id)
	if user := r.pathUser(d); user != 0 {
		replace = fmt.Sprintf("disk %d now uses its directory, so leave that mounted; to replace the disk, mount an empty file system at another directory and run: ashlar disk replace %d DIRECTORY", user, id)
	}
	if r.v.Slots(id) > 0 {
		groups, _ := r.v.Choose(&wire.Explain{Disk: id}) // the disk exists
		if damaged := r.damagedIfLost(groups, func(other ashlar.DiskID) bool { return other == id }); len(damaged) > 0 {
			replace = fmt.Sprintf("the disk may have the only intact copy of damaged blocks on disk %d, so do not erase it; %s", damaged[0], replace)
		}
	}
	switch holds := r.v.Holds(id); {
	case holds && r.v.HoldsLast(id):
		return fmt.Sprintf("the disk has the last up-to-date replica of some data, so do not erase it; "+
			"to bring it back at another directory, mount it there, restart the node, and then run `ashlar disk add %[2]s DIRECTORY`; "+
			"only if it is permanently lost, `ashlar lost list` lists the affected files, "+
			"and `ashlar lost accept %[1]d` continues without it; then mount a new disk and run: ashlar disk add %[2]s DIRECTORY", id, r.nodeName(d))
	case holds && r.Tiers != nil && r.Tiers.SetsNeeding(id) > 0:
		return "the disk has shards that cannot be rebuilt from the disks in service, so do not erase it; `ashlar lost list` lists the affected files"
	case holds && !r.v.CanEmpty(r.Reports, id):
		return "no other disk can take its " + r.contents(id) + "; " + replace
	case r.isReplaced(id):
		return r.replacedAdvice(id)
	case !holds && !r.AnyUnreadable && r.needsFormerReplicas():
		return "a pool has fewer replicas than before, so do not erase the disk until the other disks are scrubbed; to speed that up, run for each of them: ashlar disk scrub DISK --wait"
	case !holds && r.ReplacedBy[id] != 0:
		return fmt.Sprintf("disk %d has replaced it, but it may have intact copies of unreadable blocks; to do without it, remove it from the cluster: ashlar disk remove %d --force", r.ReplacedBy[id], id)
	case !holds && r.AnyUnreadable:
		return replace + fmt.Sprintf("; it may have intact copies of unreadable blocks; to do without it, remove it from the cluster: ashlar disk remove %d --force", id)
	case holds:
		return replace + fmt.Sprintf("; to do without it, first move its data to other disks: ashlar disk drain %d --wait", id)
	}
	return replace + fmt.Sprintf("; to do without it, remove it from the cluster: ashlar disk remove %d", id)
}

// isReplaced reports whether the leader will remove a disk when it is empty.
func (r *builder) isReplaced(id ashlar.DiskID) bool {
	return r.ReplacedBy[id] != 0 && r.v.Disks[id].Drain && (r.v.Serves(id) || !r.needsFormerReplicas())
}

// needsFormerReplicas reports whether an absent disk without replicas may have the last intact copy of a block (I-16).
func (r *builder) needsFormerReplicas() bool {
	return r.AnyUnreadable || r.Scrubs != nil && r.Scrubs.Required
}

func (r *builder) replacedAdvice(id ashlar.DiskID) string {
	return fmt.Sprintf("disk %d replaces it, and it is removed automatically when its data is on other disks", r.ReplacedBy[id])
}

// retireAdvice returns the advice for a disk that still works, but should leave the cluster. drain is
// the advice for the case that other disks can take its replicas.
func (r *builder) retireAdvice(d *placement.Disk, drain string) string {
	switch {
	case !r.v.CanEmpty(r.Reports, d.ID):
		return fmt.Sprintf("no other disk can take its %s, so mount a new disk on %s and run: ashlar disk replace %d DIRECTORY", r.contents(d.ID), r.nodeName(d), d.ID)
	case r.isReplaced(d.ID):
		return r.replacedAdvice(d.ID)
	}
	return drain
}

func (r *builder) nodeName(d *placement.Disk) string {
	if n := r.v.Nodes[d.Node]; n != nil {
		return n.Name
	}
	return "NODE"
}

// drainedAdvice says how to remove an empty disk, and how to return it to service.
func (r *builder) drainedAdvice(d *placement.Disk, st *wire.DiskStatus) string {
	if r.isReplaced(d.ID) {
		return r.replacedAdvice(d.ID)
	}
	undrain := fmt.Sprintf("ashlar disk undrain %d", d.ID)
	if !d.Drain {
		undrain = "ashlar node undrain " + st.Node
	}
	return fmt.Sprintf("to remove the disk: ashlar disk remove %d; to keep using it: %s", d.ID, undrain)
}
