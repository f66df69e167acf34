package chunkstore

import (
	"cmp"

	"github.com/ashlarfs/ashlar"
)

// A replaced replica that joins its group again counts as new, so its record loses the last in-sync epoch.
// That epoch may still be the only proof that it has the current copy of a block (I-16). The journal therefore
// keeps the replaced replica's record before the current one, until the replica is in sync again.

// noteRejoin updates s.rejoined for a record that replaces another. s.mu must be held, or s not shared yet.
func (s *groups) noteRejoin(old, next GroupRecord) {
	switch g := next.Config.ID; {
	case next.LastInSync != 0 || next.Adopted == 0:
		delete(s.rejoined, g)
	case old.Adopted == 0 && old.LastInSync != 0:
		s.rejoined[g] = old.LastInSync
	case next.Config.Epoch == old.Config.Epoch: // Disown has repeated the record
		delete(s.rejoined, g)
	}
}

// SourceEpoch returns the last epoch in which a replica was in sync, even if it was replaced and has rejoined since.
func SourceEpoch(d *Disk, g ashlar.PGID) ashlar.Epoch {
	d.groups.mu.Lock()
	defer d.groups.mu.Unlock()
	return cmp.Or(d.groups.recs[g].LastInSync, d.groups.rejoined[g])
}
