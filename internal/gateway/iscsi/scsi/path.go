package scsi

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// tasksMax is how many commands of one nexus may be in the task set of one
// logical unit; more are told so with TASK SET FULL.
const tasksMax = 1024

// path is an I_T_L nexus: a nexus at one logical unit, with its unit attentions
// and a task set of its own (TST = 001b, SPC-4 §7.5.8), so that nexuses never
// wait for each other.
type path struct {
	nexus     *Nexus
	unit      *Unit // nil: the commands are for LUNs that are not there
	forwarded bool  // of another gateway, which keeps the unit attentions

	verdict  atomic.Pointer[verdict]
	attended atomic.Bool // there are attentions

	mu          sync.Mutex // guards what follows
	attentions  []code
	first, last *Task
	count       int
	barriers    int // tasks that younger ones wait for
	dormant     int // tasks that wait
	gone        bool
	copies      []copied // the latest, oldest first
	traffic     Traffic
}

// Traffic is what a nexus has sent to and received from a logical unit.
type Traffic struct {
	LUN                   uint16
	Reads, Writes         uint64 // commands with data
	ReadBytes, WroteBytes uint64
	Failed                uint64 // commands that did not end with GOOD
}

// add counts a task that has ended.
func (c *Traffic) add(t *Task) {
	if n := len(t.result.In); n > 0 {
		c.Reads++
		c.ReadBytes += uint64(n)
	}
	if t.result.Status != Good {
		c.Failed++
	} else if n := len(t.cmd.Out); n > 0 {
		c.Writes++
		c.WroteBytes += uint64(n)
	}
}

// Traffic returns what went through the nexus, by LUN.
func (n *Nexus) Traffic() (out []Traffic) {
	for lun, p := range *n.paths.Load() {
		if p != nil {
			p.mu.Lock()
			c := p.traffic
			p.mu.Unlock()
			c.LUN = uint16(lun)
			out = append(out, c)
		}
	}
	return out
}

// verdict is what one State lets a nexus do.
type verdict struct {
	state   *State
	allowed access
}

// newPath makes a path, with the unit attention of a nexus that is new to the
// logical unit (SAM-5 §6.2.1).
func newPath(n *Nexus, u *Unit) *path {
	p := &path{nexus: n, unit: u}
	if u != nil {
		p.attention(codePowerOn)
		u.mu.Lock()
		u.paths[p] = struct{}{}
		u.mu.Unlock()
	}
	return p
}

// endAll ends paths: they take no more commands, and those they had have ended
// when it returns.
func endAll(paths []*path) {
	var wait []<-chan struct{}
	for _, p := range paths {
		p.mu.Lock()
		p.gone = true
		p.mu.Unlock()
		wait = append(wait, p.abort(func(*Task) bool { return true }, abortedByNexus)...)
	}
	waitAll(wait) // until then, a reset must find the paths
	for _, p := range paths {
		if u := p.unit; u != nil {
			u.mu.Lock()
			delete(u.paths, p)
			u.mu.Unlock()
		}
	}
}

// attentionsMax is how many unit attentions wait for a nexus; they differ, and
// there are not that many kinds.
const attentionsMax = 32

// attention establishes a unit attention, unless the same one waits
// (SAM-5 §5.14). What says that everything was reset comes first and takes the
// place of the rest.
func (p *path) attention(c code) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c>>8 == codePowerOn>>8 {
		p.attentions = p.attentions[:0]
	}
	if !slices.Contains(p.attentions, c) && len(p.attentions) < attentionsMax {
		p.attentions = append(p.attentions, c)
	}
	p.attended.Store(true)
}

// attend takes the oldest unit attention; it is cleared with that.
func (p *path) attend() *fault {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.attentions) == 0 {
		return nil
	}
	c := p.attentions[0]
	p.attentions = slices.Delete(p.attentions, 0, 1)
	p.attended.Store(len(p.attentions) > 0)
	return check(keyUnitAttention, c)
}

// forget clears a unit attention that needs no telling any more.
func (p *path) forget(c code) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.attentions = slices.DeleteFunc(p.attentions, func(o code) bool { return o == c })
	p.attended.Store(len(p.attentions) > 0)
}

// conflicts tells whether a reservation keeps the nexus from an access.
func (p *path) conflicts(a access) bool {
	s := p.unit.state.Load()
	if s.Type == 0 && s.Reserved.Initiator == "" {
		return false
	}
	v := p.verdict.Load()
	if v == nil || v.state != s {
		v = &verdict{state: s, allowed: s.allowed(p.nexus.id)}
		p.verdict.Store(v)
	}
	return a > v.allowed
}

// releaseTime is how long the end of a nexus waits for the StateStore. After that, the next command that meets the
// reservation releases it.
const releaseTime = 3 * time.Second

// lost gives up what the nexus held only as long as it was there.
func (p *path) lost() {
	if p.unit == nil {
		return
	}
	s, id := p.unit.state.Load(), p.nexus.id
	if s.Reserved != id && !slices.Contains(s.Prevented, id) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), releaseTime)
	defer cancel()
	if p.unit.Lost(ctx, func(o NexusID) bool { return o == id }) != nil {
		p.unit.mu.Lock()
		p.unit.owed = append(p.unit.owed, id)
		p.unit.mu.Unlock()
	}
}

// releaseOwed releases the reservations of nexuses that were lost while the StateStore was failing. It reports whether
// there were any.
func (u *Unit) releaseOwed(ctx context.Context) bool {
	u.mu.Lock()
	owed := slices.Clone(u.owed)
	u.mu.Unlock()
	if len(owed) == 0 || u.Lost(ctx, func(id NexusID) bool { return slices.Contains(owed, id) }) != nil {
		return false
	}
	u.mu.Lock()
	u.owed = slices.DeleteFunc(u.owed, func(id NexusID) bool { return slices.Contains(owed, id) })
	u.mu.Unlock()
	return true
}
