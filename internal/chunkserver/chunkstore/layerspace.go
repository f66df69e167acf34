package chunkstore

import (
	"cmp"
	"context"
	"errors"
	"math"
	"math/bits"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// spacePage is how many rows of the catalog MeasureSpace reads at a time.
	spacePage = 128
	// chainSamples bounds the sum of the samples of a chain's layers.
	chainSamples = 1024
)

// MeasureSpace returns the stored data of chains of layers. It begins no further chain after limit. The
// catalog gives the totals. Only chunks that exist in several layers of a chain are opened.
func MeasureSpace(ctx context.Context, d *Disk, g ashlar.PGID, layers []wire.MeasuredLayer, limit time.Duration) (*wire.LayerSpaces, error) {
	began, drops := d.clk.Now(), d.catalog.drops.Load()
	rebuilding := ashlar.E("measure", ashlar.NotReady, d.dir, errors.New("the disk's catalog is being rebuilt"))
	if !d.catalog.knowsBlocks(g) {
		return nil, rebuilding
	}
	rows, out := &layerRows{catalog: d.catalog, group: g}, &wire.LayerSpaces{List: make([]wire.LayerSpace, 0, len(layers))}
	for len(layers) > 0 && (len(out.List) == 0 || d.clk.Now().Sub(began) < limit) {
		n := 1
		for n < len(layers) && layers[n].Span > 0 {
			n++
		}
		c := chain{d: d, group: g, layers: layers[:n]}
		for depth := range c.layers {
			chunks, err := rows.of(c.layers[depth].Layer)
			if err = cmp.Or(err, ctx.Err()); err != nil {
				return nil, err
			}
			space, err := c.measure(depth, chunks)
			if err != nil {
				return nil, err
			}
			out.List = append(out.List, space)
		}
		out.Sampled, layers = out.Sampled || c.sampled, layers[n:]
	}
	if d.catalog.drops.Load() != drops {
		return nil, rebuilding
	}
	return out, d.Failed()
}

// knowsBlocks reports whether the catalog has the number of blocks of every chunk in a group.
func (v *catalog) knowsBlocks(g ashlar.PGID) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := v.groups[g]
	return s == nil || s.allListed() && s.unread == 0
}

// layerRows reads the catalog's rows by layer. It keeps the last page, which often has the next layer too.
type layerRows struct {
	catalog *catalog
	group   ashlar.PGID

	page   []namedRow
	from   wire.ChunkKey // where the page begins
	isLast bool          // no row follows the page
	result []namedRow
}

// of returns the chunks of a layer. The result is valid until the next call.
func (r *layerRows) of(l ashlar.LayerID) (_ []namedRow, err error) {
	r.result = r.result[:0]
	for from := (wire.ChunkKey{Layer: l}); ; from = after(r.page[len(r.page)-1].ChunkKey) {
		i, _ := slices.BinarySearchFunc(r.page, from, func(row namedRow, k wire.ChunkKey) int { return row.Compare(k) })
		if from.Compare(r.from) < 0 || i == len(r.page) && !r.isLast {
			if r.page, err = r.catalog.scan(r.group, from, math.MaxUint64, spacePage); err != nil {
				return nil, err
			}
			i, r.from, r.isLast = 0, from, len(r.page) < spacePage
		}
		for ; i < len(r.page) && r.page[i].Layer == l; i++ {
			r.result = append(r.result, r.page[i])
		}
		if i < len(r.page) || r.isLast {
			return r.result, nil
		}
	}
}

// chain compares the layers of one chain, from the top down. A layer's depth is its position in the chain.
type chain struct {
	d      *Disk
	group  ashlar.PGID
	layers []wire.MeasuredLayer

	hidden  []uint32                // by depth: the chunk index from which a layer hides its parent
	above   map[uint32][]upperChunk // by chunk index: the chunks of the measured layers, the deepest last
	states  map[Key][]uint32        // of the regions of the chunks that were read
	sampled bool
}

type upperChunk struct {
	depth  int
	blocks uint64
}

