package chunkstore

import (
	"fmt"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// stacks is which layer lies under which in the groups of a disk.
type stacks map[ashlar.PGID]map[ashlar.LayerID]wire.Stacked

// stack takes a record in. s.mu must be held.
func (s *groups) stack(g ashlar.PGID, e wire.Stacked) {
	if s.stacks[g] == nil {
		s.stacks[g] = map[ashlar.LayerID]wire.Stacked{}
	}
	s.stacks[g][e.Layer] = e
	if e.Parent != 0 {
		k := layerKey{g, e.Parent}
		s.over[k] = append(s.over[k], e.Layer)
	}
	s.stacked.Store(true)
}

// unstack forgets the record of a layer, if there is one. s.mu must be held.
func (s *groups) unstack(g ashlar.PGID, l ashlar.LayerID) {
	k := layerKey{g, s.stacks[g][l].Parent}
	delete(s.stacks[g], l)
	rest := slices.DeleteFunc(s.over[k], func(o ashlar.LayerID) bool { return o == l })
	if s.over[k] = rest; len(rest) == 0 {
		delete(s.over, k)
	}
}

// Over returns a layer and all that lie over it, in which it may show, each before
// those over it.
func (d *Disk) Over(g ashlar.PGID, l ashlar.LayerID) []ashlar.LayerID {
	return d.NearestOver(g, l, math.MaxInt)
}

// NearestOver is Over, but stops when it has found at least n layers.
func (d *Disk) NearestOver(g ashlar.PGID, l ashlar.LayerID, n int) []ashlar.LayerID {
	d.groups.mu.Lock()
	defer d.groups.mu.Unlock()
	out := []ashlar.LayerID{l}
	for i := 0; i < len(out) && len(out) < n; i++ {
		out = append(out, d.groups.over[layerKey{g, out[i]}]...)
	}
	return out
}

// HasOver reports whether a layer lies over l.
func (d *Disk) HasOver(g ashlar.PGID, l ashlar.LayerID) bool {
	d.groups.mu.Lock()
	defer d.groups.mu.Unlock()
	return len(d.groups.over[layerKey{g, l}]) > 0
}

// under returns the chunk that shows where a chunk is absent, false if zeros do.
// It is that of the layer below, on the same disk.
func (d *Disk) under(k Key) (Key, bool) {
	if !d.groups.stacked.Load() {
		return Key{}, false
	}
	e, ok := d.Stacked(k.Group, k.Layer)
	if !ok || e.Parent == 0 || k.Index >= e.Hidden {
		return Key{}, false
	}
	k.Layer = e.Parent
	return k, true
}

// Stacked returns what is recorded of the layer below another; false if none
// ever was.
func (d *Disk) Stacked(g ashlar.PGID, l ashlar.LayerID) (wire.Stacked, bool) {
	d.groups.mu.Lock()
	defer d.groups.mu.Unlock()
	e, ok := d.groups.stacks[g][l]
	return e, ok
}

// Stacks returns every record of a group, in order of the layers.
func (d *Disk) Stacks(g ashlar.PGID) []wire.Stacked {
	d.groups.mu.Lock()
	defer d.groups.mu.Unlock()
	out := make([]wire.Stacked, 0, len(d.groups.stacks[g]))
	for _, e := range d.groups.stacks[g] {
		out = append(out, e)
	}
	slices.SortFunc(out, func(a, b wire.Stacked) int {
		if a.Layer < b.Layer {
			return -1
		}
		return 1
	})
	return out
}

// SetStacks records durably what lies under layers, in place of what was
// recorded of them. What is hidden of a layer stays so.
func (d *Disk) SetStacks(g ashlar.PGID, list []wire.Stacked) error {
	return d.changeStacks(g, list, func(e wire.Stacked, old *wire.Stacked) *wire.Stacked {
		if old != nil && old.Parent == e.Parent {
			e.Hidden = min(e.Hidden, old.Hidden)
		}
		return &e
	})
}

// SetHidden durably replaces Hidden in the records that have the given parents. The caller keeps
// truncations out, because they would be undone.
func (d *Disk) SetHidden(g ashlar.PGID, list []wire.Stacked) error {
	return d.changeStacks(g, list, func(e wire.Stacked, old *wire.Stacked) *wire.Stacked {
		if old == nil || old.Parent != e.Parent {
			return old
		}
		return &e
	})
}

// changeStacks durably and atomically stores what change returns for each entry of a list and the present
// record of its layer. Both records may be nil.
func (d *Disk) changeStacks(g ashlar.PGID, list []wire.Stacked, change func(e wire.Stacked, old *wire.Stacked) *wire.Stacked) error {
	if err := d.Failed(); err != nil {
		return err
	}
	return d.groups.update(func() (entries []groupEntry) {
		for _, e := range list {
			var old *wire.Stacked
			if present, ok := d.Stacked(g, e.Layer); ok {
				old = &present
			}
			if next := change(e, old); next != nil && (old == nil || *old != *next) {
				entries = append(entries, groupEntry{kind: groupStack, group: g, layer: e.Layer, stack: *next})
			}
		}
		return entries
	})
}

// Freeze syncs a layer that is not written any more, puts layers over it, and then
// records its generation. The sync comes first because a snapshot must not change at a
// power loss. A layer that lies over something already stays where it is: the
// request is an old one that came again.
func (d *Disk) Freeze(g ashlar.PGID, l ashlar.LayerID, gen ashlar.Generation, heads []ashlar.LayerID) error {
	if err := d.SyncLayer(g, l); err != nil {
		return err
	}
	// Without the catalog's last second, damage could make new chunks of the snapshot read as zeros (I-15).
	if d.marks.mayHaveNewChunks(l) {
		if err := d.catalog.sync(); err != nil {
			return err
		}
	}
	entries := make([]groupEntry, 0, len(heads)+1)
	for _, h := range heads {
		e, ok := d.Stacked(g, h)
		if !ok {
			e = wire.Stacked{Layer: h, Parent: l, Hidden: wire.HiddenNone}
		}
		entries = append(entries, groupEntry{kind: groupStack, group: g, layer: h, stack: e})
	}
	return d.groups.put(append(entries, groupEntry{kind: groupGen, group: g, layer: l, gen: gen})...)
}

// hide durably hides the layer below from a chunk on.
func (d *Disk) hide(g ashlar.PGID, l ashlar.LayerID, from uint32) error {
	if e, _ := d.Stacked(g, l); e.Parent == 0 {
		return nil
	}
	return d.changeStacks(g, []wire.Stacked{{Layer: l}}, func(_ wire.Stacked, old *wire.Stacked) *wire.Stacked {
		if old == nil || old.Parent == 0 {
			return old
		}
		return &wire.Stacked{Layer: l, Parent: old.Parent, Hidden: min(old.Hidden, from)}
	})
}

// IsUpper reports whether the holes of a chunk show another layer.
func IsUpper(d *Disk, k Key) bool {
	_, stacked := d.under(k)
	return stacked
}

// below returns what the header of the nearest chunk under one says, false if
// there is none: then nothing shows through.
func (d *Disk) below(k Key) (ChunkInfo, bool, error) {
	for {
		var ok bool
		if k, ok = d.under(k); !ok {
			return ChunkInfo{}, false, nil
		}
		i, ok, err := d.Info(k)
		if i.Damaged {
			err = headerError(k, nil)
		}
		if err != nil || ok {
			return i, ok, err
		}
	}
}

// checkPlace returns an error unless the file of chunk k may have a header with the key made. An upward
// merge renames a file to a higher layer, and keeps its header.
func (d *Disk) checkPlace(k, made Key) error {
	if made == k {
		return nil
	}
	if _, ok := d.Stacked(k.Group, k.Layer); ok && made.Group == k.Group && made.Index == k.Index && made.Layer < k.Layer {
		return nil
	}
	return fmt.Errorf("the chunk file is misplaced or damaged: its header belongs to a different chunk, %v", made)
}
