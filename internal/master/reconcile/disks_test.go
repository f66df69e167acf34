package reconcile

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file models the layers of one placement group, as docs/internals/protocol/layers.md describes them.

const (
	chunkBlocks = 2
	blockSize   = chunkSize / chunkBlocks
	fileBlocks  = 3 * chunkBlocks

	absentBlock = 0  // the layer below shows
	zeroBlock   = -1 // a truncation has covered the layer below
)

type modelChunk struct {
	blocks   [chunkBlocks]int
	origin   wire.Origin
	modified int64
}

// datedOrigin returns the origin that a downward merge records.
func (c *modelChunk) datedOrigin() wire.Origin {
	o := c.origin
	o.Mtime = cmp.Or(o.Mtime, c.modified)
	return o
}

type modelLayer struct {
	gen    ashlar.Generation
	stack  wire.Stacked // the zero value if there is no record
	chunks map[uint32]*modelChunk
}

func (l *modelLayer) indexes() []uint32 { return slices.Sorted(maps.Keys(l.chunks)) }

type modelGroup map[ashlar.LayerID]*modelLayer

func (g modelGroup) layer(id ashlar.LayerID) *modelLayer {
	if g[id] == nil {
		g[id] = &modelLayer{gen: 1, chunks: map[uint32]*modelChunk{}}
	}
	return g[id]
}

// remove deletes a layer, but keeps its tombstone.
func (g modelGroup) remove(id ashlar.LayerID) {
	gen := g.layer(id).gen
	if delete(g, id); gen == wire.GenerationMerged {
		g.layer(id).gen = gen
	}
}

// shown returns the chunks with an index that show in a layer, from the top.
func (g modelGroup) shown(id ashlar.LayerID, index uint32) (out []*modelChunk) {
	for id != 0 {
		l := g.layer(id)
		if c := l.chunks[index]; c != nil {
			out = append(out, c)
		}
		if id = l.stack.Parent; index >= l.stack.Hidden {
			break
		}
	}
	return out
}

func (g modelGroup) read(id ashlar.LayerID, block int) int {
	for _, c := range g.shown(id, uint32(block/chunkBlocks)) {
		if v := c.blocks[block%chunkBlocks]; v != absentBlock {
			return max(v, 0)
		}
	}
	return 0
}

// edit returns a chunk that is about to change, which it creates if necessary.
func (g modelGroup) edit(id ashlar.LayerID, index uint32, origin wire.Origin, now int64) *modelChunk {
	l := g.layer(id)
	if l.chunks[index] == nil {
		l.chunks[index] = &modelChunk{origin: origin}
	}
	c := l.chunks[index]
	c.origin, c.modified = c.origin.Restated(&origin), now
	return c
}

func (g modelGroup) hide(id ashlar.LayerID, from uint32) {
	l := g.layer(id)
	maps.DeleteFunc(l.chunks, func(index uint32, _ *modelChunk) bool { return index >= from })
	l.stack.Hidden = min(l.stack.Hidden, from)
}

func (g modelGroup) cut(m *wire.Cut, now int64) {
	l := g.layer(m.Layer)
	l.gen = m.Gen
	for _, h := range m.Heads {
		g.layer(h).stack = wire.Stacked{Layer: h, Parent: m.Layer, Hidden: wire.HiddenNone}
	}
	if !m.Truncate {
		return
	}
	g.hide(m.Layer, m.From)
	for _, cut := range m.Cuts {
		own, shown := l.chunks[cut.Chunk], g.shown(m.Layer, cut.Chunk)
		if len(shown) == 0 {
			continue
		}
		origin, rest := shown[0].origin, zeroBlock
		if own != nil {
			origin = wire.Origin{}
		}
		if own != nil && len(shown) == 1 {
			rest = absentBlock
		}
		c := g.edit(m.Layer, cut.Chunk, origin, now)
		for b := cut.Len / blockSize; b < chunkBlocks; b++ {
			c.blocks[b] = rest
		}
	}
}