// measure measures the next layer.
func (c *chain) measure(depth int, chunks []namedRow) (space wire.LayerSpace, err error) {
	for _, r := range chunks {
		space.Stored += r.blocks * block
	}
	if depth > 0 {
		if space.Hidden, err = c.covered(0, depth, chunks); err != nil {
			return space, err
		}
		if space.Replaced, err = c.covered(max(0, depth-int(c.layers[depth].Span)), depth, chunks); err != nil {
			return space, err
		}
		space.Hidden = max(space.Hidden, space.Replaced) // their samples may disagree
	}
	if depth == len(c.layers)-1 {
		return space, nil
	}
	if depth == 0 {
		c.above, c.states = map[uint32][]upperChunk{}, map[Key][]uint32{}
	}
	for _, r := range chunks {
		c.above[r.Index] = append(c.above[r.Index], upperChunk{depth, r.blocks})
	}
	if e, _ := c.d.Stacked(c.group, c.layers[depth].Layer); e.Parent != 0 {
		c.hidden = append(c.hidden, e.Hidden)
	} else {
		c.hidden = append(c.hidden, wire.HiddenNone)
	}
	return space, nil
}

// contested is a chunk that also exists in upper layers.
type contested struct {
	index  uint32
	upper  []upperChunk
	weight uint64 // a guess at its covered blocks
}

// covered returns the bytes of a layer that the layers from the depth top on overwrite or truncate. If more
// chunks are contested than the layer's sample, it extrapolates with a ratio estimator.
func (c *chain) covered(top, depth int, chunks []namedRow) (uint64, error) {
	var list []contested
	var truncated, most, weights uint64
	hidden := slices.Min(c.hidden[top:depth])
	for _, r := range chunks {
		upper := c.above[r.Index]
		first, _ := slices.BinarySearchFunc(upper, top, func(u upperChunk, top int) int { return cmp.Compare(u.depth, top) })
		if upper = upper[first:]; r.Index >= hidden {
			truncated += r.blocks
		} else if len(upper) > 0 && r.blocks > 0 {
			var written uint64
			for _, u := range upper {
				written += u.blocks
			}
			weight := min(r.blocks, cmp.Or(written, r.blocks)) // a chunk without data has discarded blocks
			list, most, weights = append(list, contested{r.Index, upper, weight}), most+r.blocks, weights+weight
		}
	}
	if n := max(1, min(int(c.layers[depth].Sample), chainSamples/len(c.layers))); len(list) > n {
		// All layers use the same order (Fibonacci hashing), so their samples share most reads.
		const multiplier = 0x9e3779b9
		slices.SortFunc(list, func(a, b contested) int { return cmp.Compare((a.index+1)*multiplier, (b.index+1)*multiplier) })
		list, c.sampled = list[:n], true
	}
	var found, sampleWeights uint64
	for _, x := range list {
		n, err := c.coveredBlocks(depth, x)
		if err != nil {
			return 0, err
		}
		found, sampleWeights = found+n, sampleWeights+x.weight
	}
	if sampleWeights < weights {
		found = uint64(float64(found) / float64(sampleWeights) * float64(weights))
	}
	return (truncated + min(found, most)) * block, nil
}

// coveredBlocks counts the data blocks of a chunk that are not absent in one of its upper chunks.
func (c *chain) coveredBlocks(depth int, x contested) (n uint64, err error) {
	lower, err := c.statesOf(depth, x.index)
	if err != nil {
		return 0, err
	}
	cover := make([]uint32, len(lower))
	for _, u := range x.upper {
		upper, err := c.statesOf(u.depth, x.index)
		if err != nil {
			return 0, err
		}
		for i := range min(len(cover), len(upper)) {
			cover[i] |= upper[i] | upper[i]>>1
		}
	}
	for i := range lower {
		n += uint64(bits.OnesCount32(lower[i] & cover[i] & dataBits))
	}
	return n, nil
}

func (c *chain) statesOf(depth int, index uint32) ([]uint32, error) {
	k := Key{c.group, c.layers[depth].Layer, index}
	if states, ok := c.states[k]; ok {
		return states, nil
	}
	regs, err := readableRecords(c.d, k)
	if err != nil && ashlar.KindOf(err) != ashlar.Corrupt { // a damaged chunk counts as empty
		return nil, err
	}
	states := make([]uint32, len(regs))
	for i := range regs {
		states[i] = regs[i].states
	}
	c.states[k] = states
	return states, nil
}
