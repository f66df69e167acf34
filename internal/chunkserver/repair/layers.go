package repair

import (
	"context"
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
		states, sums, _ := store.Sums(inLayer(k, l)) // a chunk that cannot be read has no copy
		if where(0, min(len(q.Sums), len(sums)-first), func(i int) bool {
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

// readMerged is read for a replica that may have missed a step of such a merge. Its absent blocks then
// stand for its lower blocks, and would read as zeros here. own are the damaged blocks, if they are known.
func (r *Repairer) readMerged(ctx context.Context, p Peer, k chunkstore.Key, at chunkstore.Region, since ashlar.Epoch, own []wire.Block) *wire.Blocks {
	upper := r.read(ctx, p, k, at, since)
	below, merging := r.halfMerged(k)
	if upper == nil || !merging || !slices.ContainsFunc(upper.List, func(b wire.Block) bool { return b.State == chunkstore.Absent }) {
		return upper
	}
	lower := r.read(ctx, p, below, at, since)
	if lower == nil {
		return nil
	}
	underlay(upper, lower, own)
	return upper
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
