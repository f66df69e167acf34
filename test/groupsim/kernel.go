package groupsim

import (
	"container/heap"
	"context"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// kernel runs tasks one at a time, in simulated time. Its random numbers decide their order.
type kernel struct {
	rng     *rand.Rand
	now     time.Duration
	events  events
	serial  uint64
	current *task
	// tasks has all coroutines. Those without a job are also in idle, for reuse.
	tasks, idle, waiting []*task
	err                  error
}

// task is a coroutine.
type task struct {
	owner  *owner
	job    func()
	resume func() (struct{}, bool)
	yield  func(struct{}) bool
	stop   func()
	// pauses counts the pauses, so that an event can tell if it still applies.
	pauses int
	ctx    context.Context
	done   <-chan struct{}
	// request is what the task is handling, for the oracle.
	request any
}

// owner is the scheduler of one process, or of the clients and masters. Its tasks end with it.
type owner struct {
	k    *kernel
	dead bool
}

// killed unwinds the tasks of a dead owner.
type killed struct{}

type event struct {
	at     time.Duration
	serial uint64
	f      func()
}

type events []*event

func (q events) Len() int      { return len(q) }
func (q events) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *events) Push(e any)   { *q = append(*q, e.(*event)) }

func (q events) Less(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].serial < q[j].serial
}

func (q *events) Pop() any {
	last := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return last
}

func (k *kernel) fail(format string, args ...any) {
	if k.err == nil {
		k.err = fmt.Errorf("at %v: %s", k.now, fmt.Sprintf(format, args...))
	}
}

// upTo returns a random time below a limit.
func (k *kernel) upTo(limit time.Duration) time.Duration {
	return time.Duration(k.rng.Int64N(int64(limit)))
}

// after calls f outside all tasks.
func (k *kernel) after(d time.Duration, f func()) *event {
	k.serial++
	e := &event{k.now + d, k.serial, f}
	heap.Push(&k.events, e)
	return e
}

// run runs until finished says so, or something fails.
func (k *kernel) run(finished func() bool) {
	for k.err == nil && !finished() {
		if len(k.events) == 0 {
			k.fail("all tasks wait for each other")
			return
		}
		e := heap.Pop(&k.events).(*event)
		if k.now = e.at; e.f == nil {
			continue
		}
		e.f()
		k.waiting = slices.DeleteFunc(k.waiting, func(t *task) bool {
			ready := t.ready()
			if ready {
				k.wake(t, k.upTo(20*time.Microsecond))
			}
			return ready
		})
	}
}

func (t *task) ready() bool {
	select {
	case <-t.done:
		return true
	default:
		return t.ctx.Err() != nil
	}
}

func (k *kernel) wake(t *task, d time.Duration) {
	pause := t.pauses
	k.after(d, func() {
		if t.pauses == pause {
			k.switchTo(t)
		}
	})
}

func (k *kernel) switchTo(t *task) {
	t.pauses++
	k.current = t
	t.resume()
	k.current = nil
}

func (k *kernel) pause() {
	t := k.current
	if t.yield(struct{}{}); t.owner.dead {
		panic(killed{})
	}
}

// sleep pauses the current task.
func (k *kernel) sleep(d time.Duration) {
	k.wake(k.current, d)
	k.pause()
}

func (k *kernel) newTask() *task {
	if n := len(k.idle) - 1; n >= 0 {
		t := k.idle[n]
		k.idle = k.idle[:n]
		return t
	}
	t := new(task)
	t.resume, t.stop = iter.Pull(func(yield func(struct{}) bool) {
		for t.yield = yield; ; {
			k.runJob(t)
			t.job, t.owner, t.request, k.idle = nil, nil, nil, append(k.idle, t)
			if !yield(struct{}{}) {
				return
			}
		}
	})
	k.tasks = append(k.tasks, t)
	return t
}

func (k *kernel) runJob(t *task) {
	defer func() {
		if r := recover(); r != nil && r != (killed{}) {
			k.fail("panic: %v\n%s", r, debug.Stack())
		}
	}()
	if !t.owner.dead {
		t.job()
	}
}

// close ends all tasks.
func (k *kernel) close() {
	for _, t := range k.tasks {
		if t.owner != nil {
			t.owner.kill()
		}
	}
	for _, t := range k.tasks {
		t.stop()
	}
}

// kill ends the tasks of an owner. No task may call it.
func (o *owner) kill() {
	o.dead = true
	o.k.waiting = slices.DeleteFunc(o.k.waiting, func(t *task) bool { return t.owner == o })
	for _, t := range o.k.tasks {
		if t.owner == o {
			o.k.switchTo(t)
		}
	}
}

func (o *owner) Go(f func()) {
	if !o.dead {
		t := o.k.newTask()
		t.owner, t.job = o, f
		o.k.wake(t, o.k.upTo(50*time.Microsecond))
	}
}

func (o *owner) Wait(ctx context.Context, done <-chan struct{}) {
	t := o.k.current
	if t.ctx, t.done = ctx, done; !t.ready() {
		o.k.waiting = append(o.k.waiting, t)
		o.k.pause()
	}
}

func (o *owner) After(d time.Duration, f func()) func() bool {
	e := o.k.after(d, f)
	return func() bool {
		e.f = nil
		return true
	}
}

func (o *owner) Now() time.Time { return time.Unix(1_800_000_000, int64(o.k.now)) }
func (o *owner) Random() uint64 { return o.k.rng.Uint64() }

// storeClock is the clock of the stores. They do no background work, so they never wait.
type storeClock struct{ k *kernel }

// Its timers never fire.
func (storeClock) AfterFunc(time.Duration, func()) func() bool { return func() bool { return true } }
func (storeClock) NewTicker(time.Duration) clock.Ticker        { return clock.Real.NewTicker(math.MaxInt64) }

func (c storeClock) Now() clock.Time { return clock.Time(c.k.now) }
func (c storeClock) Wall() int64     { return int64(c.k.now) }
