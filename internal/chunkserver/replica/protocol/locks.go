package protocol

import (
	"slices"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// These spans stand for things other than blocks. No layer has the number 0.
var (
	// StateSpan is locked while a replica's state changes.
	StateSpan = extent.Span{Start: 0, End: 1}
	// StripesSpan is locked while blocks are released, or their stripes are listed.
	StripesSpan = extent.Span{Start: 1, End: 2}
)

// Lock is a request for spans of a group. A lock without spans covers the whole group.
type Lock struct {
	Spans  []extent.Span
	Shared bool
	// Granted is called when the lock is granted after a wait.
	Granted func()

	blockers int
}

func (l *Lock) conflicts(other *Lock) bool {
	if l.Shared && other.Shared {
		return false
	}
	for _, a := range l.Spans {
		for _, b := range other.Spans {
			if a.Layer == b.Layer && a.Start < b.End && b.Start < a.End {
				return true
			}
		}
	}
	return len(l.Spans) == 0 || len(other.Spans) == 0
}

// Locks grants each lock when all earlier ones that conflict with it have been removed.
type Locks struct{ queue []*Lock }

// Add queues a lock, and reports whether it is granted at once.
func (q *Locks) Add(l *Lock) bool {
	for _, earlier := range q.queue {
		if earlier.conflicts(l) {
			l.blockers++
		}
	}
	q.queue = append(q.queue, l)
	return l.blockers == 0
}

// Remove removes a lock, whether or not it was granted.
func (q *Locks) Remove(l *Lock) {
	i := slices.Index(q.queue, l)
	q.queue = slices.Delete(q.queue, i, i+1)
	for _, later := range q.queue[i:] {
		if later.blockers > 0 && l.conflicts(later) {
			if later.blockers--; later.blockers == 0 {
				later.Granted()
			}
		}
	}
}

// Len returns the number of locks that are granted or wait.
func (q *Locks) Len() int { return len(q.queue) }
