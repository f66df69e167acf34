// Package flush lets concurrent callers share the flushes of a file, which is known as group commit.
package flush

import (
	"sync"
	"sync/atomic"
)

// Group runs one flush at a time, and tracks the offset up to which a file is durable. With a plain
// mutex, a caller whose data is already durable could wait for the next flush too.
type Group struct {
	durable atomic.Uint64

	mu      sync.Mutex
	running chan struct{} // closed when the flush ends, and nil if none runs
}

// Durable returns the highest offset that a flush has returned.
func (g *Group) Durable() uint64 { return g.durable.Load() }

// Reach returns when the file is durable up to an offset. Unless another caller's flush gets that far, it
// calls flush, which must return an offset that is not lower, or fail.
func (g *Group) Reach(offset uint64, flush func() (durable uint64, err error)) error {
	for g.Durable() < offset {
		g.mu.Lock()
		running, first := g.running, g.running == nil && g.Durable() < offset
		if first {
			g.running = make(chan struct{})
		}
		g.mu.Unlock()
		if first {
			return g.run(flush)
		}
		if running != nil {
			<-running
		}
	}
	return nil
}

func (g *Group) run(flush func() (uint64, error)) error {
	durable, err := flush()
	g.mu.Lock()
	defer g.mu.Unlock()
	if err == nil {
		g.durable.Store(durable)
	}
	close(g.running)
	g.running = nil
	return err
}
