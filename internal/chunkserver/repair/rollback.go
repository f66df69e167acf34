package repair

import (
	"bytes"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The masters do not recognize a disk that was restored from a recent snapshot. Such a snapshot is of an open
// disk, so its replicas are unverified. Outside their marked extents, they lack only writes of their last
// in-sync epoch. The other replicas store their content digests before they accept the next epoch. For the
// changes of that last epoch, an unverified replica must therefore match a digest or fingerprint (I-15).

// LossLayer has, as its generation, the epoch in which a group last resumed after a power loss.
const LossLayer ashlar.LayerID = 0

// lostPowerAfter reports whether a group has resumed from a power loss after an epoch.
func (r *Repairer) lostPowerAfter(g ashlar.PGID, e ashlar.Epoch) bool {
	return ashlar.Epoch(r.Store.Generation(g, LossLayer)) > e
}

// needsProof returns that field for a copy of block i. gen is the layer's generation on the copy's replica.
func (s *search) needsProof(i int, c *Copy, gen ashlar.Generation) bool {
	r, own := s.r, &s.evidence[i].Own
	switch {
	case !c.Is(wire.BlockUnverified), c.LastInSync != own.Since, c.Ahead:
		return false
	case own.Keep != 0 && gen >= max(2, r.Cluster.Generation(s.key.Layer)) && bytes.Equal(c.Data, truncated(c.Data, own.Keep)):
		return false // the replica has recorded the truncation, which follows the last write
	case own.Is(wire.BlockKnown): // overrules compares the fingerprint of any other block
		return own.Keep != 0 && !own.Is(wire.BlockTorn) && !chunkstore.Matches(own.Fingerprint, c.Data)
	case c.Is(wire.BlockSuspect): // it is current only if both have lost power, and may then differ by unsynced writes
		return false
	case s.evidence[i].HasDigest:
		return true
	}
	// Without a digest, the block needs a salvage. A power cut or an unfinished upgrade must not cause that (I-16).
	powerCut := own.Is(wire.BlockTorn) || c.MissedNoSync || r.lostPowerAfter(s.key.Group, c.LastInSync)
	return !powerCut && chunkstore.StoresDigests(r.Store)
}
