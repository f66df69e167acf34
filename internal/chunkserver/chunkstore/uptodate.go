package chunkstore

import (
	"cmp"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// The masters forget a group's up-to-date replicas at its next change. A rebuilt catalog needs them until
// they return (I-16), so the journal of marks records them with the epoch of that rebuild.

// upToDateKey names a replica in the journal. No chunk has layer 0, and no disk has the number 0.
func upToDateKey(g ashlar.PGID, disk ashlar.DiskID) Key { return Key{Group: g, Index: uint32(disk)} }

func encodeUpToDate(k Key, rebuiltIn ashlar.Epoch) []byte {
	return (&mark{kind: markUnsuspect, key: k, value: uint64(rebuiltIn)}).encode()
}

// rebuildEpoch returns the epoch in which a group's rebuild began, or 0 if InventoryRebuilt is false.
func (v *catalog) rebuildEpoch(g ashlar.PGID) ashlar.Epoch {
	v.mu.Lock()
	defer v.mu.Unlock()
	if s := v.groups[g]; s != nil && s.unproven {
		return s.rebuiltIn
	}
	return 0
}

// AddUpToDate durably records replicas that have missed no change of a group before an epoch. It also
// renews the records of an unfinished recovery, because a full disk rebuilds its catalog at every start.
// The caller must be the primary of that epoch.
func (d *Disk) AddUpToDate(g ashlar.PGID, disks []ashlar.DiskID, epoch ashlar.Epoch) error {
	m, rebuiltIn := d.marks, d.catalog.rebuildEpoch(g)
	if rebuiltIn >= epoch { // a change and a second rebuild could follow in the same epoch
		return nil
	}
	m.mu.Lock()
	for k, earlier := range m.upToDate {
		if k.Group == g && k.Layer == 0 && earlier != rebuiltIn && m.unchangedSinceRecord(k) {
			disks = append(slices.Clip(disks), ashlar.DiskID(k.Index))
		}
	}
	for _, disk := range disks {
		k := upToDateKey(g, disk)
		m.upToDate[k] = rebuiltIn
		m.j.add(encodeUpToDate(k, rebuiltIn))
	}
	m.mu.Unlock()
	return m.j.waitAll()
}

// WasUpToDate reports whether a replica had missed no change when the group's current rebuild began.
func (d *Disk) WasUpToDate(g ashlar.PGID, disk ashlar.DiskID) bool {
	d.marks.mu.Lock()
	defer d.marks.mu.Unlock()
	return d.marks.wasUpToDate(upToDateKey(g, disk))
}

// rescuedLayer identifies the records of SetRescued. They expire like the records of up-to-date replicas.
const rescuedLayer = math.MaxUint64 - 2

func rescuedKey(g ashlar.PGID, disk ashlar.DiskID) Key { return Key{g, rescuedLayer, uint32(disk)} }

// SetRescued durably records that the catalog lists every chunk that a replica had after the rebuild of the epoch
// rebuiltIn. The caller must be the primary of an epoch. A full journal omits the record, and the rescue is repeated.
func SetRescued(d *Disk, g ashlar.PGID, disk ashlar.DiskID, rebuiltIn, epoch ashlar.Epoch) error {
	m, k := d.marks, rescuedKey(g, disk)
	if rebuiltIn >= epoch || rebuiltIn != d.catalog.rebuildEpoch(g) || WasRescued(d, g, disk) { // as in AddUpToDate
		return nil
	}
	// The comparison may have passed over a block because an unsynced write has replaced it (I-15).
	if err := cmp.Or(d.SyncGroup(g), d.catalog.sync()); err != nil || d.catalog.log.isAbsent() {
		return err
	}
	if fits, err := m.haveSpace(d, 1); err != nil || !fits {
		return err
	}
	m.mu.Lock()
	m.upToDate[k] = rebuiltIn
	m.j.add(encodeUpToDate(k, rebuiltIn))
	m.mu.Unlock()
	return m.j.waitAll()
}

// WasRescued reports whether SetRescued has recorded a replica for the group's current rebuild.
func WasRescued(d *Disk, g ashlar.PGID, disk ashlar.DiskID) bool {
	d.marks.mu.Lock()
	defer d.marks.mu.Unlock()
	return d.marks.wasUpToDate(rescuedKey(g, disk))
}

// wasUpToDate needs m.mu.
func (m *marks) wasUpToDate(k Key) bool {
	return m.upToDate[k] != 0 && m.upToDate[k] == m.d.catalog.rebuildEpoch(k.Group)
}

// unchangedSinceRecord reports whether this replica has completed no recovery or resynchronization since
// the rebuild that a record names. If it is the primary, the group has then accepted no write. It needs m.mu.
func (m *marks) unchangedSinceRecord(k Key) bool {
	rec, _ := m.d.Group(k.Group)
	return rec.LastInSync != 0 && rec.LastInSync <= m.upToDate[k]
}

// forgetUpToDate durably cancels all records, because restored masters can issue the numbers of groups
// and disks again.
func (m *marks) forgetUpToDate() error {
	m.mu.Lock()
	for k := range m.upToDate {
		m.j.add(encodeUpToDate(k, 0))
	}
	clear(m.upToDate)
	m.mu.Unlock()
	return m.j.waitAll()
}
