package scrub

import (
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// manualPass is the number of every manual pass. The masters number the automatic passes from 1.
const manualPass = 0

// Tracker keeps the unfinished passes over one replica, and notifies them of merges. The zero value is
// ready to use.
type Tracker struct {
	mu      sync.Mutex
	running []*pass
	// The last interrupted pass of each kind.
	manual, automatic *pass
}

// NoteMerge must be called before each step of an upward merge.
func (t *Tracker) NoteMerge(from, into ashlar.LayerID) {
	t.each(func(c *cursor) { c.noteMerge(from, into) })
}

// NoteDemotion must be called in each epoch in which the replica is not the primary, because it may
// then miss merges.
func (t *Tracker) NoteDemotion() {
	t.each(func(c *cursor) { c.setHorizon(noHorizon) })
}

func (t *Tracker) each(f func(*cursor)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range append([]*pass{t.manual, t.automatic}, t.running...) {
		if p != nil {
			f(p.cursor)
		}
	}
}

func (t *Tracker) slot(number uint64) **pass {
	if number == manualPass {
		return &t.manual
	}
	return &t.automatic
}

// resume returns the pass that was interrupted at a chunk, or else a new pass that starts there.
// The caller must call suspend afterwards.
func (t *Tracker) resume(n *Node, g Group, number uint64, from wire.ChunkKey, c *counts) *pass {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := *t.slot(number)
	if p != nil && p.number == number && p.cursor.position() == from && from != (wire.ChunkKey{}) {
		*t.slot(number) = nil
	} else {
		p = &pass{node: n, group: g, number: number, cursor: newCursor(from)}
	}
	p.counts, p.verified, p.names = c, nil, nameCache{}
	t.running = append(t.running, p)
	return p
}

func (t *Tracker) suspend(p *pass) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.running = slices.DeleteFunc(t.running, func(other *pass) bool { return other == p })
	if !p.done {
		*t.slot(p.number) = p
	}
}
