package chunkstore

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Runs returns where in [off, off+n), widened to whole blocks, a chunk and the
// layers below it hold data, neighbours joined; what is lost counts, since zeros
// it is not.
func (d *Disk) Runs(k Key, off, n uint32) ([]Region, error) {
	var out []Region
	err := d.runs(k, off, n, func(off, n uint32) { out = addRegion(out, off, n) })
	return out, err
}

// Holes returns the ranges of a chunk whose blocks are absent in its own layer.
func (d *Disk) Holes(k Key) ([]Region, error) { return d.gaps(k, 0, ashlar.ChunkSizeMax) }

// runs calls f for each piece of data, in order.
func (d *Disk) runs(k Key, off, n uint32, f func(off, n uint32)) error {
	c, err := d.get(k)
	if err != nil {
		return err
	}
	defer d.handles.release(c)
	below, stacked := d.under(k)
	if c.state.Load() != opened {
		if stacked {
			return d.runs(below, off, n, f)
		}
		return nil
	}
	return d.eachState(c, off, n, func(off, n uint32, s State) error {
		switch {
		case s == Data || s == Lost:
			f(off, n)
		case s == Absent && stacked:
			return d.runs(below, off, n, f)
		}
		return nil
	})
}

// eachState calls f for each run of blocks in one state of a chunk that is open, in
// [off, off+n) widened to whole blocks, in order.
func (d *Disk) eachState(c *chunk, off, n uint32, f func(off, n uint32, s State) error) error {
	if n == 0 || off >= c.hdr.size {
		return nil
	}
	s := scratches.Get().(*scratch)
	defer s.put()
	b0, b1 := int(off/block), int((off+min(n, c.hdr.size-off)-1)/block)
	r0 := b0 / perRegion
	regs, err := d.records(c, r0, b1/perRegion, s.regs[:0])
	if err != nil {
		return err
	}
	s.regs = regs
	for b := b0; b <= b1; {
		state, end := regs[b/perRegion-r0].state(b%perRegion), b+1
		for end <= b1 && regs[end/perRegion-r0].state(end%perRegion) == state {
			end++
		}
		if err := f(uint32(b)*block, uint32(end-b)*block, state); err != nil {
			return err
		}
		b = end
	}
	return nil
}

// NextChunk returns the lowest index above after that a layer, or one below it
// that shows there, has a chunk of in a group, and false if there is none.
func (d *Disk) NextChunk(g ashlar.PGID, layer ashlar.LayerID, after uint32) (index uint32, ok bool, err error) {
	if err := d.Failed(); err != nil {
		return 0, false, err
	}
	for hidden := uint32(wire.HiddenNone); layer != 0; {
		next, err := d.ChunksOf(g, layer, after+1, 1)
		if err != nil {
			return 0, false, err
		}
		if len(next) > 0 && next[0] > after && next[0] < hidden && (!ok || next[0] < index) {
			index, ok = next[0], true
		}
		e, _ := d.Stacked(g, layer)
		layer, hidden = e.Parent, min(hidden, e.Hidden)
	}
	return index, ok, nil
}
