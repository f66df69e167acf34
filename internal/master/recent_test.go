package master

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/ashlarfs/ashlar/internal/master/kv"
)

// countedMap is a store that counts its reads.
type countedMap struct {
	reader
	values map[string][]byte
	reads  int
}

func (m *countedMap) Get(key []byte) ([]byte, bool, error) {
	m.reads++
	v, ok := m.values[string(key)]
	return v, ok, nil
}

func TestRecentKeysAgreeWithTheStoreAndSpareItsReads(t *testing.T) {
	store := &countedMap{values: map[string][]byte{}}
	recent, rng := newRecentKeys(store), rand.New(rand.NewPCG(1, 2))
	const rounds = 3 * recentMax
	for i := range rounds {
		hot := fmt.Append(nil, rng.IntN(8))
		for _, key := range [][]byte{hot, fmt.Append(nil, "new ", i)} {
			got, found, _ := recent.Get(key)
			if want, ok := store.values[string(key)]; found != ok || !bytes.Equal(got, want) {
				t.Fatalf("round %d: %s is %q, want %q", i, key, got, want)
			}
		}
		op := kv.Op{Key: hot, Value: fmt.Append(nil, i)}
		switch rng.IntN(50) {
		case 0:
			op = kv.Op{Key: hot, Delete: true}
		case 1:
			op.Value = make([]byte, recentValueMax+1)
		}
		recent.proposed([]kv.Op{op})
		if store.values[string(hot)] = op.Value; op.Delete {
			delete(store.values, string(hot))
		}
	}
	if hotReads := store.reads - rounds; hotReads > rounds/20 || len(recent.values) > recentMax {
		t.Errorf("%d of %d reads of hot keys reached the store, and %d keys are cached", hotReads, rounds, len(recent.values))
	}
}
