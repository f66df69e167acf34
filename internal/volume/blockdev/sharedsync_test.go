package blockdev

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/object"
)

// heldSyncs makes each sync wait for its result.
type heldSyncs struct {
	*disk
	results chan error
}

func (h heldSyncs) SyncGroups(context.Context, *object.Ref, []ashlar.PGID) error { return <-h.results }

// I-8
func TestFlushesShareOnlyASuccessfulSyncThatBeganAfterThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := heldSyncs{newDisk(1 << 20), make(chan error)}
		defer close(h.results)
		v := h.device(Options{})
		v.o.Data = h
		done := make(chan error, 5)
		for range cap(done) {
			go func() { done <- v.Sync(t.Context()) }()
			synctest.Wait()
		}
		for i, step := range []struct {
			result   error
			answered int
		}{{nil, 1}, {ashlar.IO, 1}, {nil, 3}} {
			h.results <- step.result
			if synctest.Wait(); len(done) != step.answered {
				t.Fatalf("sync %d answered %d flushes, want %d", i, len(done), step.answered)
			}
			for range step.answered {
				if err := <-done; !errors.Is(err, step.result) {
					t.Errorf("sync %d: got %v, want %v", i, err, step.result)
				}
			}
		}
	})
}
