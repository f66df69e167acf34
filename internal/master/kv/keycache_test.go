package kv

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// compareView reads keys in one view, both through the cache and from the engine.
func compareView(t *testing.T, s *Store, keys ...[]byte) {
	t.Helper()
	view, err := s.Snapshot()
	if err != nil {
		t.Error(err)
		return
	}
	defer view.Close()
	for _, key := range keys {
		got, found, err := view.Get(key)
		want, exists, wantErr := get(view.snap, key)
		if err := errors.Join(err, wantErr); err != nil || found != exists || !bytes.Equal(got, want) || (got == nil) != (want == nil) {
			t.Errorf("key %q is %.20q (found: %v), want %.20q (%v): %v", key, got, found, want, exists, err)
		}
		clear(got) // the value is the caller's own
		runtime.Gosched()
	}
}

func TestCachedViewsAgreeWithTheEngineDuringChangesAndRestores(t *testing.T) {
	s, err := Open(Options{Dir: "/s", InMemory: true})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	const keys = 12
	var done atomic.Bool
	var readers sync.WaitGroup
	defer readers.Wait()
	defer done.Store(true)
	for seed := range uint64(4) {
		readers.Go(func() {
			for rng := rand.New(rand.NewPCG(seed, 1)); !done.Load() && !t.Failed(); {
				var read [][]byte
				for range rng.IntN(4 << seed) {
					read = append(read, numbered(rng.IntN(keys)))
				}
				compareView(t, s, append(read, appliedKey)...)
			}
		})
	}
	rng := rand.New(rand.NewPCG(0, 2))
	for round := 0; round < 5000 && !t.Failed(); round++ {
		ops := make([]Op, 1+rng.IntN(4))
		for i := range ops {
			copies := []int{0, 1, 1, 2, 9, cachedBytesMax}[rng.IntN(6)]
			ops[i] = Op{Key: numbered(rng.IntN(keys)), Value: bytes.Repeat(fmt.Append(nil, round), copies), Delete: rng.IntN(5) == 0}
		}
		switch round % 1000 {
		case 300:
			_, err = s.Checkpoint("/checkpoint")
		case 600:
			_, err = s.Restore("/checkpoint")
		default:
			err = s.Apply(ops, s.Applied()+1)
		}
		if err != nil {
			t.Fatal(err)
		}
		clear(ops[0].Value) // the caller may reuse it
		compareView(t, s, ops[0].Key)
	}
}

func TestViewsDoNotSeeABatchThatIsNotCommitted(t *testing.T) {
	s := filteredStore(t, vfs.NewMem())
	key := numbered(2)
	compareView(t, s, key)
	err := s.cur.keys.apply([]Op{{Key: key, Delete: true}}, func() error {
		compareView(t, s, key)
		return ErrClosed
	})
	if !errors.Is(err, ErrClosed) {
		t.Errorf("apply returned %v, want the error of the commit", err)
	}
	compareView(t, s, key)
}

func TestViewsShareTheirLookupsInBoundedMemory(t *testing.T) {
	s := filteredStore(t, vfs.NewMem())
	read := func(n int) {
		view, err := s.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		defer view.Close()
		if _, _, err := view.Get(numbered(n)); err != nil {
			t.Fatal(err)
		}
	}
	read(2)
	read(3) // absent
	before := s.cur.db.Metrics().Filter
	if err := s.Apply([]Op{{Key: numbered(4)}}, 2); err != nil {
		t.Fatal(err)
	}
	read(2)
	read(3)
	if after := s.cur.db.Metrics().Filter; after != before {
		t.Errorf("repeated lookups reached the engine: %+v, then %+v", before, after)
	}
	for n := range 2 * keyCacheMax {
		read(n)
	}
	if n := len(s.cur.keys.entries); n > keyCacheMax {
		t.Errorf("%d keys are cached", n)
	}
}
