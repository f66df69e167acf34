package store

import (
	"github.com/tidwall/btree"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
)

// memtable is the changes of consecutive records that the index lacks. It takes precedence over the index.
type memtable struct {
	groups  map[uint64]*groupChanges        // by serial number
	layers  map[index.LayerKey]*index.Layer // nil for a deleted layer
	parts   map[index.Part]*partChanges
	deleted []index.Part
	adopted map[uint64]*adoption // by the number of its segment
	// left has the families that layers have left, and that no earlier memtable names.
	left []membership
	// journalBytes is the size of the blocks that were written only to the journal.
	journalBytes uint64
}

type membership struct {
	layer  index.LayerKey
	family ashlar.LayerID
}

type groupChanges struct {
	id               ashlar.PGID
	created, deleted bool
	values           map[string]string
	changes          map[index.Chunks]extent.Version
	forget           extent.Version
}

type partChanges struct {
	extents btree.Map[uint64, *extent.Extent] // by End
}

func newMemtable() *memtable {
	return &memtable{
		groups: map[uint64]*groupChanges{}, layers: map[index.LayerKey]*index.Layer{}, parts: map[index.Part]*partChanges{}, adopted: map[uint64]*adoption{},
	}
}

func (m *memtable) empty() bool { return len(m.groups) == 0 }

func (m *memtable) group(serial uint64, id ashlar.PGID) *groupChanges {
	g := m.groups[serial]
	if g == nil {
		g = &groupChanges{id: id, values: map[string]string{}, changes: map[index.Chunks]extent.Version{}}
		m.groups[serial] = g
	}
	return g
}

// setLayer stores a layer, or deletes it if l is nil.
func (m *memtable) setLayer(key index.LayerKey, l *index.Layer) {
	if old := m.layers[key]; old != nil && l != nil && old.Family != l.Family {
		m.left = append(m.left, membership{key, old.Family})
	}
	m.layers[key] = l
}

// put adds an extent to a part, and removes what it covers.
func (m *memtable) put(p index.Part, e extent.Extent) {
	c := m.parts[p]
	if c == nil {
		c = new(partChanges)
		m.parts[p] = c
	}
	set := func(e extent.Extent) { c.extents.Set(e.End, &e) }
	for _, old := range c.overlapping(e.Start, e.End) {
		if old.End > e.End {
			set(old.Slice(e.End, old.End))
		} else {
			c.extents.Delete(old.End)
		}
		if old.Start < e.Start {
			set(old.Slice(old.Start, e.Start))
		}
	}
	set(e)
}

// overlapping returns copies of the extents that overlap [lo, hi). c may be nil.
func (c *partChanges) overlapping(lo, hi uint64) (list extent.List) {
	if c != nil {
		c.extents.Ascend(lo+1, func(_ uint64, e *extent.Extent) bool {
			if e.Start < hi {
				list = append(list, *e)
			}
			return e.End < hi
		})
	}
	return list
}
