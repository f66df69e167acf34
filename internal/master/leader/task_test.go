package leader_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/leader/leadertest"
)

func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func TestATaskRunsWhenItIsDueAndTheLeaderIsReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ready atomic.Bool
		var steps atomic.Int32
		var wake leader.Signal
		r := leader.Runner{Leader: leadertest.New(t), Ready: ready.Load}
		r.Start(leader.Task{Every: time.Hour, Wake: wake.Subscribe(), Step: func(context.Context) (bool, error) { return steps.Add(1) < 3, nil }})
		want := func(n int32, after time.Duration, when string) {
			t.Helper()
			if advance(after); steps.Load() != n {
				t.Fatalf("%s: %d steps, want %d", when, steps.Load(), n)
			}
		}
		want(0, time.Second, "without a lease")
		ready.Store(true)
		want(3, time.Second, "with more work")
		want(4, time.Hour, "after the period")
		ready.Store(false)
		wake.Notify()
		want(4, time.Second, "woken without a lease")
		ready.Store(true)
		want(5, time.Second, "after the lease has returned")
	})
}

func TestAFailingWorkerBacksOffAndIsReportedUntilItSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var repaired atomic.Bool
		var runs atomic.Int32
		var workers leader.Workers[int]
		r := leader.Runner{Leader: leadertest.New(t), Ready: func() bool { return true }}
		r.Start(leader.Task{Name: "work", Every: 10 * time.Millisecond, Step: leader.Pass(func(context.Context) error {
			return workers.Start(r.Leader, 1, func() error {
				if runs.Add(1); repaired.Load() {
					return nil
				}
				return ashlar.Corrupt
			})
		})})
		if advance(leader.FailingAfter / 2); len(r.Failing()) != 0 || runs.Load() > 40 {
			t.Fatalf("at first: %d runs, reported %v", runs.Load(), r.Failing())
		}
		if advance(leader.FailingAfter); len(r.Failing()) != 1 {
			t.Fatal("the task is not reported")
		}
		repaired.Store(true)
		if advance(15 * time.Second); len(r.Failing()) != 0 {
			t.Errorf("after the repair: %v", r.Failing())
		}
	})
}

func TestALongRetryOfAWorkerIsNotAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var retry atomic.Bool
		var workers leader.Workers[int]
		r := leader.Runner{Leader: leadertest.New(t), Ready: func() bool { return true }}
		r.Start(leader.Task{Step: leader.Pass(func(ctx context.Context) error {
			return workers.Start(r.Leader, 1, func() error {
				if retry.Swap(true) {
					<-ctx.Done()
				}
				return ashlar.NotReady
			})
		})})
		if advance(2 * leader.FailingAfter); len(r.Failing()) != 0 {
			t.Errorf("reported %v", r.Failing())
		}
	})
}
