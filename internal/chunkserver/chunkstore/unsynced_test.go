package chunkstore

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar/internal/sys/clock/clocktest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

func TestASyncWaitsForExactlyItsChunks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var syncs, returned atomic.Int32
		var slowPath string
		mem, proceed := vfs.NewMem(), make(chan struct{})
		must(t, Format(mem, "/d", testCluster))
		d, err := Open(Config{Dir: "/d", Cluster: testCluster, BootID: "a", Reserve: 1, Clock: clocktest.Bubble, FS: errfs.Wrap(mem, func(op errfs.Op) error {
			if op.Kind == errfs.Sync && strings.Contains(op.Path, "/chunks/") {
				if syncs.Add(1); op.Path == slowPath {
					<-proceed
				}
			}
			return nil
		})})
		must(t, err)
		defer d.Close()
		var callers sync.WaitGroup
		defer callers.Wait()
		defer close(proceed)
		slow, fast := Key{1, 5, 0}, Key{1, 5, 1}
		slowPath = d.chunkPath(slow)
		start := func(f func() error) {
			callers.Go(func() {
				if f() == nil {
					returned.Add(1)
				}
			})
		}
		expect := func(what string, wantSyncs, wantReturned int32) {
			t.Helper()
			if synctest.Wait(); syncs.Load() != wantSyncs || returned.Load() != wantReturned {
				t.Fatalf("%s: %d syncs and %d finished calls, want %d and %d", what, syncs.Load(), returned.Load(), wantSyncs, wantReturned)
			}
		}
		put(t, d, slow, "a")
		put(t, d, fast, "a")
		start(func() error { return d.SyncChunk(slow) })
		expect("one chunk", 1, 0)
		start(func() error { return d.SyncChunk(fast) })
		expect("another chunk", 2, 1)
		put(t, d, slow, "b")
		start(func() error { return d.SyncChunk(slow) })
		start(func() error { return d.SyncChunk(slow) })
		start(func() error { return d.SyncLayer(1, 5) })
		expect("a write during the sync", 2, 1)
		proceed <- struct{}{}
		expect("the shared second sync", 3, 2)
		proceed <- struct{}{}
		expect("the end", 3, 5)
		if n := d.unsynced.count(); n != 0 {
			t.Errorf("%d chunks count as unsynced", n)
		}
	})
}
