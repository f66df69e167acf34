package chunkstore

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A freeze syncs its layer. A later power loss can therefore undo only steps of a merge there, which any
// in-sync replica may have missed. Such a replica stays a source of repairs (I-16).

// suspicionAfterPowerLoss returns the suspicion of a chunk with marked extents. The disk is being opened.
func suspicionAfterPowerLoss(d *Disk, k Key, marked extents) suspicion {
	s := suspicion{data: marked, torn: marked}
	rec, _ := d.Group(k.Group)
	hasChunk := func(l ashlar.LayerID) bool { return d.Has(Key{k.Group, l, k.Index}) }
	// Clients can write until all replicas have made the freeze. A child's chunk or a tombstone proves that they have.
	switch {
	case rec.LastInSync == 0 || rec.LastInSync != rec.Adopted: // a resynchronization copies these proofs without a sync
	case slices.ContainsFunc(d.NearestOver(k.Group, k.Layer, 2)[1:], hasChunk):
		s.frozen = true
	case d.Generation(k.Group, k.Layer) == merged: // without a child's chunk, the merge writes no data here (I-15)
		s.frozen, s.torn = true, 0
	}
	return s
}

// trustFrozen clears BlockSuspect and BlockUnverified from the valid blocks of such a chunk.
// A blank record may be damage, so its holes stay suspect.
func trustFrozen(d *Disk, k Key, out *wire.Blocks) {
	if s, _ := d.marks.suspicion(k); !s.frozen {
		return
	}
	written, _ := d.ChangedRegions(k, 0) // after an error, all blocks stay suspect
	for _, r := range written {
		eachBlock(out, r, func(b *wire.Block) {
			if b.State != Lost {
				b.Flags &^= wire.BlockSuspect | wire.BlockUnverified
			}
		})
	}
}
