package chunkstore

import (
	"maps"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// A rebuilt catalog lacks the chunks whose files were already lost. Only a comparison with another replica
// finds them (I-11). The journal of marks lists the replicas that were absent from that comparison. The
// catalog cannot list them, because it may be lost again.

// uncomparedLayer identifies these records in the journal. No chunk has this layer.
const uncomparedLayer = math.MaxUint64 - 1

func encodeUncompared(g ashlar.PGID, disk ashlar.DiskID, listed bool) []byte {
	r := mark{kind: markUnsuspect, key: Key{Group: g, Layer: uncomparedLayer, Index: uint32(disk)}}
	if listed {
		r.value = 1
	}
	return r.encode()
}

// uncomparedDisks has a set of disks for each group.
type uncomparedDisks map[ashlar.PGID]map[ashlar.DiskID]bool

func (u uncomparedDisks) set(g ashlar.PGID, disk ashlar.DiskID, listed bool) {
	if !listed {
		if delete(u[g], disk); len(u[g]) == 0 {
			delete(u, g)
		}
		return
	}
	if u[g] == nil {
		u[g] = map[ashlar.DiskID]bool{}
	}
	u[g][disk] = true
}

// Uncompared returns, in order, the disks that may have chunks which a group lacks here.
func Uncompared(d *Disk, g ashlar.PGID) []ashlar.DiskID {
	d.marks.mu.Lock()
	defer d.marks.mu.Unlock()
	return slices.Sorted(maps.Keys(d.marks.uncompared[g]))
}

// MayLackChunks reports whether a group's catalog was rebuilt, here or on the source of this replica, and some
// replica was not compared since.
func MayLackChunks(d *Disk, g ashlar.PGID) bool {
	return d.InventoryRebuilt(g) || len(Uncompared(d, g)) > 0
}

// SetUncompared durably adds disks to that list, or removes them. If the journal has no space, the change waits
// in memory for its next rewrite, because a failed append would fail the disk (I-17).
func SetUncompared(d *Disk, g ashlar.PGID, listed bool, disks ...ashlar.DiskID) error {
	m, have := d.marks, Uncompared(d, g)
	disks = slices.DeleteFunc(slices.Clone(disks), func(disk ashlar.DiskID) bool { return slices.Contains(have, disk) == listed })
	if len(disks) == 0 {
		return nil
	}
	fits, err := m.haveSpace(d, len(disks))
	if err != nil {
		return err
	}
	m.mu.Lock()
	for _, disk := range disks {
		if m.uncompared.set(g, disk, listed); fits {
			m.j.add(encodeUncompared(g, disk, listed))
		}
	}
	m.mu.Unlock()
	return m.j.waitAll()
}

// InheritRebuild durably records that a group is copied from a replica whose catalog was rebuilt in an epoch.
// RebuiltWithout then applies to this replica too.
func InheritRebuild(d *Disk, g ashlar.PGID, rebuiltIn ashlar.Epoch) error {
	v := d.catalog
	v.mu.Lock()
	if s := v.group(g); s.rebuiltIn < rebuiltIn {
		s.rebuiltIn = rebuiltIn
		v.enqueueGroup(g)
	}
	v.mu.Unlock()
	return v.sync()
}
