package oncrpc

import "sync/atomic"

// idleMax is how many goroutines of a crew wait for work.
const idleMax = 64

// crew is goroutines that carry out one call after another: a new one takes longer to grow its stack than
// most calls take.
type crew struct {
	work chan func()
	idle atomic.Int32
}

func newCrew() *crew { return &crew{work: make(chan func())} }

// do has f be called at once, by another goroutine.
func (c *crew) do(f func()) {
	select {
	case c.work <- f:
	default:
		go c.run(f)
	}
}

func (c *crew) run(f func()) {
	for f != nil {
		f()
		if f = nil; c.idle.Add(1) <= idleMax {
			f = <-c.work
		}
		c.idle.Add(-1)
	}
}

// dismiss ends the goroutines. do must not be called any more.
func (c *crew) dismiss() { close(c.work) }
