package shardset

import (
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// compareEvery is how often a complete member compares its list without a reason.
	compareEvery = 24 * time.Hour
	// The pause after a failed attempt doubles from retryMin to retryMax.
	retryMin = 2 * time.Second
	retryMax = 30 * time.Second
)

// backoff spaces the attempts at a task.
type backoff struct {
	pause time.Duration
	until clock.Time
}

func (b *backoff) over(now clock.Time) bool { return b.pause == 0 || !now.Before(b.until) }

// record starts the pause after an attempt. It lasts at least atLeast.
func (b *backoff) record(now clock.Time, succeeded bool, atLeast time.Duration) {
	if succeeded {
		b.pause = 0
	}
	b.pause = min(max(2*b.pause, retryMin), retryMax)
	b.until = now.Add(max(b.pause, atLeast))
}

// schedule decides when a member compares its list.
type schedule struct {
	backoff
	triedIn ashlar.Epoch // of the last attempt

	// These fields describe the last attempt, if it succeeded.
	succeeded bool
	at        clock.Time
	requests  uint64 // the shards that were known to be missing when it began
}

func (s *schedule) due(now clock.Time, epoch ashlar.Epoch, filling bool, requests uint64) bool {
	if epoch != s.triedIn && (filling || !s.succeeded) {
		return true
	}
	return s.over(now) && (!s.succeeded || requests != s.requests || now.Sub(s.at) >= compareEvery)
}
