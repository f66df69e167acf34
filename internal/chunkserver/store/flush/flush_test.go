package flush

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestCoveredCallersReturnDuringTheNextFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group
		var flushes, returned atomic.Int32
		results := make(chan uint64)
		for _, offset := range []uint64{1, 9, 2, 3} {
			go func() {
				if err := g.Reach(offset, func() (uint64, error) { flushes.Add(1); return <-results, nil }); err == nil {
					returned.Add(1)
				}
			}()
			synctest.Wait()
		}
		for _, step := range []struct {
			durable  uint64
			returned int32
		}{{3, 3}, {9, 4}} {
			results <- step.durable
			if synctest.Wait(); returned.Load() != step.returned || flushes.Load() != 2 {
				t.Fatalf("durable up to %d: %d callers have returned after %d flushes", step.durable, returned.Load(), flushes.Load())
			}
		}
	})
}

func TestAFailedFlushCoversNothing(t *testing.T) {
	var g Group
	failure := errors.New("no disk")
	if err := g.Reach(1, func() (uint64, error) { return 1, failure }); !errors.Is(err, failure) || g.Durable() != 0 {
		t.Errorf("durable up to %d, error %v", g.Durable(), err)
	}
}
