package device

import (
	"slices"
	"sync"
	"syscall"
)

// request is a kind of request to a disk.
type request int

const (
	reading request = iota
	writing         // or discarding
	flushing
)

// concerns tells whether a fault is about such requests.
func (f *Fault) concerns(r request) bool {
	return [...]bool{reading: f.Reads, writing: f.Writes, flushing: f.Flushes}[r]
}

// gate is what every request passes.
type gate struct {
	mu      sync.Mutex
	faults  []*Fault
	over    chan struct{} // closed by mend
	off     bool          // there is no power
	hit     int           // requests, since the last mend
	flushes int
}

func newGate() *gate { return &gate{over: make(chan struct{})} }

// pass waits for as long as a request hangs, and returns what it fails with.
func (g *gate) pass(r request) syscall.Errno {
	g.mu.Lock()
	defer g.mu.Unlock()
	if r == flushing {
		g.flushes++
	}
	i := slices.IndexFunc(g.faults, func(f *Fault) bool { return f.concerns(r) })
	if g.off || i < 0 {
		return g.powered()
	}
	g.hit++
	f := g.faults[i]
	if f.Times--; f.Times == 0 {
		g.faults = slices.Delete(g.faults, i, i+1)
	}
	if !f.Hang {
		return syscall.EIO
	}
	over := g.over
	g.mu.Unlock()
	<-over
	g.mu.Lock()
	return g.powered()
}

// powered is the end of a request that no fault concerns. mu must be held.
func (g *gate) powered() syscall.Errno {
	if g.off {
		return syscall.EIO
	}
	return 0
}

func (g *gate) fault(f Fault) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.faults = append(g.faults, &f)
}

// mend ends all faults and returns how many requests were hit.
func (g *gate) mend() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.end()
}

// cut is mend, and from then on every request fails.
func (g *gate) cut() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.off = true
	g.end()
}

// end ends all faults. mu must be held.
func (g *gate) end() (hit int) {
	hit, g.hit, g.faults = g.hit, 0, nil
	close(g.over)
	g.over = make(chan struct{})
	return hit
}

func (g *gate) counts() (hit, flushes int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.hit, g.flushes
}
