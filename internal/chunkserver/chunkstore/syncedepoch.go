package chunkstore

import (
	"math"

	"github.com/ashlarfs/ashlar"
)

// syncedEpochLayer identifies the record of a synced epoch in the journal of marks. No chunk has this layer.
const syncedEpochLayer = math.MaxUint64

// SetSyncedEpoch durably records that all other in-sync replicas have synced a group in epoch e.
// It does nothing if the journal has no space, because a failed append would fail the disk (I-17).
func SetSyncedEpoch(d *Disk, g ashlar.PGID, e ashlar.Epoch) error {
	m := d.marks
	if ok, err := m.haveSpace(d, 1); !ok {
		return err
	}
	r := mark{kind: markUnsuspect, key: Key{Group: g, Layer: syncedEpochLayer}, value: uint64(e), source: ashlar.DiskID(d.History())}
	m.mu.Lock()
	m.synced[g] = r
	ticket := m.j.add(r.encode())
	m.mu.Unlock()
	return m.j.wait(ticket)
}

// SyncedEpoch returns the last epoch of SetSyncedEpoch, or 0. A record from before a metadata restore does
// not count, because restored masters can issue a group's number again.
func SyncedEpoch(d *Disk, g ashlar.PGID) ashlar.Epoch {
	d.marks.mu.Lock()
	r := d.marks.synced[g]
	d.marks.mu.Unlock()
	if ashlar.History(r.source) != d.History() {
		return 0
	}
	return ashlar.Epoch(r.value)
}
