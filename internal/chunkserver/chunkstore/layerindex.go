package chunkstore

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"iter"
	"slices"
	"sort"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The records of a layer are its generation, if that is above 1, and its stack record. This file
// keeps the layers that have records in order, each with a hash of them. Two replicas then find the
// records that differ by comparing the sums of ever smaller ranges.

// layerBlockMax is the number of layers at which a block of a layerIndex is split.
const layerBlockMax = 512

type indexedLayer struct {
	layer ashlar.LayerID
	hash  uint64
	// The records that it has.
	gen, stack bool
}

// layerBlock is a run of layers in order. It is never empty.
type layerBlock struct {
	layers []indexedLayer
	sum    uint64 // of their hashes
}

func (b *layerBlock) last() ashlar.LayerID { return b.layers[len(b.layers)-1].layer }

// find returns the position of a layer, or of the next one.
func (b *layerBlock) find(l ashlar.LayerID) (int, bool) {
	return slices.BinarySearchFunc(b.layers, l, func(e indexedLayer, l ashlar.LayerID) int { return cmp.Compare(e.layer, l) })
}

func sumOf(layers []indexedLayer) (sum uint64) {
	for _, e := range layers {
		sum += e.hash
	}
	return sum
}

// layerIndex lists the layers of one group that have records.
type layerIndex []layerBlock

// find returns the first block that reaches a layer.
func (x layerIndex) find(l ashlar.LayerID) int {
	return sort.Search(len(x), func(i int) bool { return x[i].last() >= l })
}

// put adds a layer or replaces its hash.
func (x layerIndex) put(e indexedLayer) layerIndex {
	if len(x) == 0 {
		return layerIndex{{[]indexedLayer{e}, e.hash}}
	}
	i := min(x.find(e.layer), len(x)-1)
	b := &x[i]
	b.sum += e.hash
	at, found := b.find(e.layer)
	if found {
		b.sum -= b.layers[at].hash
		b.layers[at] = e
		return x
	}
	if b.layers = slices.Insert(b.layers, at, e); len(b.layers) < layerBlockMax {
		return x
	}
	lower, upper := slices.Clone(b.layers[:layerBlockMax/2]), slices.Clone(b.layers[layerBlockMax/2:])
	return slices.Replace(x, i, i+1, layerBlock{lower, sumOf(lower)}, layerBlock{upper, sumOf(upper)})
}

func (x layerIndex) remove(l ashlar.LayerID) layerIndex {
	i := x.find(l)
	if i == len(x) {
		return x
	}
	b := &x[i]
	if at, found := b.find(l); found {
		b.sum -= b.layers[at].hash
		b.layers = slices.Delete(b.layers, at, at+1)
	}
	if len(b.layers) == 0 {
		return slices.Delete(x, i, i+1)
	}
	return x
}

// within yields the parts of the blocks that are in a range.
func (x layerIndex) within(r wire.LayerRange) iter.Seq[layerBlock] {
	return func(yield func(layerBlock) bool) {
		for _, b := range x[x.find(r.First):] {
			if b.layers[0].layer < r.First || b.last() > r.Last {
				lo, _ := b.find(r.First)
				hi, found := b.find(r.Last)
				if found {
					hi++
				}
				if lo >= hi {
					return
				}
				b = layerBlock{b.layers[lo:hi], sumOf(b.layers[lo:hi])}
			}
			if !yield(b) {
				return
			}
		}
	}
}

func (x layerIndex) digest(r wire.LayerRange) (d wire.LayerDigest) {
	for b := range x.within(r) {
		d.Layers += uint64(len(b.layers))
		d.Sum += b.sum
	}
	return d
}

