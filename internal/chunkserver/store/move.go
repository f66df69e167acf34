package store

import (
	"fmt"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/batch"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
)

// Move durably passes blocks to other layers without copying them. It skips those that have another version
// or are cut by zeros, those that an earlier move of the call involves, and the moves whose layers do not
// exist. The change list records both layers under the mark.
func (s *Store) Move(id ashlar.PGID, mark extent.Version, moves []extent.Move) error {
	for _, m := range moves {
		if !extent.WithinChunk(m.Start, m.End) || m.Layer == m.To {
			return ashlar.E("move blocks of", ashlar.Invalid, s.dir, fmt.Errorf("the move %+v stays in its layer, or is not whole blocks of one chunk", m))
		}
	}
	return s.exclusive(func() error {
		// Later transactions hide what this changes in the index.
		if err := s.checkpoint(nil); err != nil {
			return err
		}
		m := mover{Batch: s.disk.Begin(), s: s, group: s.group(id).serial.Load(), changes: map[ashlar.LayerID]extent.List{}}
		listed := map[index.Chunks]extent.Version{}
		for _, move := range moves {
			if m.add(move) {
				listed[chunkOf(move.Layer, move.Start)], listed[chunkOf(move.To, move.Start)] = mark, mark
			}
		}
		for _, layer := range slices.Sorted(maps.Keys(m.changes)) {
			m.apply(layer)
		}
		m.AddChanges(m.group, sortedChanges(listed), extent.Version{})
		return s.commitUnjournaled(m.Batch)
	})
}

func chunkOf(layer ashlar.LayerID, position uint64) index.Chunks {
	chunk := uint64(extent.Chunk(position))
	return index.Chunks{Layer: layer, First: chunk, End: chunk + 1}
}

// mover collects the extents that each layer gains, and the ranges that it loses as Erased extents.
type mover struct {
	*batch.Batch
	s       *Store
	group   uint64
	changes map[ashlar.LayerID]extent.List
}

func (m *mover) parts(layer ashlar.LayerID) []index.Part {
	l, err := m.s.index.Layer(index.LayerKey{Group: m.group, ID: layer})
	if m.Check(err); l == nil {
		return nil
	}
	return l.Parts
}

// add reports whether it has found anything to move.
func (m *mover) add(move extent.Move) (found bool) {
	if m.parts(move.To) == nil {
		return false
	}
	var visible extent.List
	for _, p := range m.parts(move.Layer) {
		rows, err := m.s.index.ScanExtents(nil, p, move.Start, move.End, index.NoLimit)
		m.Check(err)
		visible = visible.Over(rows)
	}
	for _, e := range visible {
		lo, hi := max(e.Start, move.Start), min(extent.RoundDown(e.End), move.End)
		involved := len(m.changes[move.To].Overlapping(lo, hi))+len(m.changes[move.Layer].Overlapping(lo, hi)) > 0
		if e.Version == move.Version && e.Kind != extent.Zero && lo < hi && !involved {
			m.insert(move.To, e.Slice(lo, hi))
			m.insert(move.Layer, extent.Extent{Start: lo, End: hi, Kind: extent.Erased})
			found = true
		}
	}
	return found
}

func (m *mover) insert(layer ashlar.LayerID, e extent.Extent) {
	list := m.changes[layer]
	m.changes[layer] = slices.Insert(list, len(list.Overlapping(0, e.Start)), e)
}

// apply puts the new extents into a layer's top part, and erases the lost ranges in all its parts.
func (m *mover) apply(layer ashlar.LayerID) {
	list := m.changes[layer]
	for _, p := range m.parts(layer) {
		_, err := m.s.index.Overlaps(p, list, index.NoLimit, func(run, old extent.List) {
			m.Edit.Move(p, old, run.Over(old).WithoutErased())
		})
		m.Check(err)
		list = slices.DeleteFunc(slices.Clone(list), func(e extent.Extent) bool { return e.Kind != extent.Erased })
	}
}
