package pebbleenv

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// Scheduler says when the engine may run compactions: as many at once as it allows
// itself, from Begin on. The engine's own scheduler grants them as soon as it is known to
// it, and goes on when an open fails after that: such a compaction found its tables closed
// and ended the process, or might have written to a store that was open again.
//
// Its mutex is a leaf but for GetAllowedWithoutPermission: it is not held while the engine
// is asked anything else, which takes the engine's own.
type Scheduler struct {
	db pebble.DBForCompaction // set by Register, before anything else is called

	mu      sync.Mutex
	idle    *sync.Cond // granting ends
	begun   bool
	ended   bool
	running int
	denied  bool // TrySchedule was, since grant asked what waits
	grants  int  // calls of grant that ask the engine
	pauses  int  // that are not over
}

var _ pebble.CompactionScheduler = (*Scheduler)(nil)

// NewScheduler returns a scheduler for one engine.
func NewScheduler() *Scheduler {
	c := &Scheduler{}
	c.idle = sync.NewCond(&c.mu)
	return c
}

// Begin allows compactions, of an engine that is open.
func (c *Scheduler) Begin() {
	c.mu.Lock()
	c.begun = true
	c.mu.Unlock()
	c.grant()
}

// Pause allows no compaction for a while, except those that run.
func (c *Scheduler) Pause(d time.Duration) {
	c.mu.Lock()
	c.pauses++
	c.mu.Unlock()
	time.AfterFunc(d, func() {
		c.mu.Lock()
		c.pauses--
		c.mu.Unlock()
		c.grant()
	})
}

// stop allows no further compaction. It does not wait.
func (c *Scheduler) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
}

// take counts one more as running, if it may. mu must be held.
func (c *Scheduler) take() bool {
	if !c.begun || c.ended || c.pauses > 0 || c.running >= c.db.GetAllowedWithoutPermission() {
		return false
	}
	c.running++
	return true
}

// grant has the engine run what waits.
func (c *Scheduler) grant() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.grants++
	for c.take() {
		c.denied = false
		c.mu.Unlock()
		waits, _ := c.db.GetWaitingCompaction()
		runs := waits && c.db.Schedule(c)
		c.mu.Lock()
		if !runs {
			c.running--
			if !c.denied { // perhaps for this one
				break
			}
		}
	}
	if c.grants--; c.grants == 0 {
		c.idle.Broadcast()
	}
}

// Register notes the database whose compactions are scheduled.
func (c *Scheduler) Register(_ int, db pebble.DBForCompaction) { c.db = db }

// Unregister implements pebble.CompactionScheduler: the engine is not asked any more.
func (c *Scheduler) Unregister() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
	for c.grants > 0 {
		c.idle.Wait()
	}
}

// TrySchedule reports whether a compaction may start now.
func (c *Scheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ok := c.take()
	c.denied = c.denied || !ok
	return ok, c
}

// UpdateGetAllowedWithoutPermission implements pebble.CompactionScheduler. The engine
// calls it with its locks held.
func (c *Scheduler) UpdateGetAllowedWithoutPermission() { go c.grant() }

// Started implements pebble.CompactionGrantHandle, as the next two do.
func (c *Scheduler) Started() {}

// MeasureCPU does nothing: nobody shares processors by it.
func (c *Scheduler) MeasureCPU(pebble.CompactionGoroutineKind) {}

// CumulativeStats does nothing either.
func (c *Scheduler) CumulativeStats(pebble.CompactionGrantHandleStats) {}

// Done is called when a compaction has ended.
func (c *Scheduler) Done() {
	c.mu.Lock()
	c.running--
	c.mu.Unlock()
	c.grant()
}
