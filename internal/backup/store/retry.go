package store

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// retryLong is how long a request is repeated after temporary failures.
	retryLong = 15 * time.Minute
	// retryShort replaces retryLong for a check of the store, and while the server has never responded.
	// The address is then more likely wrong than the server down.
	retryShort = 16 * time.Second
	// noticeAfter is how long a request fails before it is reported, and noticeEvery the interval between reports.
	noticeAfter = 2 * time.Second
	noticeEvery = time.Minute
)

// checkKey marks the context of a check for which a user waits. Its value is a checkLimits.
type checkKey struct{}

// checkLimits replace retryLong and stallTimeout in a check.
type checkLimits struct{ retry, stall time.Duration }

var (
	// The first write to a bucket can be slow. A new SeaweedFS server takes more than 15 seconds.
	prepareLimits = checkLimits{retry: retryShort, stall: 45 * time.Second}
	probeLimits   = checkLimits{retry: 2 * time.Second, stall: 15 * time.Second}
)

// retrier repeats the requests of one store.
type retrier struct {
	clock   clock.Clock
	notices notices
	// responded is set when the server has sent any response, or the directory was found.
	responded atomic.Bool
}

// retry calls attempt until it succeeds, fails permanently, or has failed for too long.
func (r *retrier) retry(ctx context.Context, s Store, temporary func(error) bool, attempt func() error) error {
	pauses := backoff.Backoff{Min: 250 * time.Millisecond, Max: 30 * time.Second}
	var failing clock.Time // end of the first failed attempt
	var delayed bool
	for failures := 0; ; {
		err := attempt()
		if err == nil {
			return nil
		} else if ctx.Err() != nil {
			return ctx.Err()
		}
		if !temporary(err) {
			return err
		}
		if failures++; failures == 1 {
			failing = r.clock.Now()
		}
		limit, elapsed := r.retryLimit(ctx), r.clock.Now().Sub(failing)
		if elapsed >= limit {
			return fmt.Errorf("%w (after %d attempts in %v)", err, failures, elapsed.Round(time.Second))
		}
		pause := min(pauseAfter(err, pauses.Next()), limit-elapsed)
		if limit == retryLong && elapsed+pause >= noticeAfter {
			if !delayed {
				delayed = true
				r.notices.begin()
				defer r.notices.end()
			}
			r.notices.report(r.clock.Now(), fmt.Sprintf("a request to %s failed, and is retried for up to %d more minutes: %v", s, (limit-elapsed+time.Minute-1)/time.Minute, err))
		}
		if !clock.Sleep(ctx, r.clock, pause) {
			return ctx.Err()
		}
	}
}

func (r *retrier) retryLimit(ctx context.Context) time.Duration {
	if limits, ok := ctx.Value(checkKey{}).(checkLimits); ok {
		return limits.retry
	}
	if !r.responded.Load() {
		return retryShort
	}
	return retryLong
}

// pauseAfter obeys Retry-After, and adds jitter so that concurrent requests do not return together.
func pauseAfter(err error, pause time.Duration) time.Duration {
	jitter := rand.N(pause / 4)
	if e, ok := errors.AsType[*serverError](err); ok {
		pause = max(pause, e.retryAfter)
	}
	return pause + jitter
}

// notices merges the reports of concurrent requests that are being retried.
type notices struct {
	notify func(string) // see [OnRetry]

	mu       sync.Mutex
	requests int
	next     clock.Time // of the next report
}

func (n *notices) begin() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.requests++
}

func (n *notices) report(now clock.Time, text string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !now.Before(n.next) {
		n.next = now.Add(noticeEvery)
		n.notify(text)
	}
}

func (n *notices) end() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.requests--; n.requests == 0 {
		n.next = 0
		n.notify("")
	}
}
