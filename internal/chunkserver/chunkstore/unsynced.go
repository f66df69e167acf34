package chunkstore

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
)

// unsynced is which chunks were written since they were last synced, by
// object. A chunk enters it before its first write and before that write's
// mark is looked for, and leaves it when a sync of it succeeded.
type unsynced struct {
	mu     sync.Mutex
	groups map[ashlar.PGID]map[ashlar.LayerID]*layerSync
	n      int
	tick   uint64
	synced map[Key]extents // synced or removed since the last takeActivity
	recent recentWrites

	progress atomic.Int64 // the clock.Time at which a sync last finished a chunk, or queued its writes
}

// layerSync is the unsynced chunks of one object in one group.
type layerSync struct {
	chunks map[uint32]extents // written and not taken by a run
	taken  map[uint32]takenChunk
	since  uint64 // at most the tick of the oldest write
}

// takenChunk is a chunk that is being synced. It belongs to one run at a time.
type takenChunk struct {
	written extents
	run     *syncRun
}

// syncRun is one sync of some chunks of a layer, shared by all that wait for it.
type syncRun struct {
	keys []Key
	done chan struct{}
	err  error
}

type layerKey struct {
	group ashlar.PGID
	layer ashlar.LayerID
}

func (u *unsynced) init() {
	u.groups, u.synced = map[ashlar.PGID]map[ashlar.LayerID]*layerSync{}, map[Key]extents{}
	u.recent = recentWrites{}
}

// add notes that a chunk is about to be written.
func (u *unsynced) add(k Key, x extents) (total int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	layers := u.groups[k.Group]
	if layers == nil {
		layers = map[ashlar.LayerID]*layerSync{}
		u.groups[k.Group] = layers
	}
	ls := layers[k.Layer]
	if ls == nil {
		ls = &layerSync{chunks: map[uint32]extents{}}
		layers[k.Layer] = ls
	}
	if len(ls.chunks) == 0 {
		ls.since = u.tick
	}
	if _, ok := ls.chunks[k.Index]; !ok {
		u.n++
	}
	ls.chunks[k.Index] |= x
	return u.n
}

func (u *unsynced) has(k Key) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	ls := u.groups[k.Group][k.Layer]
	if ls == nil {
		return false
	}
	_, a := ls.chunks[k.Index]
	_, b := ls.taken[k.Index]
	return a || b
}

// each calls f for every chunk whose sync has not succeeded.
func (u *unsynced) each(f func(Key)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for g, layers := range u.groups {
		for l, ls := range layers {
			for i := range ls.chunks {
				f(Key{g, l, i})
			}
			for i := range ls.taken {
				if _, again := ls.chunks[i]; !again {
					f(Key{g, l, i})
				}
			}
		}
	}
}

// in returns the unsynced chunks of a group.
func (u *unsynced) in(g ashlar.PGID) (keys []Key) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for l, ls := range u.groups[g] {
		for i := range ls.chunks {
			keys = append(keys, Key{g, l, i})
		}
		for i := range ls.taken {
			if _, again := ls.chunks[i]; !again {
				keys = append(keys, Key{g, l, i})
			}
		}
	}
	return keys
}

// takeActivity returns the extents that are unsynced, and those that were synced since its last call.
func (u *unsynced) takeActivity() (pending, synced map[Key]extents) {
	u.mu.Lock()
	defer u.mu.Unlock()
	pending = make(map[Key]extents, u.n)
	for g, layers := range u.groups {
		for l, ls := range layers {
			for i, x := range ls.chunks {
				pending[Key{g, l, i}] = x
			}
			for i, c := range ls.taken {
				pending[Key{g, l, i}] |= c.written
			}
		}
	}
	synced, u.synced = u.synced, map[Key]extents{}
	return pending, synced
}

func (u *unsynced) count() int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.n
}

func (u *unsynced) advance() {
	u.mu.Lock()
	u.tick++
	u.mu.Unlock()
}

