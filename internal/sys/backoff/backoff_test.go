package backoff_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

func TestPausesDoubleUpToTheMaximum(t *testing.T) {
	b := backoff.Backoff{Min: 20, Max: 100}
	for range 2 {
		for i, want := range []time.Duration{20, 40, 80, 100, 100} {
			if got := b.Next(); got != want {
				t.Errorf("pause %d is %v, want %v", i, got, want)
			}
		}
		b.Reset()
	}
}

func TestWaitEndsWithThePauseTheSignalOrTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		wake := make(chan struct{})
		time.AfterFunc(2*time.Second, func() { close(wake) })
		b, start := backoff.Backoff{Min: time.Second, Max: time.Minute}, time.Now()
		check := func(live, wantLive bool, want time.Duration) {
			t.Helper()
			if got := time.Since(start); live != wantLive || got != want {
				t.Errorf("returned %v after %v, want %v after %v", live, got, wantLive, want)
			}
		}
		check(b.Wait(ctx, clock.Real), true, time.Second)
		check(b.WaitOr(ctx, clock.Real, wake), true, 2*time.Second)
		check(b.Wait(ctx, clock.Real), false, 5*time.Second)
	})
}
