package scrub

import (
	"math"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// noHorizon is the horizon of a pass that has not determined it yet.
	noHorizon ashlar.LayerID = math.MaxUint64
	// inheritedMax limits cursor.inherited. A pass that reaches it takes a new horizon.
	inheritedMax = 4096
)

// cursor knows which chunks a pass still has to verify. It is safe for concurrent use.
//
// A pass verifies chunks in the order of their keys. An upward merge moves chunks to a higher layer, so
// unverified data stays ahead of the cursor. Verified data gets ahead of it too, and frequent snapshots
// would keep the pass from ending. So in the layers that are newer than the pass, it verifies only the
// chunks that may have inherited unverified data.
type cursor struct {
	mu      sync.Mutex
	next    wire.ChunkKey  // no earlier chunk needs verification
	horizon ashlar.LayerID // the highest layer at the start of the pass
	// inherited has the first chunk of a layer to which a merge may have moved unverified data.
	inherited map[ashlar.LayerID]uint32
	moved     bool // inherited has grown since the last call of takeMoved
}

func newCursor(from wire.ChunkKey) *cursor {
	return &cursor{next: from, horizon: noHorizon, inherited: map[ashlar.LayerID]uint32{}}
}

func (c *cursor) position() wire.ChunkKey {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.next
}

// movePast moves the cursor behind a chunk.
func (c *cursor) movePast(k wire.ChunkKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.next = wire.ChunkKey{Layer: k.Layer, Index: k.Index + 1}
}

func (c *cursor) hasHorizon() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.horizon != noHorizon
}

func (c *cursor) setHorizon(layer ashlar.LayerID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.horizon = layer
}

// needs reports whether a chunk must still be verified.
func (c *cursor) needs(k wire.ChunkKey) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	first, ok := c.firstNeeded(k.Layer)
	return ok && k.Index >= first
}

// firstNeeded returns the first chunk of a layer that must still be verified. c.mu must be held.
func (c *cursor) firstNeeded(layer ashlar.LayerID) (index uint32, ok bool) {
	if ok = layer <= c.horizon; !ok {
		index, ok = c.inherited[layer]
	}
	if layer == c.next.Layer {
		index = max(index, c.next.Index)
	}
	return index, ok && layer >= c.next.Layer
}

func (c *cursor) noteMerge(from, into ashlar.LayerID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	first, ok := c.firstNeeded(from)
	if !ok {
		return
	}
	if len(c.inherited) >= inheritedMax {
		c.horizon = noHorizon
		clear(c.inherited)
	}
	if earlier, ok := c.inherited[into]; !ok || first < earlier {
		c.inherited[into], c.moved = first, true
	}
}

func (c *cursor) takeMoved() (moved bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	moved, c.moved = c.moved, false
	return moved
}
