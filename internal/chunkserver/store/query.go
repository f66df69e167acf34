package store

import (
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
)

// memtables calls f for the memtables, the older one first. A query calls it before it reads the index,
// so that it misses nothing that a checkpoint moves meanwhile.
func (s *Store) memtables(f func(*memtable)) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.frozen != nil {
		f(s.frozen)
	}
	f(s.active)
}

// Groups returns the groups on this disk, in ascending order.
func (s *Store) Groups() (ids []ashlar.PGID) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for id, g := range s.groups {
		if g.serial.Load() != 0 {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// Values returns the values that SetValue has stored for a group.
func (s *Store) Values(id ashlar.PGID) (map[string]string, error) {
	serial, recent := s.group(id).serial.Load(), map[string]string{}
	s.memtables(func(m *memtable) {
		if g := m.groups[serial]; g != nil {
			maps.Copy(recent, g.values)
		}
	})
	values, err := s.index.Values(serial)
	maps.Copy(values, recent)
	maps.DeleteFunc(values, func(_, value string) bool { return value == "" })
	return values, err
}

// Layer returns the record of a layer.
func (s *Store) Layer(id ashlar.PGID, layer ashlar.LayerID) (r index.Record, ok bool, err error) {
	l, err := s.layer(index.LayerKey{Group: s.group(id).serial.Load(), ID: layer})
	if l == nil {
		return r, false, err
	}
	return l.Record, true, nil
}

// Layers returns up to limit layers of a group in ascending order, from an ID on.
func (s *Store) Layers(id ashlar.PGID, from ashlar.LayerID, limit int) ([]ashlar.LayerID, error) {
	serial, exists := s.group(id).serial.Load(), map[ashlar.LayerID]bool{}
	s.memtables(func(m *memtable) {
		for key, l := range m.layers {
			if key.Group == serial && key.ID >= from {
				exists[key.ID] = l != nil
			}
		}
	})
	for stored := 0; stored < limit; {
		next, l, err := s.index.NextLayer(index.LayerKey{Group: serial, ID: from})
		if err != nil {
			return nil, err
		}
		if l == nil {
			break
		}
		if _, recent := exists[next]; !recent {
			exists[next], stored = true, stored+1
		}
		if from = next + 1; from == 0 {
			break
		}
	}
	maps.DeleteFunc(exists, func(_ ashlar.LayerID, exists bool) bool { return !exists })
	return slices.Sorted(maps.Keys(exists))[:min(max(limit, 0), len(exists))], nil
}

// Changes returns the chunks and layer records of a group that have changed after a mark, with their last
// marks. It may return more. If complete is false, the list no longer reaches back to the mark.
func (s *Store) Changes(id ashlar.PGID, after extent.Version) (changes []index.Change, complete bool, err error) {
	serial, marks := s.group(id).serial.Load(), map[index.Chunks]extent.Version{}
	var floor extent.Version
	add := func(c index.Change) {
		if c.Mark.Compare(after) > 0 {
			marks[c.Chunks] = later(marks[c.Chunks], c.Mark)
		}
	}
	s.memtables(func(m *memtable) {
		if g := m.groups[serial]; g != nil {
			floor = later(floor, g.forget)
			for chunks, mark := range g.changes {
				add(index.Change{Chunks: chunks, Mark: mark})
			}
		}
	})
	if err := s.index.Changes(serial, add); err != nil {
		return nil, false, err
	}
	// The floor is read last, because a checkpoint raises it when it drops entries.
	g, _, err := s.index.Group(serial)
	return sortedChanges(marks), later(floor, g.Floor).Compare(after) <= 0, err
}

// LayerSize returns the size of a layer's own extents at the last checkpoint. After a merge or a truncation
// it includes hidden extents until the cleaner has removed them.
func (s *Store) LayerSize(id ashlar.PGID, layer ashlar.LayerID) (total index.Counts, err error) {
	l, err := s.layer(index.LayerKey{Group: s.group(id).serial.Load(), ID: layer})
	if l == nil {
		return total, err
	}
	for _, p := range l.Parts {
		c, err := s.index.Counts(p)
		if err != nil {
			return total, err
		}
		total = index.Counts{Extents: total.Extents + c.Extents, Bytes: total.Bytes + c.Bytes, ColdBytes: total.ColdBytes + c.ColdBytes}
	}
	return total, nil
}

// GroupBytes returns the size of a group's blocks on this disk at the last checkpoint.
func (s *Store) GroupBytes(id ashlar.PGID) (uint64, error) {
	g, _, err := s.index.Group(s.group(id).serial.Load())
	return g.Bytes, err
}

// VerifyIndex reads both copies of the index. If one is damaged, the store rebuilds it in the background.
func (s *Store) VerifyIndex() error { return s.index.Verify() }
