package placement

import "github.com/ashlarfs/ashlar"

// The trash gives way on a disk with replicas that has less than trashDiskPercent of its bytes or inodes free. While a
// pool has less than trashPoolPercent free, that level applies to all its disks. Both are above the levels at
// which the status warns.
const (
	trashPoolPercent = 16
	trashDiskPercent = 11
)

// Shortage is the space that the trash must give up on one file system.
type Shortage struct {
	Bytes, Inodes uint64
	// Encodes says that a cold tier moves data off the file system.
	Encodes bool
}

// Shortages returns the file systems that are short of space. headroom is the least space to keep free on
// a disk with replicas: it has to last until deletions take effect.
func (v *View) Shortages(f *Facts, capacity func(pool uint32) Capacity, headroom uint64) map[FileSystemID]Shortage {
	lacking := func(have, want uint64) uint64 { return want - min(have, want) }
	ids, out, relief := v.DiskIDs(), map[FileSystemID]Shortage{}, map[FileSystemID]uint64{}
	for _, p := range v.Pools {
		cold, c, encodes := f.cold(p.ID), capacity(p.ID), v.Tiers[p.ID].Encodes()
		if cold.Awaited {
			continue // the backlog is not known yet
		}
		low, incoming := !c.Partial && c.Free < (c.Total-c.Frozen)/100*trashPoolPercent, map[ashlar.DiskID]float64{}
		if low {
			v.addIncoming(f, p, ids, incoming)
		}
		stuck, _ := v.stuckReplicas(p)
		shards := v.ShardPool(p)
		for _, id := range ids {
			u, ok := f.usage(id)
			replicas := v.slots[id] > 0 && v.usable(p, id) || stuck[id]
			if !ok || !replicas && (!encodes || !v.usable(shards, id)) {
				continue
			}
			fs := v.FileSystem(id)
			s := out[fs]
			if low {
				s.Bytes = max(s.Bytes, lacking(u.Free, u.size()/100*trashPoolPercent+uint64(incoming[id])))
			}
			if replicas {
				s.Bytes = max(s.Bytes, lacking(u.Free, max(headroom, u.size()/100*trashDiskPercent)))
				s.Inodes, s.Encodes = lacking(u.FreeInodes, u.Inodes/100*trashDiskPercent), s.Encodes || encodes
				relief[fs] += cold.Draining / max(1, uint64(c.Disks)/uint64(max(1, p.Replicas))) // encoding frees that space
			}
			out[fs] = s
		}
	}
	for fs, s := range out {
		s.Bytes -= min(s.Bytes, relief[fs])
		if out[fs] = s; s.Bytes+s.Inodes == 0 {
			delete(out, fs)
		}
	}
	return out
}
