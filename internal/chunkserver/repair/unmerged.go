package repair

import (
	"cmp"
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// missedMax bounds the missed merges that are replayed in each direction.
const missedMax = 8

// findUnmerged returns the blocks that match a digest after the merges that another replica has missed, or nil (I-16).
// A replica that fails a request counts as absent, as after every call of ask.
func (r *Repairer) findUnmerged(ctx context.Context, k chunkstore.Key, d chunkstore.ContentDigest) *wire.Blocks {
	for _, p := range r.Peers {
		if merged := r.replayOn(ctx, p, k, d); merged != nil {
			return merged
		}
	}
	return nil
}

// replayOn is findUnmerged for one replica. It tries the downward merges after each number of upward merges.
func (r *Repairer) replayOn(ctx context.Context, p Peer, k chunkstore.Key, d chunkstore.ContentDigest) *wire.Blocks {
	read := func(k chunkstore.Key) *wire.Blocks {
		return readAll(d.Region, func(at chunkstore.Region) *wire.Blocks { return r.read(ctx, p, k, at, 0) })
	}
	lower, upper := r.missedOn(ctx, p, k)
	lower, upper = lower[:min(len(lower), missedMax)], upper[:min(len(upper), missedMax)]
	// The merge need not have removed the lower chunk here.
	if below, _, _ := r.unmergedOn(ctx, p, k); below.Layer != 0 && len(lower) == 0 {
		lower = append(lower, below)
	}
	var downward [][]chunkstore.Key
	if len(upper) > 0 {
		downward = append(downward, upper)
	}
	if above, ok := r.upperOn(ctx, p, k); ok && slices.Index(upper, above) != 0 { // it needs no tombstone
		downward = append(downward, []chunkstore.Key{above})
	}
	if len(lower)+len(downward) == 0 {
		return nil
	}
	for filled := read(k); ; lower = lower[1:] {
		for _, chunks := range downward {
			into := *filled
			into.List = slices.Clone(into.List)
			for _, above := range chunks {
				from := read(above)
				if pruned := replayPruning(&into, from); d.Matches(pruned.List) {
					return pruned
				}
				if merged := replayMerge(d, &into, from, true); merged != nil {
					return merged
				}
			}
		}
		if len(lower) == 0 {
			return nil
		}
		if merged := replayMerge(d, filled, read(lower[0]), false); merged != nil {
			return merged
		}
	}
}

// missedOn returns an outdated replica's chunks that merges may have moved into k here, the nearest first.
func (r *Repairer) missedOn(ctx context.Context, p Peer, k chunkstore.Key) (lower, upper []chunkstore.Key) {
	var found wire.ChunkKeysReply
	if p.inSync() || r.ask(ctx, p, &wire.FindMovedBlocks{ReadBlocks: *r.request(p, k, chunkstore.Region{})}, &found) != nil {
		return nil, nil
	}
	own, _ := r.Store.Stacked(k.Group, k.Layer)
	for _, c := range found.Chunks { // a layer has a higher number than its parent
		switch {
		case c.Layer < k.Layer && c.Layer >= own.Parent:
			lower = append(lower, inLayer(k, c.Layer))
		case c.Layer > k.Layer && r.Store.Generation(k.Group, c.Layer) == wire.GenerationMerged:
			upper = append(upper, inLayer(k, c.Layer))
		}
	}
	slices.Reverse(lower)
	return lower, upper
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

// replayPruning returns the lower blocks, with holes where the upper ones cover their data.
func replayPruning(lower, upper *wire.Blocks) *wire.Blocks {
	pruned := *lower
	pruned.List = slices.Clone(lower.List)
	for i := range min(len(lower.List), len(upper.List)) {
		if upper.List[i].State != chunkstore.Absent && lower.List[i].State != chunkstore.Zero {
			pruned.List[i] = wire.Block{}
		}
	}
	return &pruned
}

// withoutData returns a block with the same digest that is cheaper to compare.
func withoutData(b wire.Block) wire.Block {
	if b.State != chunkstore.Data {
		return b
	}
	return wire.Block{State: chunkstore.Lost, Flags: wire.BlockKnown, Fingerprint: chunkstore.FingerprintOf(b.Data)}
}

// useLowerBlocks restores another replica's blocks without a fingerprint, if its digest proves that an upward
// merge has taken them from the lower chunk. A copy of the damage would cover that chunk here (I-16).
func (r *Repairer) useLowerBlocks(ctx context.Context, p Peer, k chunkstore.Key, theirs *wire.Blocks) error {
	below, layered := r.below(k)
	if !layered || !slices.ContainsFunc(theirs.List, unknown) {
		return nil
	}
	var digests wire.ContentDigests
	err := r.ask(ctx, p, &wire.ReadContentDigests{ReadBlocks: *r.request(p, k, chunkstore.Region{})}, &digests)
	if err != nil {
		if r.Patient && ashlar.KindOf(err) != ashlar.Unsupported { // the caller retries
			return ashlar.E("repair", ashlar.NotReady, k.String(), err)
		}
		return nil // the blocks stay damaged, because a hole could show outdated data (I-15)
	}
	for _, d := range chunkstore.DecodeDigests(digests.Pages) {
		described := func(i int) bool { return unknown(theirs.List[i]) && d.Describes(&theirs.List[i]) }
		runs := chunkstore.Clip(where(theirs.Off, len(theirs.List), described), d.Off, d.Off+d.Len)
		if len(runs) == 0 {
			continue
		}
		lower := r.findContent(ctx, below, d)
		if lower == nil {
			continue
		}
		for _, run := range chunkstore.Clip(runs, d.Off, d.Off+uint32(len(lower.List))*block) {
			replaceBlocks(theirs, lower, run)
		}
	}
	return nil
}

// replaceBlocks gives a range of damaged blocks the content of the lower chunk. It repeats the
// truncations that these blocks have had since their damage (I-15).
func replaceBlocks(upper, lower *wire.Blocks, at chunkstore.Region) {
	damaged := part(upper, at).List
	for i, b := range part(lower, at).List {
		keep := damaged[i].Keep
		if b.State == chunkstore.Data {
			b.Data = truncated(b.Data, keep)
			b.Fingerprint = chunkstore.FingerprintOf(b.Data)
		} else if keep != 0 {
			continue
		}
		// The other flags and the epoch describe the lower layer.
		b.Flags, b.Since = b.Flags&wire.BlockKnown, 0
		damaged[i] = b
		upper.End = max(upper.End, min(lower.End, at.Off+uint32(i)*block+cmp.Or(uint32(keep), block)))
	}
}
