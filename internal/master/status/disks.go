package status

import (
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// diskState returns the state of a disk, given its last report.
func (r *builder) diskState(d *placement.Disk, in *Disk) string {
	why := d.Failed
	if why == "" && r.v.Serves(d.ID) {
		why = in.Error // about to be recorded
	}
	switch {
	case strings.HasPrefix(why, wire.StalledPrefix):
		return diskStalled
	case why != "":
		return diskFailed
	case !r.v.Serves(d.ID):
		return diskOffline
	case r.whyUnresponsive(d.Node) != "":
		return nodeSilent
	case r.v.Draining(d.ID) && r.v.Slots(d.ID)+r.v.Positions(d.ID) == 0:
		return diskDrained
	case r.v.Draining(d.ID):
		return diskDraining
	case in.Total > 0 && in.Free == 0:
		return diskFull
	}
	return healthy
}

func (r *builder) diskStatus(d *placement.Disk) (wire.DiskStatus, Disk) {
	in, known := r.Disks[d.UUID]
	st := wire.DiskStatus{
		ID: uint32(d.ID), Path: d.Path, UUID: fmt.Sprintf("%x", d.UUID[:]), State: r.diskState(d, &in), Error: d.Failed,
		Labels: d.Labels, Total: in.Total, Free: in.Free, Chunks: in.Chunks, Groups: r.v.Slots(d.ID),
		Damaged: in.Damaged, Repaired: in.Repaired, Inherited: in.Inherited, Age: -1,
		ReplacedBy: uint32(r.ReplacedBy[d.ID]), PathUsedBy: uint32(r.pathUser(d)),
	}
	r.addSpace(d, &st)
	r.addShards(d, &st)
	if st.Error == "" {
		st.Error = in.Error
	}
	if d.Drain {
		st.Drained = d.Why
	}
	if known {
		st.Age = in.Age.Seconds()
	}
	if n := r.v.Nodes[d.Node]; n != nil {
		st.Node = n.Name
	}
	return st, in
}

// pathUser returns the disk that has taken over the directory of d, or 0. Among disks that are out of service,
// the directory belongs to the one that the node has opened last.
func (r *builder) pathUser(d *placement.Disk) ashlar.DiskID {
	if r.v.Serves(d.ID) {
		return 0
	}
	user := d
	for _, id := range r.v.DiskIDs() {
		switch o := r.v.Disks[id]; {
		case o.Node != d.Node || o.Path != d.Path:
		case r.v.Serves(id):
			return id
		case o.Attached && !user.Attached, o.Attached == user.Attached && o.ID > user.ID:
			user = o
		}
	}
	if user == d {
		return 0
	}
	return user.ID
}

func (r *builder) diskList() {
	counted := map[placement.FileSystemID]bool{}
	for _, id := range r.v.DiskIDs() {
		d := r.v.Disks[id]
		st, in := r.diskStatus(d)
		if fs := r.v.FileSystem(id); r.v.Serves(id) && !counted[fs] { // an unreachable disk is no capacity
			counted[fs] = true
			r.s.Total += in.Total
			r.s.Free += in.Free
		}
		r.diskProblems(d, &st)
		r.s.Disks = append(r.s.Disks, st)
	}
}

// diskProblems reports the problems of a disk.
func (r *builder) diskProblems(d *placement.Disk, st *wire.DiskStatus) {
	name := diskName(st)
	why := fmt.Sprintf("; for details: ashlar why disk %d", d.ID)
	outOfService := func(kind, what, revive string) {
		next := r.lostDiskAdvice(d.ID) + why
		if st.PathUsedBy == 0 {
			r.problem(ofDisk(kind, st), warning, what, revive+"; "+next)
		} else { // the disk cannot return where it was, and its error may say to check that directory
			r.problem(ofDisk(kind, st), warning, name+" is out of service", next)
		}
	}
	switch st.State {
	case diskFailed:
		outOfService(wire.ProblemDiskFailed, fmt.Sprintf("%s failed: %s", name, st.Error),
			"check the kernel log; if the disk is healthy, repair and mount its file system and restart the node")
	case diskStalled:
		outOfService(wire.ProblemDiskStalled, fmt.Sprintf("%s %s", name, st.Error),
			"the disk returns to service when it responds again; check the kernel log")
	case diskOffline:
		if n := r.v.Nodes[d.Node]; n != nil && n.Up && !r.isRefused(d.ID) { // otherwise another problem names the cause
			outOfService(wire.ProblemDiskOffline, name+" is offline, although its node is up",
				"check the node's log and that the disk is mounted; the disk rejoins as soon as it is readable")
		}
	case diskFull:
		if st.Free == 0 { // otherwise it lacks inodes: see diskInodes
			r.problem(ofDisk(wire.ProblemDiskFull, st), degraded, name+" is full", "delete files, or mount another disk and run: ashlar disk add "+st.Node+" DIRECTORY"+why)
		}
	case diskDraining:
		if d.Why != "" {
			r.problem(ofDisk(wire.ProblemDiskDraining, st), warning, fmt.Sprintf("%s is being drained automatically: %s", name, d.Why),
				r.retireAdvice(d, "replace the disk when it is empty")+fmt.Sprintf("; to keep using it: ashlar disk undrain %d%s", d.ID, why))
		}
	case diskDrained:
		text := name + " is drained and empty"
		if d.Why != "" {
			text += ", because " + d.Why
		}
		r.problem(ofDisk(wire.ProblemDiskDrained, st), warning, text, r.drainedAdvice(d, st))
	}
	own := st.Damaged - min(st.Repaired, st.Damaged)
	if lost := min(st.Inherited, own); lost > 0 { // no fault of this disk's
		own -= lost
		r.problem(ofDisk(wire.ProblemBlocksLost, st), degraded, fmt.Sprintf("%s has %s with no intact replica: reads of this data fail", name, blocks(lost)),
			r.unreadableAdvice()+why)
	}
	if own > 0 && r.Disks[d.UUID].Restoring && r.v.Serves(d.ID) {
		r.s.Redundant = false
		r.problem(ofDisk(wire.ProblemDiskDamaged, st), degraded, fmt.Sprintf("%s has %d missing chunk files or damaged blocks", name, own),
			"the files are restored automatically, unless repair is paused; stop no other node until `ashlar status --wait` returns"+why)
	} else if own > 0 {
		r.problem(ofDisk(wire.ProblemDiskDamaged, st), degraded, fmt.Sprintf("%s has %d damaged blocks", name, own), r.damageAdvice(d)+why)
	}
}

func blocks(n uint64) string {
	if n == 1 {
		return "1 block"
	}
	return fmt.Sprintf("%d blocks", n)
}