// reindex updates the index after the records of a layer have changed. s.mu must be held. Other
// nodes compute the same hash, so it must never change.
func (s *groups) reindex(g ashlar.PGID, l ashlar.LayerID) {
	gen := max(1, s.gens[g][l])
	stack, stacked := s.stacks[g][l]
	if gen == 1 && !stacked {
		s.layers[g] = s.layers[g].remove(l)
		return
	}
	le := binary.LittleEndian
	b := le.AppendUint64(le.AppendUint64(make([]byte, 0, 28), uint64(l)), uint64(gen))
	if stacked {
		b = le.AppendUint32(le.AppendUint64(b, uint64(stack.Parent)), stack.Hidden)
	}
	sum := sha256.Sum256(b)
	s.layers[g] = s.layers[g].put(indexedLayer{l, le.Uint64(sum[:]), gen > 1, stacked})
}

// LayerDigest returns the digest of the layer records in a range.
func (d *Disk) LayerDigest(g ashlar.PGID, r wire.LayerRange) wire.LayerDigest {
	d.groups.mu.Lock()
	defer d.groups.mu.Unlock()
	return d.groups.layers[g].digest(r)
}

// SplitLayers divides a range into at most n ranges, with about equally many records in each.
func (d *Disk) SplitLayers(g ashlar.PGID, r wire.LayerRange, n int) (parts []wire.LayerRange) {
	d.groups.mu.Lock()
	defer d.groups.mu.Unlock()
	x := d.groups.layers[g]
	each := (int(x.digest(r).Layers) + n - 1) / n
	first, next := r.First, each // next is the position in b at which the next part begins
	for b := range x.within(r) {
		for ; next < len(b.layers); next += each {
			l := b.layers[next].layer
			parts, first = append(parts, wire.LayerRange{First: first, Last: l - 1}), l
		}
		next -= len(b.layers)
	}
	return append(parts, wire.LayerRange{First: first, Last: r.Last})
}

// LayerRecord is what a disk records of a layer.
type LayerRecord struct {
	wire.ObjectGen
	// Stack has Layer 0 if the layer has no stack record.
	Stack wire.Stacked
}

// LayerRecords returns the first records in a range, in order, at most limit of them.
func (d *Disk) LayerRecords(g ashlar.PGID, r wire.LayerRange, limit int) (out []LayerRecord) {
	s := d.groups
	s.mu.Lock()
	defer s.mu.Unlock()
	for b := range s.layers[g].within(r) {
		for _, e := range b.layers {
			if len(out) == limit {
				return out
			}
			out = append(out, LayerRecord{wire.ObjectGen{Layer: e.layer, Gen: max(1, s.gens[g][e.layer])}, s.stacks[g][e.layer]})
		}
	}
	return out
}

// LayerPage returns a page of a group's generations and of its stack records. It skips the first
// from of each.
func (d *Disk) LayerPage(g ashlar.PGID, from int) *wire.LayerPage {
	s, page := d.groups, new(wire.LayerPage)
	s.mu.Lock()
	defer s.mu.Unlock()
	var gens, stacks int
	inPage := func(has bool, seen *int) bool {
		if has {
			*seen++
		}
		return has && *seen > from && *seen-from <= wire.LayerPageMax
	}
	for _, b := range s.layers[g] {
		for _, e := range b.layers {
			if inPage(e.gen, &gens) {
				page.Generations = append(page.Generations, wire.ObjectGen{Layer: e.layer, Gen: s.gens[g][e.layer]})
			}
			if inPage(e.stack, &stacks) {
				page.Stacks = append(page.Stacks, s.stacks[g][e.layer])
			}
		}
	}
	return page
}

// RemoveLayerRecords durably forgets the records of deleted layers, except for tombstones.
func (d *Disk) RemoveLayerRecords(g ashlar.PGID, layers []ashlar.LayerID) error {
	if err := d.Failed(); err != nil {
		return err
	}
	entries := make([]groupEntry, len(layers))
	for i, l := range layers {
		entries[i] = groupEntry{kind: groupNoGen, group: g, layer: l}
	}
	return d.groups.put(entries...)
}
