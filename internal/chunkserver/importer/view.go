package importer

import (
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// scanChunks bounds the chunks that one Scan imports.
const scanChunks = 16

// view is a replica.Disk that imports what each call needs.
type view struct {
	replica.Disk
	g *group
}

func (v view) need(spans ...extent.Span) error {
	for _, span := range spans {
		if err := v.g.need(span); err != nil {
			return err
		}
	}
	return nil
}

// Commit imports what an edit changes. A deletion or truncation only records that the chunks are deleted, so its time does not depend on their number.
func (v view) Commit(e replica.Edit) error {
	if v.g.done.Load() {
		return v.Disk.Commit(e)
	}
	var deletions []place
	for _, c := range e.Changes {
		err := v.g.needLayer(c.Layer)
		switch {
		case err != nil, c.Kind == protocol.SetLayer:
		case c.Kind == protocol.DeleteLayer:
			deletions = append(deletions, place{layer: c.Layer})
		case c.Kind == protocol.MergeLayer:
			err = v.need(extent.Whole(c.Merged), extent.Whole(c.Layer))
		case c.Kind == protocol.PutZeros && c.End == extent.Endless:
			_, first := chunksOf(extent.Span{Layer: c.Layer, End: c.Start})
			if deletions = append(deletions, first); c.Start%ashlar.ChunkSizeMax != 0 {
				err = v.g.needChunk(place{c.Layer, first.index - 1})
			}
		default:
			err = v.need(c.Covers())
		}
		if err != nil {
			return err
		}
	}
	if len(deletions) == 0 {
		return v.Disk.Commit(e)
	}
	return v.g.commitDeletions(e, deletions)
}

// commitDeletions commits an edit that deletes the chunks of some layers, each from a place on.
func (g *group) commitDeletions(e replica.Edit, deletions []place) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	// Of several values for a layer, the last one counts.
	slices.SortFunc(deletions, func(a, b place) int { return b.compare(a) })
	deletions = slices.DeleteFunc(deletions, func(d place) bool { return g.layers[d.layer] <= d.index })
	e.Values = slices.Clone(e.Values)
	for _, d := range deletions {
		e.Values = append(e.Values, layerValue(d.layer, d.index))
	}
	if err := g.disk.Commit(e); err != nil {
		return err
	}
	for _, d := range deletions {
		g.layers[d.layer], g.unpurged = d.index, append(g.unpurged, d)
	}
	return nil
}

func (v view) Move(mark extent.Version, moves []extent.Move) error {
	for _, m := range moves {
		if err := v.need(m.Span, extent.Span{Layer: m.To, Start: m.Start, End: m.End}); err != nil {
			return err
		}
	}
	return v.Disk.Move(mark, moves)
}

func (v view) Release(mark extent.Version, releases []extent.Release) error {
	for _, r := range releases {
		for _, e := range r.Extents {
			if err := v.need(extent.Span{Layer: r.Layer, Start: e.Start, End: e.End}); err != nil {
				return err
			}
		}
	}
	return v.Disk.Release(mark, releases)
}

func (v view) Relabel(mark extent.Version, spans []extent.Span, nonce uint64) error {
	if err := v.need(spans...); err != nil {
		return err
	}
	return v.Disk.Relabel(mark, spans, nonce)
}

// Stripes fails with Busy until the import is complete, because any chunk can reference a stripe (I-18).
func (v view) Stripes() (map[string]uint64, error) {
	if !v.g.done.Load() {
		return nil, fmt.Errorf("%w: the disk %s is still being converted", ashlar.Busy, v.g.Dir)
	}
	return v.Disk.Stripes()
}

// Incomplete also says if the old catalog was lost before all chunks were imported, until Disk.MarkComplete.
func (v view) Incomplete() string {
	v.g.mu.Lock()
	defer v.g.mu.Unlock()
	if v.g.catalog == catalogLost {
		return "the catalog of the earlier release was lost during the conversion"
	}
	return v.Disk.Incomplete()
}

func (v view) Layer(id ashlar.LayerID) (protocol.Layer, error) {
	if err := v.g.needLayer(id); err != nil {
		return protocol.Layer{}, err
	}
	return v.Disk.Layer(id)
}

