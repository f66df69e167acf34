package store_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

// stream makes writes in the background, and counts those that have returned.
func stream(t *testing.T, s *store.Store, writes uint64, size int) *atomic.Uint64 {
	done := new(atomic.Uint64)
	go func() {
		for i := range writes {
			if err := write(s, 1, i*uint64(size), size, 1); err != nil {
				t.Error(err)
				return
			}
			done.Add(1)
		}
	}()
	return done
}

// stalledSegments returns a store whose syncs of segments wait until release is closed.
func stalledSegments(t *testing.T, sizes store.Sizes) (s *store.Store, syncs *atomic.Int32, release chan struct{}) {
	syncs, release = new(atomic.Int32), make(chan struct{})
	count := func(op errfs.Op) error {
		if op.Kind == errfs.Sync && strings.HasPrefix(op.Path, dir+"/segments/") {
			syncs.Add(1)
			<-release
		}
		return nil
	}
	return create(t, store.Config{FS: errfs.Wrap(disk(200*mib), count), Sizes: sizes}), syncs, release
}

func TestAStreamContinuesDuringASyncUntilTooMuchIsUnsynced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, syncs, release := stalledSegments(t, store.Sizes{Unsynced: 16 * mib, Segment: 64 * mib})
		done := stream(t, s, 8, mib)
		if synctest.Wait(); done.Load() != 8 || syncs.Load() != 1 {
			t.Errorf("below the limit, %d writes have returned and %d syncs have begun", done.Load(), syncs.Load())
		}
		done = stream(t, s, 20, mib)
		if synctest.Wait(); done.Load() != 8 {
			t.Errorf("%d more writes have returned during the sync, expected 8", done.Load())
		}
		close(release)
		if synctest.Wait(); done.Load() != 20 {
			t.Errorf("only %d writes have returned after the sync", done.Load())
		}
	})
}

func TestWritesContinueDuringASlowCheckpointUntilTheNextOneIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const cost = 64
		s, _, release := stalledSegments(t, store.Sizes{Cost: cost})
		done := stream(t, s, 4*cost, block)
		<-time.After(10 * time.Second)
		if n := done.Load(); n < cost*3/2 || n > 2*cost {
			t.Errorf("%d writes have returned during the checkpoint, expected up to two times %d", n, cost)
		}
		close(release)
		if synctest.Wait(); done.Load() != 4*cost {
			t.Errorf("only %d writes have returned after the checkpoint", done.Load())
		}
	})
}
