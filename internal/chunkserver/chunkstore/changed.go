package chunkstore

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// apart returns the layers that show in only one of two stacks at a chunk index. From the first
// layer that shows in both, the stacks are the same, also in what a truncation has hidden.
// hidden reports that no layer shows in both, and that more layers may show at lower indexes.
func (d *Disk) apart(g ashlar.PGID, a, b ashlar.LayerID, index uint32) (layers []ashlar.LayerID, hidden bool) {
	stack := func(l ashlar.LayerID) (out []ashlar.LayerID, hidden bool) {
		for l != 0 {
			out = append(out, l)
			e, _ := d.Stacked(g, l)
			if hidden = e.Parent != 0 && index >= e.Hidden; hidden {
				break
			}
			l = e.Parent
		}
		return out, hidden
	}
	one, h1 := stack(a)
	other, h2 := stack(b)
	for i, l := range one {
		if j := slices.Index(other, l); j >= 0 {
			return append(one[:i], other[:j]...), false
		}
	}
	return append(one, other...), h1 || h2
}

// Changed returns where in [off, off+n), widened to whole blocks, a chunk may differ
// from that of another layer: where one of the two has been written since they
// parted, be it with zeros.
func (d *Disk) Changed(k Key, than ashlar.LayerID, off, n uint32) ([]Region, error) {
	layers, _ := d.apart(k.Group, k.Layer, than, k.Index)
	var marked []bool
	for _, l := range layers {
		err := d.written(Key{Group: k.Group, Layer: l, Index: k.Index}, off, n, func(off, n uint32) {
			end := int((off + n) / block)
			marked = append(marked, make([]bool, max(0, end-len(marked)))...)
			for b := int(off / block); b < end; b++ {
				marked[b] = true
			}
		})
		if err != nil {
			return nil, err
		}
	}
	var out []Region
	for b, m := range marked {
		if m {
			out = addRegion(out, uint32(b)*block, block)
		}
	}
	return out, nil
}

// written calls f for each run of blocks of a chunk that it says anything of itself.
func (d *Disk) written(k Key, off, n uint32, f func(off, n uint32)) error {
	c, err := d.get(k)
	if err != nil {
		return err
	}
	defer d.handles.release(c)
	if c.state.Load() != opened {
		return nil
	}
	return d.eachState(c, off, n, func(off, n uint32, s State) error {
		if s != Absent {
			f(off, n)
		}
		return nil
	})
}

// NextChanged returns the lowest index above after, or of all if that is
// wire.HiddenNone, of a chunk that Changed may tell something of, and false if there
// is none.
func (d *Disk) NextChanged(g ashlar.PGID, l, than ashlar.LayerID, after uint32) (index uint32, ok bool, err error) {
	if err := d.Failed(); err != nil {
		return 0, false, err
	}
	// The highest index shows what is hidden of any.
	layers, hidden := d.apart(g, l, than, wire.HiddenNone-1)
	if hidden { // the layers below still show at lower indexes
		layers = nil
		for _, top := range []ashlar.LayerID{l, than} {
			for top != 0 {
				e, _ := d.Stacked(g, top)
				layers, top = append(layers, top), e.Parent
			}
		}
	}
	for _, l := range layers {
		next, err := d.ChunksOf(g, l, after+1, 1)
		if err != nil {
			return 0, false, err
		}
		if len(next) > 0 && (!ok || next[0] < index) {
			index, ok = next[0], true
		}
	}
	return index, ok, nil
}
