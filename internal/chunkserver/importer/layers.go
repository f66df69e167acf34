package importer

import (
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/oldstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// stacks describes the old layers that have a record or a child. It never changes.
type stacks struct {
	ids      []ashlar.LayerID // in ascending order
	family   map[ashlar.LayerID]ashlar.LayerID
	members  map[ashlar.LayerID][]ashlar.LayerID // by family
	children map[ashlar.LayerID][]ashlar.LayerID
}

func newStacks(g *oldstore.Group) stacks {
	s := stacks{family: map[ashlar.LayerID]ashlar.LayerID{}, members: map[ashlar.LayerID][]ashlar.LayerID{}, children: map[ashlar.LayerID][]ashlar.LayerID{}}
	// A parent has a lower number than its children.
	for _, id := range slices.Sorted(maps.Keys(g.Layers)) {
		s.family[id] = id
		if parent := g.Layers[id].Parent; parent != 0 {
			if s.children[parent] = append(s.children[parent], id); s.family[parent] == 0 {
				s.family[parent] = parent
			}
			s.family[id] = s.family[parent]
		}
	}
	s.ids = slices.Sorted(maps.Keys(s.family))
	for _, id := range s.ids {
		s.members[s.family[id]] = append(s.members[s.family[id]], id)
	}
	return s
}

// record returns the record that an old layer gets, which is zero if the layer does not exist. It also returns
// the first chunk in which the layer hides its parent, or oldstore.NothingHidden.
func (g *group) record(id ashlar.LayerID) (l protocol.Layer, hidden uint32, err error) {
	old := g.old.Layer(id)
	l, hidden = protocol.Layer{Parent: old.Parent, Family: g.stacks.family[id]}, oldstore.NothingHidden
	if old.Generation > 1 {
		l.Generation = old.Generation
	}
	if old.Parent != 0 {
		hidden = old.Hidden
	}
	if l.Family != 0 && !old.Tombstone {
		return l, hidden, nil
	}
	chunks, err := g.names(place{id, 0}, place{id, noChunk}, 1)
	switch {
	case !old.Tombstone && len(chunks) > 0:
		l.Family = id
	case !old.Tombstone:
	case len(chunks) > 0 || len(g.stacks.children[id]) > 0: // its merge is unfinished, so it must reject requests and still show
		l.Generation = protocol.Merging
	default:
		l, hidden = protocol.Layer{Family: id, Tombstone: true}, oldstore.NothingHidden
	}
	return l, hidden, err
}

// importLayer imports the record of a layer, unless that has happened or the old disk lacks the layer. g.mu must be held.
func (g *group) importLayer(id ashlar.LayerID) error {
	if id == 0 || g.hasLayer(id) {
		return nil
	}
	record, hidden, err := g.record(id)
	if err != nil || record.Family == 0 {
		return err
	}
	v := extent.ImportedFrom(id)
	changes := protocol.RecordChanges(id, protocol.Layer{}, record, v)
	if hidden != oldstore.NothingHidden {
		changes = append(changes, protocol.Change{Kind: protocol.PutZeros, Span: extent.Span{Layer: id, Start: extent.Position(hidden, 0), End: extent.Endless}, Version: v})
	}
	return g.commit(replica.Edit{Changes: changes, Values: []replica.Value{layerValue(id, noChunk)}}, nil)
}
