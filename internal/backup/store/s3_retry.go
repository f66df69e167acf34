package store

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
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
	// redirectsMax limits the changes of the region in one request.
	redirectsMax = 3
)

// checkKey marks the context of a check for which a user waits.
type checkKey struct{}

// do sends a request. It repeats the request in the bucket's region, and after a temporary failure.
func (b *bucket) do(ctx context.Context, r request) ([]byte, error) {
	digest := sha256.Sum256(nil)
	if r.digest != nil {
		digest = *r.digest
	}
	pauses := backoff.Backoff{Min: 250 * time.Millisecond, Max: 30 * time.Second}
	var failing clock.Time // end of the first failed attempt
	var delayed bool
	for failures, redirects := 0, 0; ; {
		via := b.route.Load()
		body, err := b.attempt(ctx, via, r, digest)
		if err == nil {
			return body, nil
		} else if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if next := b.redirect(via, err); next != nil && redirects < redirectsMax {
			b.route.Store(next)
			redirects++
			continue
		}
		if !temporary(err) {
			return nil, err
		}
		if failures++; failures == 1 {
			failing = b.clock.Now()
		}
		limit, elapsed := b.retryLimit(ctx), b.clock.Now().Sub(failing)
		if elapsed >= limit {
			return nil, fmt.Errorf("%w (after %d attempts in %v)", err, failures, elapsed.Round(time.Second))
		}
		pause := min(pauseAfter(err, pauses.Next()), limit-elapsed)
		if limit == retryLong && elapsed+pause >= noticeAfter {
			if !delayed {
				delayed = true
				b.notices.begin()
				defer b.notices.end()
			}
			b.notices.report(b.clock.Now(), fmt.Sprintf("a request to %s failed, and is retried for up to %d more minutes: %v", b, (limit-elapsed+time.Minute-1)/time.Minute, err))
		}
		if !clock.Sleep(ctx, b.clock, pause) {
			return nil, ctx.Err()
		}
	}
}

func (b *bucket) retryLimit(ctx context.Context) time.Duration {
	if ctx.Value(checkKey{}) != nil || !b.responded.Load() {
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