// layers returns the objects with unsynced chunks in a group, in all groups if
// nil.
func (u *unsynced) layers(g *ashlar.PGID) (out []layerKey) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for group, layers := range u.groups {
		if g != nil && *g != group {
			continue
		}
		for l := range layers {
			out = append(out, layerKey{group, l})
		}
	}
	return out
}

// older returns the objects that have been unsynced for age ticks, or all.
func (u *unsynced) older(age uint64, all bool) (out []layerKey) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for g, layers := range u.groups {
		for l, ls := range layers {
			if all || ls.since+age <= u.tick {
				out = append(out, layerKey{g, l})
			}
		}
	}
	return out
}

// drop forgets a chunk that is removed.
func (u *unsynced) drop(k Key) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.recent.drop(k)
	ls := u.groups[k.Group][k.Layer]
	if ls == nil {
		return
	}
	if x, ok := ls.chunks[k.Index]; ok {
		u.synced[k] |= x
		delete(ls.chunks, k.Index)
		u.n--
	}
	u.tidy(k.Group, k.Layer, ls)
}

// tidy forgets a layer with nothing to remember. u.mu must be held.
func (u *unsynced) tidy(g ashlar.PGID, l ashlar.LayerID, ls *layerSync) {
	if len(ls.chunks) == 0 && len(ls.taken) == 0 {
		delete(u.groups[g], l)
		if len(u.groups[g]) == 0 {
			delete(u.groups, g)
		}
	}
}

// selection names one chunk, or all chunks of its layer.
type selection struct {
	Key
	wholeLayer bool
}

// runs returns the runs that have taken selected chunks. ls may be nil.
func (ls *layerSync) runs(s selection) (out []*syncRun) {
	if ls == nil {
		return nil
	}
	if !s.wholeLayer {
		if c, ok := ls.taken[s.Index]; ok {
			out = append(out, c.run)
		}
		return out
	}
	for _, c := range ls.taken {
		if !slices.Contains(out, c.run) {
			out = append(out, c.run)
		}
	}
	return out
}

func (u *unsynced) running(s selection) []*syncRun {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.groups[s.Group][s.Layer].runs(s)
}

// beginRun takes the selected chunks that no other run has. own is nil if there are none.
func (u *unsynced) beginRun(s selection) (own *syncRun, others []*syncRun) {
	u.mu.Lock()
	defer u.mu.Unlock()
	ls := u.groups[s.Group][s.Layer]
	if ls == nil {
		return nil, nil
	}
	own, others = &syncRun{done: make(chan struct{})}, ls.runs(s)
	if ls.taken == nil {
		ls.taken = map[uint32]takenChunk{}
	}
	take := func(i uint32) {
		if x, ok := ls.chunks[i]; ok && ls.taken[i].run == nil {
			ls.taken[i], own.keys = takenChunk{x, own}, append(own.keys, Key{s.Group, s.Layer, i})
			delete(ls.chunks, i)
		}
	}
	if s.wholeLayer {
		for i := range ls.chunks {
			take(i)
		}
	} else {
		take(s.Index)
	}
	if len(own.keys) == 0 {
		return nil, others
	}
	return own, others
}

// endRun releases the chunks of a run. They stay unsynced if it has failed.
func (u *unsynced) endRun(s selection, run *syncRun) {
	u.mu.Lock()
	defer u.mu.Unlock()
	ls := u.groups[s.Group][s.Layer]
	for _, k := range run.keys {
		written := ls.taken[k.Index].written
		delete(ls.taken, k.Index)
		if _, again := ls.chunks[k.Index]; again || run.err == nil {
			u.n--
		}
		if run.err == nil {
			u.synced[k] |= written
		} else {
			ls.chunks[k.Index] |= written
		}
	}
	u.tidy(s.Group, s.Layer, ls)
	close(run.done)
}
