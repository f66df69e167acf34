package scsi

import (
	"context"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
)

// Regions keeps commands that write to the same blocks of a device apart, where
// that matters: COMPARE AND WRITE and ORWRITE, which read and write as one step, are
// alone, and of two writes that came by different ways the later waits for the earlier.
// An initiator has such two under way when it gave one up and sent it again by another
// path. Reads do not wait: the device answers for each block as it was at one time.
//
// A write that was given up may also arrive when the second is over, and then must not
// be executed (I-9). So Regions remembers what was written last. A write that others
// came before, after its initiator sent it, has its place here while the initiator is
// asked whether it still waits for it: if it does, whatever it sends from then on comes
// later.
type Regions struct {
	mu   sync.Mutex
	busy []*region
	// past is a ring buffer of the latest completed writes, from number first to the one before over. Earlier writes,
	// and writes of other gateways, had completed at the timestamp before.
	past        []past
	first, over int
	before      uint64
	short       bool // past did not reach back far enough
}

// pastMin and pastMax are how many writes are remembered: the more, the more there are
// between two answers to an initiator. Where that is not enough, as for the first write by
// a path that was idle, the initiator is asked.
const (
	pastMin = 64
	pastMax = 8192
)

// Shared is a Device behind several logical units, whose commands are kept apart as if
// they were one's.
type Shared interface {
	Regions() *Regions
}

// RegionsOf returns those of a device, new ones if it is not Shared.
func RegionsOf(dev Device) *Regions {
	if s, ok := dev.(Shared); ok {
		return s.Regions()
	}
	return new(Regions)
}

// span is a range and by which way it is written.
type span struct {
	off, end uint64
	way      way
}

// way stands for a nexus. A gateway that gets no answer from another takes a new way for
// what it sends then: the first may still come.
type way uint64

var (
	ways     atomic.Uint64
	waysSeed = maphash.MakeSeed()
)

// abroadWay marks the way of a nexus of another gateway.
const abroadWay = 1 << 63

func wayOf(r *Request) way {
	type from struct {
		nexus             NexusID
		gateway           string
		incarnation, lost uint64
	}
	return way(maphash.Comparable(waysSeed, from{r.Nexus, r.Gateway, r.Incarnation, r.Lost}) | abroadWay)
}

// past is a write that is over.
type past struct {
	span
	at uint64 // the last timestamp before its end
}

// region is a range that is being written.
type region struct {
	span
	alone     bool          // with no other write
	overtaken bool          // others may have written there since the initiator sent it
	freed     chan struct{} // closed at the end; nil unless somebody waits
}

// logicalClock is the latest timestamp.
var logicalClock atomic.Uint64

// Timestamp returns a new logical timestamp of this process. It is later than all events that have completed before the
// call, and earlier than all that begin after it.
func Timestamp() uint64 { return logicalClock.Add(1) }

func (s *span) meets(o *span) bool { return s.off < o.end && o.off < s.end }

// apart tells whether two commands must not write at the same time.
func (g *region) apart(o *region) bool {
	return g.meets(&o.span) && (g.alone || o.alone || g.way != o.way)
}

// Renew is called when the device was written by others until now.
func (r *Regions) Renew() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.first, r.before = r.over, logicalClock.Load()
}

// enter waits until a command that was sent after the timestamp since may write to its range. It returns false if ctx
// ends first.
func (r *Regions) enter(ctx context.Context, g *region, since uint64) bool {
	for {
		r.mu.Lock()
		at := slices.IndexFunc(r.busy, g.apart)
		if at < 0 {
			r.busy = append(r.busy, g)
			g.overtaken = r.writtenSince(&g.span, since)
			r.mu.Unlock()
			return true
		}
		o := r.busy[at]
		if o.freed == nil {
			o.freed = make(chan struct{})
		}
		freed := o.freed
		r.mu.Unlock()
		select {
		case <-freed:
		case <-ctx.Done():
			return false
		}
	}
}

// writtenSince reports whether other paths may have written to a range since a timestamp. mu must be held.
func (r *Regions) writtenSince(s *span, since uint64) bool {
	for n := r.over; n > r.first; n-- {
		o := &r.past[(n-1)&(len(r.past)-1)]
		if o.at < since {
			return false
		}
		if o.way != s.way && o.meets(s) {
			return true
		}
	}
	r.short = r.before >= since
	return r.short
}

// leave ends what enter began.
func (r *Regions) leave(g *region) {
	r.mu.Lock()
	at, last := slices.Index(r.busy, g), len(r.busy)-1
	r.busy[at] = r.busy[last]
	r.busy[last] = nil
	r.busy = r.busy[:last]
	r.remember(&g.span)
	r.mu.Unlock()
	if g.freed != nil {
		close(g.freed)
	}
}

// remember notes that a write is over. mu must be held.
func (r *Regions) remember(s *span) {
	size := len(r.past)
	switch {
	case r.over-r.first < size:
	case size == 0 || r.short && size < pastMax:
		more := make([]past, max(pastMin, 2*size))
		for n := r.first; n < r.over; n++ {
			more[n&(len(more)-1)] = r.past[n&(size-1)]
		}
		r.past, r.short = more, false
	default:
		r.before = r.past[r.first&(size-1)].at
		r.first++
	}
	r.past[r.over&(len(r.past)-1)] = past{*s, logicalClock.Load()}
	r.over++
}

// occupy begins to write to a range, alone or not, until vacate. It fails if the task
// was aborted while it waited, or if who sent it is not there any more.
func (t *Task) occupy(off, n uint64, alone bool) *fault {
	return t.occupyOf(t.medium.regions, off, n, alone)
}

// occupyState is occupy for the State.
func (t *Task) occupyState() *fault { return t.occupyOf(&t.unit.changes, 0, 1, false) }

func (t *Task) occupyOf(r *Regions, off, n uint64, alone bool) *fault {
	since := t.cmd.Since
	if t.cmd.Waiter == nil {
		since = ^uint64(0)
	}
	t.region = region{span: span{off, off + n, t.nexus.way}, alone: alone}
	if !r.enter(t.ctx, &t.region, since) {
		return faultAborted
	}
	var f *fault
	if t.region.overtaken {
		f = t.confirm()
	}
	if t.ctx.Err() != nil || t.still != nil && !t.still() {
		f = faultAborted
	}
	if f != nil {
		r.leave(&t.region)
		return f
	}
	t.regions = r
	return nil
}

// confirm asks whether the initiator still waits for the command. If not it had better
// not be executed, and BUSY says that it was not.
func (t *Task) confirm() *fault {
	now := Timestamp()
	if !t.cmd.Waiter.Waits(t.ctx) {
		return faultBusy
	}
	t.cmd.Since = now
	return nil
}

func (t *Task) vacate() { t.regions.leave(&t.region) }
