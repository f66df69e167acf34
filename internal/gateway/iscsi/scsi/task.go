package scsi

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Task is a command between its arrival and its result.
type Task struct {
	nexus   *Nexus
	path    *path
	unit    *Unit   // the path's
	medium  *medium // the unit's when the command began to run
	known   *State  // likewise, before it was looked for unit attentions
	arrival uint64  // the revision of the State when the task entered its set
	cmd     *Command
	ctx     *taskContext
	// arrivals has the arrival for each unit of the nexus, if the command is EXTENDED COPY.
	arrivals map[*Unit]uint64

	phase atomic.Uint32
	ready chan struct{} // closed when a task that waits may run; nil if it need not
	// Guarded by path.mu:
	next, prev *Task
	in         bool // the task is in the path's set
	why        aborted
	ended      chan struct{} // made by whoever waits for the end

	region  region   // that it writes
	regions *Regions // it is one of
	still   func() bool
	moved   bool // the device is another gateway's

	ran    bool   // and has left the set
	buf    []byte // from buffers, or nil
	sense  [senseDescriptor]byte
	result Result
}

// The phases of a task.
const (
	taskBegun uint32 = iota
	taskRunning
	taskAborted // before it ran
	taskFull    // the task set was full
)

// aborted says who aborted a task.
type aborted uint8

const (
	notAborted aborted = iota
	// abortedByNexus: its own nexus did, and gets no response.
	abortedByNexus
	// abortedByOther: the nexus is told with TASK ABORTED (TAS = 1,
	// SPC-4 §7.5.8).
	abortedByOther
)

var tasks = sync.Pool{New: func() any { return &Task{ctx: new(taskContext)} }}

func newTask(n *Nexus, c *Command) *Task {
	t := tasks.Get().(*Task)
	t.nexus, t.cmd = n, c
	return t
}

// enter puts a task into the set and says whether it has to wait for older
// ones (SAM-5 §8.9); it fails if the path has ended. A task waits for older
// tasks only, so that tasks that are run one after the other never stop.
func (p *path) enter(t *Task) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.gone {
		return false
	}
	if t.path, t.unit = p, p.unit; t.unit != nil {
		t.noteArrival()
	}
	if p.count >= tasksMax {
		t.phase.Store(taskFull)
		return true
	}
	var waits bool
	switch t.cmd.Attr {
	case Ordered:
		waits = p.count > 0
		p.barriers++
	case HeadOfQueue:
		p.barriers++
	case apart:
	default:
		waits = p.barriers > 0
	}
	if waits {
		t.ready = make(chan struct{})
		p.dormant++
	}
	t.prev, t.in = p.last, true
	if p.last != nil {
		p.last.next = t
	} else {
		p.first = t
	}
	p.last = t
	p.count++
	return true
}

// noteArrival records the revisions after which a reset or preemption applies to the task.
// The units that a copy writes to are not known before its parameter list has arrived.
func (t *Task) noteArrival() {
	t.arrival = t.unit.state.Load().Revision
	if len(t.cmd.CDB) == 0 || t.cmd.CDB[0] != opExtendedCopy || t.cmd.Attr == apart {
		return
	}
	t.arrivals = map[*Unit]uint64{}
	for _, p := range *t.nexus.paths.Load() {
		if p != nil {
			t.arrivals[p.unit] = p.unit.state.Load().Revision
		}
	}
}

// apart is the attribute of what a command does at another logical unit: it
// neither waits nor is waited for.
const apart TaskAttribute = 0xff

// barrier: younger tasks wait for this one.
func (t *Task) barrier() bool { return t.cmd.Attr == Ordered || t.cmd.Attr == HeadOfQueue }

// leave takes a task out of the set, and lets those run that waited for it. It
// returns whether the task was aborted.
func (p *path) leave(t *Task) aborted {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !t.in {
		return t.why
	}
	p.traffic.add(t)
	t.in = false
	if t.prev != nil {
		t.prev.next = t.next
	} else {
		p.first = t.next
	}
	if t.next != nil {
		t.next.prev = t.prev
	} else {
		p.last = t.prev
	}
	t.next, t.prev = nil, nil
	p.count--
	if t.barrier() {
		p.barriers--
	}
	if t.ended != nil {
		close(t.ended)
	}
	if p.dormant > 0 {
		p.wake()
	}
	return t.why
}

// wake lets the tasks run that wait for nobody any more. mu must be held.
func (p *path) wake() {
	blocked := false
	for t := p.first; t != nil && !blocked; t = t.next {
		if t.ready != nil && (t.cmd.Attr != Ordered || t == p.first) {
			p.start(t)
		}
		blocked = t.barrier()
	}
}

