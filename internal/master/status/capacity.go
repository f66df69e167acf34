package status

import (
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// Status warns about a pool that has less than poolLow percent free. It also warns below
// poolFalling percent if the pool will be full within fullSoon. For the space and the inodes
// of a single disk, the threshold is diskLow percent.
const (
	poolLow     = 15
	poolFalling = 30
	diskLow     = 10
	fullSoon    = 7 * 24 * time.Hour
)

func below(free, total uint64, percent float64) bool {
	return float64(free) < float64(total)*percent/100
}

// capacity adds the usable capacity to the pools of the report, and warns before it runs out.
func (r *builder) capacity() {
	f := r.Reports
	capacities := r.v.Capacities(f)
	var filling []*placement.Pool
	for i, p := range r.v.Pools {
		c := capacities[p.ID]
		if c.Disks == 0 || c.Partial {
			continue
		}
		forecast := r.Growth[p.ID].Forecast(c.Free)
		st := &report.Capacity{Total: c.Total, Free: c.Free, Growth: forecast.Rate, Period: forecast.Period.Seconds(), FullIn: forecast.Seconds}
		r.s.Pools[i].Capacity = st
		if r.poolFilling(p, st, c.Total-c.Frozen) {
			filling = append(filling, p)
		}
	}
	for i := range r.s.Disks {
		st := &r.s.Disks[i]
		r.diskInodes(st)
		if !slices.ContainsFunc(filling, func(p *placement.Pool) bool { return r.v.Stores(p, ashlar.DiskID(st.ID)) }) {
			r.diskFilling(st)
		}
	}
}

// addSpace adds the reserve and the inodes to the status of a disk. Without inodes a disk is full.
func (r *builder) addSpace(d *placement.Disk, st *wire.DiskStatus) {
	in := r.Disks[d.UUID]
	st.Reserve, st.Inodes, st.FreeInodes, st.CatalogRebuild = in.Space.Reserve, in.Space.Inodes, in.Space.FreeInodes, in.Catalog
	if st.State == healthy && st.Inodes > 0 && st.FreeInodes == 0 {
		st.State = diskFull
	}
}

// poolFilling warns about a pool that is running out of space, and reports whether it did. The thresholds
// are parts of size.
func (r *builder) poolFilling(p *placement.Pool, c *report.Capacity, size uint64) bool {
	soon := c.FullIn > 0 && c.FullIn < fullSoon.Seconds() && below(c.Free+r.TrashBytes[p.ID], size, poolFalling)
	if !soon && !below(c.Free, size, poolLow) {
		return false
	}
	what := fmt.Sprintf("pool %s is filling up: %s of %s usable space is free; %s", p.Name, config.FormatSize(c.Free), config.FormatSize(c.Total), c.Outlook())
	if c.Free == 0 {
		what = fmt.Sprintf("pool %s is full: writes of new data fail", p.Name)
	}
	var first string
	if absent := slices.DeleteFunc(r.absentDisks(), func(id ashlar.DiskID) bool { return !r.v.HoldsPool(id, p.ID) }); len(absent) > 0 {
		first = "the figures omit " + r.absentNames(absent) + ", so bring the disks back first; otherwise "
	}
	r.problem(topic{kind: wire.ProblemPoolFilling, subject: p.Name}, warning, what,
		first+fmt.Sprintf("delete files or snapshots, or add disks to the nodes that have the least free space: ashlar disk add NODE DIRECTORY; "+
			"to see what uses the space: ashlar usage --pool %s; to compare the disks: ashlar disk list", p.Name))
	return true
}

func diskName(st *wire.DiskStatus) string {
	if st.PathUsedBy != 0 {
		return fmt.Sprintf("disk %d (formerly %s on %s)", st.ID, st.Path, st.Node)
	}
	return fmt.Sprintf("disk %d (%s on %s)", st.ID, st.Path, st.Node)
}

// diskFilling warns about a disk that is much fuller than its pools.
func (r *builder) diskFilling(st *wire.DiskStatus) {
	if st.State == healthy && st.Groups+st.ShardSets > 0 && below(st.Free, st.Total-min(st.Reserve, st.Total), diskLow) {
		r.problem(ofDisk(wire.ProblemDiskFilling, st), warning,
			fmt.Sprintf("%s has only %s free: when it is full, writes to the files on it fail", diskName(st), config.FormatSize(st.Free)),
			fmt.Sprintf("wait for rebalancing, remove other data from the disk's file system, or mount another disk and run: ashlar disk add %s DIRECTORY; for details: ashlar why disk %d", st.Node, st.ID))
	}
}

// diskInodes reports a disk whose inodes run out before its bytes.
func (r *builder) diskInodes(st *wire.DiskStatus) {
	next := fmt.Sprintf("delete small files, or enlarge the disk's file system; or mount a disk with more inodes on %s, such as one with XFS, and run: ashlar disk replace %d DIRECTORY", st.Node, st.ID)
	switch {
	case st.State == diskFull && st.Free > 0:
		r.problem(ofDisk(wire.ProblemDiskInodes, st), degraded,
			fmt.Sprintf("%s is out of inodes, although it has %s free: writes of new data fail", diskName(st), config.FormatSize(st.Free)), next)
	case st.State == healthy && below(st.FreeInodes, st.Inodes, diskLow) && st.FreeInodes < st.Free/wire.SmallFileSpace:
		r.problem(ofDisk(wire.ProblemDiskInodes, st), warning,
			fmt.Sprintf("%s is running out of inodes: %d of %d are free", diskName(st), st.FreeInodes, st.Inodes), next)
	}
}