// Layers imports nothing. It asks the store last, so that it misses no layer that is imported meanwhile.
func (v view) Layers() ([]ashlar.LayerID, error) {
	var old []ashlar.LayerID
	if !v.g.done.Load() {
		old = slices.Clone(v.g.stacks.ids)
		err := v.g.eachName(place{}, end, func(c place) error {
			if len(old) == 0 || old[len(old)-1] != c.layer {
				old = append(old, c.layer)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		v.g.mu.Lock()
		old = slices.DeleteFunc(old, v.g.hasLayer)
		v.g.mu.Unlock()
	}
	layers, err := v.Disk.Layers()
	layers = append(layers, old...)
	slices.Sort(layers)
	return slices.Compact(layers), err
}

func (v view) Family(id ashlar.LayerID) ([]ashlar.LayerID, error) {
	for _, layer := range append([]ashlar.LayerID{id}, v.g.stacks.members[id]...) {
		if err := v.g.needLayer(layer); err != nil {
			return nil, err
		}
	}
	return v.Disk.Family(id)
}

func (v view) Scan(span extent.Span, limit int) (extent.List, uint64, error) {
	if from, to := chunksOf(span); !v.g.done.Load() && to.index-from.index > scanChunks {
		chunks, err := v.g.names(from, to, scanChunks)
		if err != nil {
			return nil, 0, err
		}
		if len(chunks) == scanChunks {
			span.End = min(span.End, chunks[scanChunks-1].next().index*ashlar.ChunkSizeMax)
		}
	}
	if err := v.need(span); err != nil {
		return nil, 0, err
	}
	return v.Disk.Scan(span, limit)
}

// stackKey names a chunk of a layer and of all layers below it.
type stackKey struct {
	group ashlar.PGID
	place
}

// needStack imports a chunk of a layer and of all layers below it.
func (v view) needStack(top ashlar.LayerID, position uint64) error {
	key := stackKey{v.g.id, place{top, uint64(extent.Chunk(position))}}
	if v.g.done.Load() {
		return nil
	}
	if _, ok := v.g.importedStacks.Get(key); ok {
		return nil
	}
	for layer := top; layer != 0 && !v.g.done.Load(); {
		if err := v.g.needChunk(place{layer, uint64(extent.Chunk(position))}); err != nil {
			return err
		}
		record, err := v.Disk.Layer(layer)
		if err == nil && !record.Live() && layer != top { // a concurrent merge has removed it
			record.Parent, err = v.below(top, layer)
		}
		// A layer that does not exist can get a parent later. The store reports a cycle.
		if err != nil || layer == top && !record.Live() || record.Parent >= layer {
			return err
		}
		layer = record.Parent
	}
	v.g.importedStacks.Put(key, struct{}{}, 1)
	return nil
}

// below returns the first layer of a stack that has a lower number than another, or 0.
func (v view) below(layer, limit ashlar.LayerID) (ashlar.LayerID, error) {
	for layer >= limit {
		record, err := v.Disk.Layer(layer)
		if err != nil || record.Parent >= layer {
			return 0, err
		}
		layer = record.Parent
	}
	return layer, nil
}

func (v view) Visible(span extent.Span) (extent.List, error) {
	if err := v.needStack(span.Layer, span.Start); err != nil {
		return nil, err
	}
	return v.Disk.Visible(span)
}

func (v view) Read(layer ashlar.LayerID, position uint64, dst []byte) ([]uint32, []uint64, error) {
	if err := v.needStack(layer, position); err != nil {
		return nil, nil, err
	}
	return v.Disk.Read(layer, position, dst)
}

func (v view) Fetch(layer ashlar.LayerID, blocks []extent.Block) error {
	for i, b := range blocks {
		if chunk := extent.Chunk(b.Position); i == 0 || chunk != extent.Chunk(blocks[i-1].Position) {
			if err := v.g.needChunk(place{layer, uint64(chunk)}); err != nil {
				return err
			}
		}
	}
	return v.Disk.Fetch(layer, blocks)
}

func (v view) Verify(spans []extent.Span) ([]extent.Block, error) {
	if err := v.need(spans...); err != nil {
		return nil, err
	}
	return v.Disk.Verify(spans)
}
