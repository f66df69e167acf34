package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// replaceKinds are the problems that may end with the replacement of a drive.
var replaceKinds = []string{wire.ProblemDiskFailed, wire.ProblemDiskStalled, wire.ProblemDiskOffline, wire.ProblemDiskDamaged, wire.ProblemDiskDraining, wire.ProblemDiskDrained}

// drives adds the drives that the nodes have recorded to the disks, and reports failing drives. It
// must run after diskList.
func (r *builder) drives() {
	names := map[string]string{} // of the drives, by disk number
	for i := range r.s.Disks {
		d := &r.s.Disks[i]
		d.Drives = r.drivesOf(d)
		names[fmt.Sprint(d.ID)] = driveNames(d.Drives)
		r.smartProblem(d)
	}
	for i := range r.s.Problems {
		if p := &r.s.Problems[i]; slices.Contains(replaceKinds, p.Kind) && names[p.Subject] != "" {
			p.Next += "; the disk is on " + names[p.Subject]
		}
	}
}

// drivesOf returns the recorded drives of a disk. The record of a disk that is out of service may be outdated, so it
// loses the device names that disks in service now use. A drive that nothing else identifies is left out.
func (r *builder) drivesOf(st *wire.DiskStatus) (drives []report.Drive) {
	d := r.v.Disks[ashlar.DiskID(st.ID)]
	if r.v.Serves(d.ID) {
		return r.Drives[d.UUID]
	}
	var inUse []report.Drive
	for id, o := range r.v.Disks {
		if o.Node == d.Node && (r.v.Serves(id) || uint32(id) == st.PathUsedBy) {
			inUse = append(inUse, r.Drives[o.UUID]...)
		}
	}
	for _, drive := range r.Drives[d.UUID] {
		if drive.Serial != "" && slices.ContainsFunc(inUse, func(o report.Drive) bool { return o.Serial == drive.Serial }) {
			continue // it was formatted again, or it has another disk that works
		}
		if st.PathUsedBy != 0 || slices.ContainsFunc(inUse, func(o report.Drive) bool { return o.Device == drive.Device }) {
			drive.Device = "" // the new disk's record may not have arrived yet
		}
		if drive.Device != "" || drive.Serial != "" {
			drives = append(drives, drive)
		}
	}
	return drives
}

func driveNames(drives []report.Drive) string {
	var names []string
	for _, d := range drives {
		names = append(names, d.String())
	}
	return strings.Join(names, " and ")
}

// smartProblem reports a disk whose drive predicts its own failure.
func (r *builder) smartProblem(d *wire.DiskStatus) {
	failing := slices.DeleteFunc(slices.Clone(d.Drives), func(drive report.Drive) bool { return drive.SMART != report.SMARTFailing })
	if len(failing) == 0 {
		return
	}
	id := ashlar.DiskID(d.ID)
	next := r.retireAdvice(r.v.Disks[id], fmt.Sprintf("move the data off the disk, then replace the drive: ashlar disk drain %d --wait && ashlar disk remove %[1]d", d.ID))
	switch {
	case !r.v.Serves(id) && r.v.Holds(id):
		next = r.lostDiskAdvice(id)
	case r.isReplaced(id):
	case d.Groups+d.ShardSets == 0 && (r.v.Draining(id) || !r.v.Serves(id)): // a disk in service must be drained first
		next = fmt.Sprintf("the disk holds no data; remove it, then replace the drive: ashlar disk remove %d", d.ID)
	case len(failing) < len(d.Drives):
		next = "if the drive is part of a redundant array, replace it there; otherwise " + next
	}
	r.problem(ofDisk(wire.ProblemDiskSMART, d), warning,
		fmt.Sprintf("SMART predicts the failure of drive %s under %s: %s", driveNames(failing), diskName(d), failing[0].SMARTDetail), next)
}
