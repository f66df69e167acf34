package chunkserver

import (
	"maps"
	"sync"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// readErrors times the read errors that keep blocks from being accepted as torn (I-16). The wait is limited,
// because a power loss can also leave a bad sector.
type readErrors struct {
	mu    sync.Mutex
	since map[blockKey]clock.Time
}

type blockKey struct {
	chunk chunkstore.Key
	off   uint32
}

// awaits reports whether a block must still wait. A search that meets no error resets the block's timer.
func (r *readErrors) awaits(b blockKey, failing bool, now clock.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !failing {
		delete(r.since, b)
		return false
	}
	if first, ok := r.since[b]; ok {
		return now.Sub(first) < chunkstore.ReadErrorPatience
	}
	if r.since == nil {
		r.since = map[blockKey]clock.Time{}
	}
	r.since[b] = now
	return true
}

// dropResolved forgets the chunks that were repaired or deleted.
func (r *readErrors) dropResolved(list *chunkstore.Unresolved) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.since, func(b blockKey, _ clock.Time) bool { return !list.Has(b.chunk) })
}
