package repair

import (
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// layersMax bounds the layers of a stack that are searched for a moved block, and the results.
const layersMax = 1024

func inLayer(k chunkstore.Key, l ashlar.LayerID) chunkstore.Key {
	k.Layer = l
	return k
}

// relatedLayers returns the layers above and below a chunk.
func relatedLayers(store *chunkstore.Disk, k chunkstore.Key) []ashlar.LayerID {
	layers := store.NearestOver(k.Group, k.Layer, layersMax)[1:]
	for s, _ := store.Stacked(k.Group, k.Layer); s.Parent != 0; s, _ = store.Stacked(k.Group, s.Parent) {
		layers = append(layers, s.Parent)
	}
	return layers
}

// FindMoved answers a FindMovedBlocks. It reads only records.
func FindMoved(store *chunkstore.Disk, q *wire.FindMovedBlocks) (found []wire.ChunkKey) {
	k, first := chunkstore.Key{Group: q.Group, Layer: q.Chunk.Layer, Index: q.Chunk.Index}, int(q.Off/block)
	layers := slices.Concat(q.Layers, relatedLayers(store, k))
	slices.Sort(layers)
	for _, l := range slices.Compact(layers) {
		if l == k.Layer || len(found) == layersMax || !store.Has(inLayer(k, l)) {
			continue
		}
		states, sums, err := store.Sums(inLayer(k, l)) // a chunk without readable records may still have the bytes
		if err != nil || len(q.Sums) == 0 || where(0, min(len(q.Sums), len(sums)-first), func(i int) bool {
			return states[first+i] == chunkstore.Lost || states[first+i] == chunkstore.Data && sums[first+i] == q.Sums[i]
		}) != nil {
			found = append(found, name(inLayer(k, l)))
		}
	}
	return found
}

// halfMerged returns the lower chunk if an unfinished upward merge may have moved it into k.
func (r *Repairer) halfMerged(k chunkstore.Key) (lower chunkstore.Key, ok bool) {
	lower, ok = r.below(k)
	return lower, ok && !r.Store.Has(lower)
}

// below returns the chunk that shows where k is absent, if there is such a layer.
func (r *Repairer) below(k chunkstore.Key) (lower chunkstore.Key, ok bool) {
	s, _ := r.Store.Stacked(k.Group, k.Layer)
	return inLayer(k, s.Parent), s.Parent != 0 && k.Index < s.Hidden
}

// above returns the chunk in the only child of a frozen layer. An upward merge moves k there.
func (r *Repairer) above(k chunkstore.Key) (upper chunkstore.Key, ok bool) {
	over := r.Store.NearestOver(k.Group, k.Layer, 2)
	if len(over) != 2 {
		return upper, false
	}
	upper = inLayer(k, over[1])
	_, shows := r.below(upper)
	return upper, shows
}

// mergedDown returns the result of above, and whether its downward merge into k has begun.
func (r *Repairer) mergedDown(k chunkstore.Key) (upper chunkstore.Key, ok bool) {
	upper, ok = r.above(k)
	return upper, ok && r.Store.Generation(k.Group, upper.Layer) == wire.GenerationMerged
}

// mayHaveMovedUp reports whether unfinished upward merges can explain that a chunk is missing here.
func (r *Repairer) mayHaveMovedUp(k chunkstore.Key) bool {
	upper, ok := r.above(k)
	return ok && !r.Store.Has(k) && (r.Store.Has(upper) || r.mayHaveMovedUp(upper))
}

// MovedUp reports whether a replica's chunk is missing here, and none of its blocks would show through the
// upper chunk. An upward merge explains that. A damaged upper block is repaired from that replica's two layers.
func (r *Repairer) MovedUp(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID) (bool, error) {
	upper, downward := r.mergedDown(k)
	if downward || !r.mayHaveMovedUp(k) || !r.Store.Has(upper) {
		return false, nil
	}
	c, err := r.compareWithHeader(ctx, k, disk)
	if err != nil || c.header {
		return false, err
	}
	if err := r.Header(ctx, upper); err != nil && !errors.Is(err, errNoCopy) {
		return false, err
	}
	states, _, err := r.Store.Sums(upper)
	if ashlar.KindOf(err) == ashlar.Corrupt { // the upper chunk may have holes
		return false, nil
	}
	shows := func(i int) bool { return c.blocks[i] != same && (i >= len(states) || states[i] == chunkstore.Absent) }
	return where(0, len(c.blocks), shows) == nil, err
}

// released reports whether a downward merge explains that another replica lacks a chunk. A replica
// releases a chunk only after all in-sync replicas have copied it to the lower layer.
func (r *Repairer) released(k chunkstore.Key, theirs *wire.Blocks) bool {
	lower, ok := r.below(k)
	return ok && theirs.Gen == wire.GenerationMerged && r.Store.Generation(k.Group, k.Layer) == wire.GenerationMerged && r.Store.Has(lower)
}

// isAhead reports whether another replica has made a truncation or freeze that this one has yet to make.
func (r *Repairer) isAhead(k chunkstore.Key, theirs *wire.Blocks) bool {
	return !r.Store.HasOver(k.Group, k.Layer) && theirs.Gen > max(1, r.Cluster.Generation(k.Layer))
}

// absentFromStack reports whether a chunk is missing here, and its layer lies over or under another.
// A step of a merge or truncation can explain that.
func (r *Repairer) absentFromStack(k chunkstore.Key) bool {
	s, _ := r.Store.Stacked(k.Group, k.Layer)
	return !r.Store.Has(k) && (s.Parent != 0 || r.Store.HasOver(k.Group, k.Layer))
}

// onlyBelow reports whether the catalog proves that the lower chunk has all of a chunk's content here.
func (r *Repairer) onlyBelow(k chunkstore.Key) bool {
	lower, ok := r.below(k)
	if !ok || !r.Store.Has(lower) || r.Store.Has(k) || r.Store.InventoryRebuilt(k.Group) {
		return false
	}
	return r.Store.Generation(k.Group, k.Layer) == wire.GenerationMerged || !r.Store.Unverified(k.Group) && !r.mayHaveMovedUp(k)
}

// readAbove adds the blocks that another replica has already merged upwards. Its upper chunk has them
// where the upper chunk here has holes, because the primary has every completed write.
func (s *search) readAbove(ctx context.Context) {
	r, at := s.r, s.region()
	upper, ok := r.above(s.key)
	if !ok {
		return
	}
	for _, p := range r.Peers {
		lower := r.read(ctx, p, s.key, at, 0)
		if lower == nil || lower.ChunkSize != 0 || len(lower.List) == 0 || chunkstore.LostIn(lower) != nil {
			continue
		}
		counts := r.Counts
		_ = r.Header(ctx, upper) // it hides the holes, and Holes reports a failure
		r.Counts = counts        // they are of this chunk
		theirs := r.read(ctx, p, upper, at, 0)
		holes, err := r.Store.Holes(upper) // after the read, which may show a write that has just completed
		if theirs == nil || theirs.ChunkSize == 0 || err != nil {
			continue
		}
		for i := range min(len(theirs.List), len(s.own.List)) {
			b, off := &theirs.List[i], at.Off+uint32(i)*block
			b.Flags &^= wire.BlockUnverified // the merge follows the last write
			if b.State != chunkstore.Data {  // the replica may have lost its lower chunk, but that creates no upper data
				b.Flags |= lower.List[0].Flags
			}
			if !unknown(s.own.List[i]) || len(chunkstore.Clip(holes, off, off+block)) == 0 || b.Is(wire.BlockInFlight) {
				*b = wire.Block{State: chunkstore.Lost}
			}
		}
		s.add(p, SameLayer, theirs)
	}
}

// withoutMergedHoles returns a replica's blocks without the holes that only its own upper chunk covers, or nil. It may have
// merged those blocks upwards, and a scrub may have copied only a part of the lower chunk back so far (I-15).
func (s *search) withoutMergedHoles(ctx context.Context, p Peer, lower *wire.Blocks) *wire.Blocks {
	isHole := func(b wire.Block) bool { return b.State == chunkstore.Absent }
	upper, ok := s.r.above(s.key)
	if !ok || s.mergingDown || lower == nil || lower.ChunkSize == 0 || !slices.ContainsFunc(lower.List, isHole) {
		return lower
	}
	theirs := s.r.read(ctx, p, upper, s.region(), 0)
	if theirs == nil {
		return nil
	}
	own := s.r.inspectAll(upper, s.region()) // after the read, which may show a write that has just completed
	for i := range min(len(lower.List), len(theirs.List), len(own.List)) {
		b := &theirs.List[i]
		if isHole(lower.List[i]) && isHole(own.List[i]) && !isHole(*b) && !b.Is(wire.BlockInFlight) {
			lower.List[i] = wire.Block{State: chunkstore.Lost}
		}
	}
	return lower
}

// readMerged is read for a replica that may have missed a step of such a merge. Its absent blocks then
// stand for its lower blocks, and would read as zeros here. own are the damaged blocks, if they are known.
func (r *Repairer) readMerged(ctx context.Context, p Peer, k chunkstore.Key, at chunkstore.Region, since ashlar.Epoch, own []wire.Block) *wire.Blocks {
	upper := r.read(ctx, p, k, at, since)
	if upper == nil || !slices.ContainsFunc(upper.List, func(b wire.Block) bool { return b.State == chunkstore.Absent }) {
		return upper
	}
	if r.isAhead(k, upper) && r.hiddenOnlyOn(ctx, p, k) { // its holes would show the lower layer here (I-15)
		for i := range upper.List {
			upper.List[i] = wire.Block{State: chunkstore.Lost}
		}
		return upper
	}
	below, merging, err := r.unmergedOn(ctx, p, k)
	if err != nil {
		return nil
	}
	var holes []chunkstore.Region
	if !merging {
		if holes = r.lowerHoles(k, at); len(holes) == 0 || own == nil || upper.ChunkSize == 0 {
			return upper
		}
	}
	lower := r.read(ctx, p, below, at, since)
	if lower != nil && lower.ChunkSize == 0 { // the replica may have made the step between the two reads
		upper = r.read(ctx, p, k, at, since)
	}
	if lower == nil || upper == nil || len(upper.List) == 0 {
		return nil
	}
	// A downward merge has trimmed the lower chunk here. The replica still has the truncated data (I-10).
	if _, downward := r.mergedDown(below); downward && !p.inSync() && r.hiddenOnlyOn(ctx, p, k) {
		if r.silent[p.Disk] != nil {
			return nil
		}
		return upper
	}
	if merging && slices.ContainsFunc(lower.List, isUnlisted) && r.neverMerged(ctx, k, below) {
		return upper // the replica may have lost its lower chunk, but the chunk here never had that data (I-16)
	}
	if merging || keepWritten(lower, holes) {
		underlay(upper, lower, own)
	}
	return upper
}

func isUnlisted(b wire.Block) bool { return b.Is(wire.BlockUnlisted) }

// neverMerged reports whether the masters confirm that no upward merge of a lower chunk into k has begun.
func (r *Repairer) neverMerged(ctx context.Context, k, lower chunkstore.Key) bool {
	var merge wire.UpwardMerge
	return r.Cluster.AskLeader(ctx, &wire.FindUpwardMerge{Layer: lower.Layer, Into: k.Layer}, &merge) == nil && !merge.Possible
}

// lowerHoles returns the holes of the chunk that an upward merge may have moved into k. An interrupted scrub
// can have copied only a part of that chunk back from another replica.
func (r *Repairer) lowerHoles(k chunkstore.Key, at chunkstore.Region) []chunkstore.Region {
	lower, _ := r.below(k)
	if upper, ok := r.above(lower); !ok || upper != k {
		return nil
	}
	holes, _ := r.Store.Holes(lower) // an unreadable chunk shows no zeros
	return chunkstore.Clip(holes, at.Off, at.Off+at.Len)
}

// keepWritten makes all blocks absent, except the written ones in some ranges. It reports whether any are left.
func keepWritten(in *wire.Blocks, ranges []chunkstore.Region) (left bool) {
	for i, b := range in.List {
		if off := in.Off + uint32(i)*block; b.State == chunkstore.Absent || unknown(b) || len(chunkstore.Clip(ranges, off, off+block)) == 0 {
			in.List[i] = wire.Block{}
		} else {
			left = true
		}
	}
	return left
}

// unmergedOn returns a replica's lower chunk if a merge may have moved it into k here. A replica that is
// not in sync may also have missed the end of that merge.
func (r *Repairer) unmergedOn(ctx context.Context, p Peer, k chunkstore.Key) (lower chunkstore.Key, ok bool, err error) {
	if own, stacked := r.Store.Stacked(k.Group, k.Layer); stacked && !p.inSync() {
		var page wire.LayerPage
		q := &wire.ReadStack{ReadBlocks: *r.request(p, k, chunkstore.Region{})}
		if err := r.ask(ctx, p, q, &page); err != nil && !errors.Is(err, ashlar.Unsupported) {
			return lower, false, err
		}
		if s := page.Stacks; len(s) > 0 && s[0].Parent != 0 && s[0].Parent != own.Parent {
			return inLayer(k, s[0].Parent), k.Index < s[0].Hidden, nil
		}
	}
	lower, ok = r.halfMerged(k)
	return lower, ok, nil
}

// underlay replaces the absent blocks of upper by those of lower.
func underlay(upper, lower *wire.Blocks, own []wire.Block) {
	truncated, shown := upper.List[len(upper.List)-1].State == chunkstore.Zero, 0
	for i := range min(len(upper.List), len(lower.List)) {
		if b := &upper.List[i]; b.State == chunkstore.Absent {
			// The replica may have lost its lower chunk unnoticed. But a merge would have left that data here.
			if lower.ChunkSize == 0 && lower.List[i].State == chunkstore.Absent && i < len(own) && isZeros(own[i].Data) {
				lower.List[i].Flags = 0
			}
			lower.List[i].Flags |= b.Flags
			*b, shown = lower.List[i], i+1
		}
	}
	if truncated { // the rest of the lower data is no longer part of the file
		lower.End = min(lower.End, upper.Off+uint32(shown)*block)
	}
	if upper.End = max(upper.End, lower.End); upper.ChunkSize == 0 {
		upper.ChunkSize, upper.Origin = lower.ChunkSize, lower.Origin
	}
}
