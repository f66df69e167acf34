package groupsim

import (
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

const filesMax = 5

// file is a file, clone or snapshot, as the masters and the clients know it.
type file struct {
	// address is the current one, and earlier has those that the replicas must reject.
	address replica.Address
	earlier []replica.Address
	cells   [fileCells]cell
	writes  []*clientWrite
	// busy says that its top layer is being changed.
	busy, deleted bool
	// unsure says that an accepted loss may have taken its layers.
	unsure bool
	// lost is 1 more than a block that was unreadable, or 0.
	lost int
}

// layer is the masters' record of a layer.
type layer struct {
	parent                    ashlar.LayerID
	frozen, merging, deleting bool
}

// address returns the address that a client uses for a file. Some clients are out of date.
func (s *sim) address(f *file) replica.Address {
	if len(f.earlier) > 0 && !s.past.runs() && s.rng.IntN(1000) < s.knobs.stale {
		return f.earlier[s.rng.IntN(len(f.earlier))]
	}
	return f.address
}

func (s *sim) newLayer(parent ashlar.LayerID) replica.Address {
	s.lastLayer++
	s.layers[s.lastLayer] = &layer{parent: parent}
	return replica.Address{Layer: s.lastLayer, Generation: 1}
}

func (s *sim) create() *file {
	f, zeros := &file{address: s.newLayer(0)}, &write{replied: true}
	for i := range f.cells {
		f.cells[i] = cell{{write: zeros, dead: never}}
	}
	s.files = append(s.files, f)
	return f
}

// file returns one of the files. It creates the first.
func (s *sim) file(i int) *file {
	if len(s.files) == 0 {
		return s.create()
	}
	return s.files[i%len(s.files)]
}

// changeLayers repeats a request of the masters until they get a reply that it has succeeded, and then calls then.
// It first tries old, while the old release runs.
func (s *sim) changeLayers(old func() bool, request func(*replica.Replica, ashlar.Epoch) error, then func()) {
	if s.past.runs() && old() {
		then()
		return
	}
	s.background(func() {
		_ = s.request(never, func(p *process, epoch ashlar.Epoch, _ bool) error {
			err := request(p.replica, epoch)
			switch kind := ashlar.KindOf(err); {
			case !s.answered(p, err):
			case kind == ashlar.NoSpace && s.counts.filled:
				return ashlar.Busy
			case err != nil && (kind != ashlar.Invalid || s.counts.Accepted == 0):
				s.fail("a layer operation has failed: %v", err)
			}
			return err
		})
		then()
	})
}

// cut gives a file a new address. The writes to the old one have ended by then (I-10).
func (s *sim) cut(f *file, c protocol.Cut, address replica.Address, then func(now int)) {
	c.Layer, c.Generation, f.busy = f.address.Layer, f.address.Generation+1, true
	request := func(r *replica.Replica, epoch ashlar.Epoch) error { return r.Cut(epoch, c) }
	s.changeLayers(func() bool { return s.past.cut(c) }, request, func() {
		s.logf("cut %+v", c)
		now := s.tick()
		for _, w := range f.writes {
			for _, cell := range w.cells() {
				cell.finish(&w.write, now)
			}
		}
		f.address, f.earlier, f.writes, f.busy = address, append(f.earlier, f.address), nil, false
		then(now)
	})
}

func (s *sim) truncate(f *file, first int) {
	if f.busy {
		return
	}
	w, address := &write{invoked: s.tick(), replied: true}, f.address
	for i := first; i < fileCells; i++ {
		f.cells[i].invoke(w)
	}
	address.Generation++
	old := s.past.runs()
	s.cut(f, protocol.Cut{Zeros: []extent.Span{{Start: position(first), End: extent.Endless}}}, address, func(now int) {
		for _, c := range f.cells[first:] {
			c.finish(w, now)
			c.kill(now, func(c candidate) bool { return c.write != w && c.value != anything })
			c.sync(now)
		}
	})
	if old && f.busy { // the old release has truncated a part, and the new one truncates again
		part := &write{invoked: w.invoked, replied: true}
		for i := first; i < fileCells; i++ {
			f.cells[i].invoke(part)
		}
	}
}

func (s *sim) snapshot(f *file) {
	if f.busy || len(s.files) >= filesMax {
		return
	}
	frozen := f.address.Layer
	own, other := s.newLayer(frozen), s.newLayer(frozen)
	s.cut(f, protocol.Cut{Children: []ashlar.LayerID{own.Layer, other.Layer}}, own, func(int) {
		s.layers[frozen].frozen = true
		clone := &file{address: other, unsure: f.unsure}
		for i, c := range f.cells {
			c.sync(s.instant)
			clone.cells[i] = slices.Clone(c)
		}
		s.files = append(s.files, clone)
	})
}

func (s *sim) delete(f *file) {
	if id := f.address.Layer; !f.busy && !s.layers[id].merging {
		f.deleted, s.files = true, slices.DeleteFunc(s.files, func(other *file) bool { return other == f })
		s.deleteLayer(id)
	}
}

func (s *sim) deleteLayer(id ashlar.LayerID) {
	s.layers[id].merging, s.layers[id].deleting = true, true
	request := func(r *replica.Replica, epoch ashlar.Epoch) error { return r.Delete(epoch, []ashlar.LayerID{id}) }
	s.changeLayers(func() bool { return s.past.delete(id) }, request, func() {
		s.logf("deleted layer %d", id)
		delete(s.layers, id)
	})
}

// merge merges the frozen layers that have one child, and deletes those that have none.
func (s *sim) merge() {
	ids := slices.Sorted(maps.Keys(s.layers))
	for _, id := range ids {
		children := slices.DeleteFunc(slices.Clone(ids), func(child ashlar.LayerID) bool { return s.layers[child] == nil || s.layers[child].parent != id })
		switch lower := s.layers[id]; {
		case lower == nil || !lower.frozen || lower.merging:
		case len(children) == 0:
			s.deleteLayer(id)
		case len(children) == 1 && !s.layers[children[0]].merging:
			s.mergeLayers(id, children[0])
		}
	}
}

func (s *sim) mergeLayers(lowerID, upperID ashlar.LayerID) {
	lower, upper := s.layers[lowerID], s.layers[upperID]
	lower.merging, upper.merging = true, true
	// Only the old release begins downward merges.
	down := s.past.runs() && upper.frozen && s.rng.IntN(3) > 0
	request := func(r *replica.Replica, epoch ashlar.Epoch) error {
		if down {
			return r.MergeDown(epoch, lowerID, upperID)
		}
		return r.Merge(epoch, lowerID, upperID)
	}
	s.changeLayers(func() bool { return s.past.merge(lowerID, upperID, down) }, request, func() {
		removed, survivor := lowerID, upperID
		if down {
			removed, survivor = upperID, lowerID
			for _, child := range s.layers {
				if child.parent == upperID {
					child.parent = lowerID
				}
			}
		}
		s.logf("merged layer %d into %d", removed, survivor)
		s.counts.Merges++
		s.layers[survivor].parent, s.layers[survivor].merging = lower.parent, false
		delete(s.layers, removed)
		s.tombstones = append(s.tombstones, removed)
	})
}

// expire deletes the oldest tombstone, unless a client still uses its layer.
func (s *sim) expire() {
	if len(s.tombstones) == 0 || s.used[s.tombstones[0]] > 0 {
		return
	}
	id := s.tombstones[0]
	s.tombstones, s.layers[id] = s.tombstones[1:], new(layer)
	for _, f := range s.files {
		f.earlier = slices.DeleteFunc(f.earlier, func(a replica.Address) bool { return a.Layer == id })
	}
	s.deleteLayer(id)
}
