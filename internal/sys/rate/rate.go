// Package rate limits how many operations and bytes go through in a second, with a
// burst that idle time saves up. It knows nothing of what they are.
//
// A limit is one number: the time at which everything that was let through would
// have been let through had it come evenly. Whoever comes moves it on; it may be
// ahead of now by the burst, and what is beyond that is the wait.
//
//	         now - burst          now
//	-------------|-----------------|--------------> time
//	    idle     |  burst is left  |  who comes waits
package rate

import (
	"sync/atomic"
	"time"
)

// Limit is how much goes through in a second. Zero fields limit nothing.
type Limit struct {
	Operations uint64 // a second
	Bytes      uint64 // a second
	// Burst is how long a limit may be exceeded by what was not used before: a
	// second of Burst lets a second's worth through at once.
	Burst time.Duration
}

// Limiter holds a Limit. Its methods may be called from several goroutines, and
// take no lock.
type Limiter struct {
	limit      atomic.Pointer[Limit]
	operations atomic.Int64
	bytes      atomic.Int64
	start      time.Time
}

// New makes a limiter.
func New(l Limit) *Limiter {
	r := &Limiter{start: time.Now()}
	r.Set(l)
	return r
}

// Set changes the limit for what comes from now on.
func (r *Limiter) Set(l Limit) { r.limit.Store(&l) }

// Take lets one operation of n bytes through and returns how long it has to wait.
// A nil limiter lets everything through.
func (r *Limiter) Take(n int) time.Duration {
	if r == nil {
		return 0
	}
	l := r.limit.Load()
	if l.Operations == 0 && l.Bytes == 0 {
		return 0
	}
	now := int64(time.Since(r.start))
	return max(take(&r.operations, 1, l.Operations, l.Burst, now), take(&r.bytes, uint64(n), l.Bytes, l.Burst, now))
}

// Backlog returns how long the next operation would wait, without counting one. No earlier operation
// has longer left to wait. A nil limiter has no backlog.
func (r *Limiter) Backlog() time.Duration {
	if r == nil {
		return 0
	}
	return max(time.Duration(max(r.operations.Load(), r.bytes.Load()))-time.Since(r.start), 0)
}

// take moves the time of a limit on by what n cost.
func take(at *atomic.Int64, n, perSecond uint64, burst time.Duration, now int64) time.Duration {
	if perSecond == 0 {
		return 0
	}
	cost := int64(float64(n) / float64(perSecond) * float64(time.Second))
	for {
		old := at.Load()
		from := max(old, now-int64(burst))
		if at.CompareAndSwap(old, from+cost) {
			return time.Duration(max(from-now, 0))
		}
	}
}
