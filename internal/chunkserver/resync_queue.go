package chunkserver

import (
	"sync"

	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
)

// resyncQueue runs the resyncs of an incarnation: a few at a time, groups with the
// fewest copies first.
type resyncQueue struct {
	l *incarnation

	mu      sync.Mutex
	waiting []*resync
	running map[*resync]struct{}
	wake    chan struct{}
}

func newResyncQueue(l *incarnation) *resyncQueue {
	return &resyncQueue{l: l, running: map[*resync]struct{}{}, wake: make(chan struct{}, 1)}
}

// add queues a resync.
func (q *resyncQueue) add(t *replica, a *replication.Action) {
	c := newResync(t, a)
	totals, _ := t.d.store.Totals(t.group)
	q.l.estimates.waits(replicaKey{c.member, t.group}, totals.LocalBytes)
	q.mu.Lock()
	q.waiting = append(q.waiting, c)
	q.mu.Unlock()
	q.kick()
}

func (q *resyncQueue) kick() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// run starts resyncs until the incarnation ends.
func (q *resyncQueue) run() {
	for {
		for c := q.pick(); c != nil; c = q.pick() {
			started := q.l.spawn(func() {
				paused := c.run()
				q.mu.Lock()
				delete(q.running, c)
				if c.paused = paused; paused {
					q.waiting = append(q.waiting, c)
				}
				q.mu.Unlock()
				q.kick()
			})
			if !started {
				return
			}
		}
		select {
		case <-q.wake:
		case <-q.l.ctx.Done():
			return
		}
	}
}

// pick takes the resync of the group with the fewest copies.
func (q *resyncQueue) pick() *resync {
	q.mu.Lock()
	defer q.mu.Unlock()
	best, rules := -1, *q.l.rules.Load()
	for i, c := range q.waiting {
		if c.paused && rules[c.pool].Paused && c.ctx.Err() == nil {
			continue
		}
		if (best < 0 || c.copies < q.waiting[best].copies) && q.mayStart(c) {
			best = i
		}
	}
	if best < 0 {
		return nil
	}
	c := q.waiting[best]
	q.waiting = append(q.waiting[:best], q.waiting[best+1:]...)
	q.running[c] = struct{}{}
	return c
}

// resyncsPerDisk is how many groups each disk of a node with several disks resynchronizes at a time. More
// streams would make a hard disk seek, and a single one could be blocked by an unreachable member.
const resyncsPerDisk = 2

// mayStart reports whether a waiting resync may begin. Resyncs of groups with more replicas never
// delay it, because a move can take hours. It waits while several groups with fewer replicas use the
// node's bandwidth. q.mu must be held.
func (q *resyncQueue) mayStart(c *resync) bool {
	onDisk, moreUrgent := 0, 0
	for r := range q.running {
		if r.copies <= c.copies && r.t.d == c.t.d {
			onDisk++
		}
		if r.copies < c.copies && r.t.d.failed() == nil { // a stalled disk uses no bandwidth
			moreUrgent++
		}
	}
	return onDisk < max(resyncsPerDisk, resyncParallel/max(1, len(q.l.disks))) && moreUrgent < resyncParallel
}