// mergeUp makes one step, and reports whether the merge has ended.
func (g modelGroup) mergeUp(lowerID, upperID ashlar.LayerID, origin wire.Origin, now int64) bool {
	lower, upper := g.layer(lowerID), g.layer(upperID)
	if upper.stack.Parent != lowerID {
		return true
	}
	if len(lower.chunks) == 0 {
		lower.gen = wire.GenerationMerged
		if upper.stack.Parent = lower.stack.Parent; lower.stack.Parent != 0 {
			upper.stack.Hidden = min(upper.stack.Hidden, lower.stack.Hidden)
		}
		return true
	}
	index := lower.indexes()[0]
	from, into := lower.chunks[index], upper.chunks[index]
	delete(lower.chunks, index)
	if index >= upper.stack.Hidden {
		return false
	}
	if into == nil {
		into, upper.chunks[index] = from, from
	}
	for b, v := range from.blocks {
		into.blocks[b] = cmp.Or(into.blocks[b], v)
	}
	if into.modified = now; origin.Owner != 0 {
		into.origin = into.origin.Restated(&origin)
	}
	return false
}

// trim changes the generation as chunkstore.GenerationAfterTrim does.
func (g modelGroup) trim(lowerID, upperID ashlar.LayerID) {
	const trimStep = 1 << 32
	lower, hidden := g.layer(lowerID), g.layer(upperID).stack.Hidden
	if slices.ContainsFunc(lower.indexes(), func(index uint32) bool { return index >= hidden }) {
		lower.gen = (lower.gen/trimStep + 1) * trimStep
	}
	g.hide(lowerID, hidden)
}

// mergeDown makes one step, and reports whether the merge has ended.
func (g modelGroup) mergeDown(lowerID, upperID ashlar.LayerID, now int64) bool {
	upper := g.layer(upperID)
	if upper.gen != wire.GenerationMerged {
		if upper.gen = wire.GenerationMerged; upper.stack.Parent == 0 {
			upper.stack = wire.Stacked{Layer: upperID, Parent: lowerID, Hidden: wire.HiddenNone}
		}
		g.trim(lowerID, upperID)
		upper.stack.Hidden = wire.HiddenNone
		return false
	}
	if len(upper.chunks) == 0 {
		for _, l := range g {
			if l.stack.Parent == upperID {
				l.stack.Parent = lowerID
			}
		}
		return true
	}
	index := upper.indexes()[0]
	from := upper.chunks[index]
	into := g.edit(lowerID, index, from.datedOrigin(), now)
	for b, v := range from.blocks {
		into.blocks[b] = cmp.Or(v, into.blocks[b])
	}
	delete(upper.chunks, index)
	return false
}

func (g modelGroup) prune(lowerID, upperID ashlar.LayerID, now int64) {
	lower, upper := g.layer(lowerID), g.layer(upperID)
	if upper.stack.Parent != lowerID {
		return
	}
	g.trim(lowerID, upperID)
	for index, over := range upper.chunks {
		for b, v := range over.blocks {
			if c := lower.chunks[index]; c != nil && c.blocks[b] > 0 && v != absentBlock {
				g.edit(lowerID, index, c.datedOrigin(), now).blocks[b] = absentBlock
			}
		}
	}
}

// contents returns what the group lists for a restore.
func (g modelGroup) contents() (page *wire.LayerPage, chunks []wire.ChunkSummary) {
	page = new(wire.LayerPage)
	for _, id := range slices.Sorted(maps.Keys(g)) {
		l := g[id]
		if l.gen > 1 {
			page.Generations = append(page.Generations, wire.ObjectGen{Layer: id, Gen: l.gen})
		}
		if l.stack.Layer != 0 {
			page.Stacks = append(page.Stacks, l.stack)
		}
		for _, index := range l.indexes() {
			c := l.chunks[index]
			s := wire.ChunkSummary{ChunkKey: wire.ChunkKey{Layer: id, Index: index}, Size: chunkSize, Modified: c.modified, Origin: c.origin}
			for b, v := range c.blocks {
				if end := uint32(b+1) * blockSize; v > 0 {
					s.End = end
				} else if v == absentBlock {
					s.Cover = end
				}
			}
			chunks = append(chunks, s)
		}
	}
	return page, chunks
}
