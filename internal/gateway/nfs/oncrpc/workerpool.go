package oncrpc

import "sync/atomic"

// idleMax is how many goroutines of a pool wait for work.
const idleMax = 64

// workerPool reuses goroutines for calls, because a new goroutine takes longer to grow its stack than most calls take.
type workerPool struct {
	work chan func()
	idle atomic.Int32
}

func newWorkerPool() *workerPool { return &workerPool{work: make(chan func())} }

// do has f be called at once, by another goroutine.
func (p *workerPool) do(f func()) {
	select {
	case p.work <- f:
	default:
		go p.run(f)
	}
}

func (p *workerPool) run(f func()) {
	for f != nil {
		f()
		if f = nil; p.idle.Add(1) <= idleMax {
			f = <-p.work
		}
		p.idle.Add(-1)
	}
}

// dismiss ends the goroutines. do must not be called any more.
func (p *workerPool) dismiss() { close(p.work) }
