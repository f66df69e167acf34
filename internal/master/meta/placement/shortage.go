package placement

import "github.com/ashlarfs/ashlar/internal/wire"

// The trash gives way while a pool has less than trashPoolPercent free, or one of its disks has less than
// trashDiskPercent of its bytes or inodes free. Both are above the levels at which the status warns.
const (
	trashPoolPercent = 16
	trashDiskPercent = 11
)

// Shortage returns how many bytes of user data the trash must give up in a pool with the capacity c.
// headroom is the least space to keep free on each disk: it has to last until deletions take effect.
func (v *View) Shortage(f *Facts, p *Pool, c Capacity, headroom uint64) uint64 {
	lacking := func(have, want uint64) uint64 { return want - min(have, want) }
	cold := f.cold(p.ID)
	if cold.Awaited {
		return 0 // the backlog is not known yet
	}
	var worst uint64
	for _, id := range v.DiskIDs() {
		if u, ok := f.usage(id); ok && v.seats[id] > 0 && v.usable(p, id) {
			worst = max(worst, lacking(u.Free, max(headroom, u.size()/100*trashDiskPercent)),
				lacking(u.FreeInodes, u.Inodes/100*trashDiskPercent)*wire.SmallFileSpace)
		}
	}
	// Only a part of the deleted data is on the fullest disk.
	short := worst * max(1, uint64(c.Disks)/uint64(max(1, p.Replicas)))
	short -= min(short, cold.Draining) // encoding frees that space
	if c.Partial {
		return short
	}
	return max(short, lacking(c.Free, (c.Total-c.Frozen)/100*trashPoolPercent))
}
