package repair

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// findUnmerged returns the blocks that match a digest after a merge that another replica has missed, or nil (I-16).
func (r *Repairer) findUnmerged(ctx context.Context, k chunkstore.Key, d chunkstore.ContentDigest) *wire.Blocks {
	for _, p := range r.Peers {
		read := func(k chunkstore.Key) *wire.Blocks {
			return readAll(d.Region, func(at chunkstore.Region) *wire.Blocks { return r.read(ctx, p, k, at, 0) })
		}
		// The merge need not have removed the lower chunk here.
		if below, _, _ := r.unmergedOn(ctx, p, k); below.Layer != 0 {
			if merged := replayMerge(d, read(k), read(below), false); merged != nil {
				return merged
			}
		}
		if above, ok := r.upperOn(ctx, p, k); ok {
			if merged := replayMerge(d, read(k), read(above), true); merged != nil {
				return merged
			}
		}
	}
	return nil
}

// upperOn returns a replica's chunk that a downward merge may have copied into k here.
func (r *Repairer) upperOn(ctx context.Context, p Peer, k chunkstore.Key) (upper chunkstore.Key, ok bool) {
	over := r.Store.NearestOver(k.Group, k.Layer, 2)
	if len(over) < 2 {
		return upper, false
	}
	upper = inLayer(k, over[1])
	if parent, _, _ := r.unmergedOn(ctx, p, upper); parent.Layer != 0 && parent != k { // the merge has ended here
		return parent, true
	}
	return upper, true
}

// replayMerge copies blocks in the order of a merge. Only a downward merge overwrites any. It returns
// into as soon as that matches the digest, or nil.
func replayMerge(d chunkstore.ContentDigest, into, from *wire.Blocks, downward bool) *wire.Blocks {
	into.List = append(into.List, make([]wire.Block, max(0, len(from.List)-len(into.List)))...)
	records := make([]wire.Block, len(into.List))
	for i, b := range into.List {
		records[i] = withoutData(b)
	}
	for i, b := range from.List {
		if b.State == chunkstore.Absent || !downward && into.List[i].State != chunkstore.Absent {
			continue
		}
		into.List[i], records[i] = b, withoutData(b)
		into.End = max(into.End, min(from.End, d.Off+uint32(i+1)*block))
		if d.Matches(records) {
			return into
		}
	}
	return nil
}

// withoutData returns a block with the same digest that is cheaper to compare.
func withoutData(b wire.Block) wire.Block {
	if b.State != chunkstore.Data {
		return b
	}
	return wire.Block{State: chunkstore.Lost, Flags: wire.BlockKnown, Fingerprint: chunkstore.FingerprintOf(b.Data)}
}