// start ends the wait of a task. mu must be held.
func (p *path) start(t *Task) {
	select {
	case <-t.ready:
	default:
		close(t.ready)
		p.dormant--
	}
}

// abort aborts the matching tasks. It returns the ends of the running ones, even if they were aborted before.
// Reservation commands are awaited only once, because they can wait for each other.
func (p *path) abort(match func(*Task) bool, why aborted) (wait []<-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for t := p.first; t != nil; t = t.next {
		if !match(t) || t.why != notAborted && t.isReserveOut() {
			continue
		}
		if t.phase.CompareAndSwap(taskBegun, taskAborted); t.phase.Load() == taskRunning {
			if t.ended == nil {
				t.ended = make(chan struct{})
			}
			wait = append(wait, t.ended)
		}
		if t.why != notAborted {
			continue
		}
		t.why = why
		t.ctx.abort()
		if t.ready != nil {
			p.start(t)
		}
	}
	return wait
}

// Run executes the task, when its attribute lets it, and returns its result;
// ok is false if it was aborted and no response is sent (SAM-5 §5.6). A task
// ends early when ctx does, and then has no result either.
func (t *Task) Run(ctx context.Context) (r Result, ok bool) {
	t.ctx.parent = ctx
	waited := true
	if t.ready != nil {
		select {
		case <-t.ready:
		case <-ctx.Done():
			waited = false
		}
	}
	var f *fault
	switch {
	case !waited:
		f = faultAborted
	case t.phase.CompareAndSwap(taskBegun, taskRunning):
		f = t.perform()
	case t.phase.Load() == taskFull:
		f = faultFull
	default:
		f = faultAborted
	}
	if f != nil {
		t.fail(f)
	}
	why := notAborted
	if t.path != nil {
		why = t.path.leave(t)
		t.ran = true
	}
	switch {
	case why == abortedByOther:
		return Result{Status: TaskAborted}, true
	case why == abortedByNexus || f != nil && f.aborted:
		return Result{}, false
	}
	return t.result, true
}

// fail makes the result of a fault.
func (t *Task) fail(f *fault) {
	t.result = Result{Status: f.status}
	if f.aborted {
		t.result.Status = TaskAborted
	}
	if f.status == CheckCondition {
		descriptor := t.unit != nil && t.unit.state.Load().Mode&ModeDescriptorSense != 0
		t.result.Sense = f.appendSense(t.sense[:0], descriptor)
	}
}

// Release gives the buffers of the result back.
func (t *Task) Release() {
	if t.path != nil && !t.ran {
		t.path.leave(t)
	}
	buffers.Put(t.buf)
	c := t.ctx
	if !c.recycle() {
		c = new(taskContext)
	}
	*t = Task{ctx: c}
	tasks.Put(t)
}

// taskContext is the context that devices get. It makes a real one when a
// device first waits for it, so that a command that does not wait costs
// nothing.
type taskContext struct {
	parent context.Context
	copies *Task // whose it is, if that is a copy's

	mu      sync.Mutex
	aborted bool
	real    context.Context
	cancel  context.CancelFunc
}

func (c *taskContext) abort() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.aborted = true
	if c.cancel != nil {
		c.cancel()
	}
}

// recycle ends the context and tells whether it may serve another task: not if
// somebody may still hold it.
func (c *taskContext) recycle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cancel != nil {
		c.cancel()
		return false
	}
	c.parent, c.copies, c.aborted = nil, nil, false
	return true
}

// made returns the real context.
func (c *taskContext) made() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.real == nil {
		c.real, c.cancel = context.WithCancel(c.parent)
		if c.aborted {
			c.cancel()
		}
	}
	return c.real
}

func (c *taskContext) Deadline() (time.Time, bool) { return c.parent.Deadline() }

func (c *taskContext) Done() <-chan struct{} { return c.made().Done() }

func (c *taskContext) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.real != nil:
		return c.real.Err()
	case c.aborted:
		return context.Canceled
	}
	return c.parent.Err()
}

// Value implements context.Context. The real context answers for itself, so
// that contexts made from this one are cancelled without a goroutine.
func (c *taskContext) Value(key any) any {
	if key == (copyKey{}) {
		return c.copies
	}
	c.mu.Lock()
	real := c.real
	c.mu.Unlock()
	if real != nil {
		return real.Value(key)
	}
	return c.parent.Value(key)
}
