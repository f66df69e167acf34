package master

import "github.com/ashlarfs/ashlar/internal/master/kv"

// Limits of recentKeys.
const (
	recentMax      = 4096    // keys
	recentValueMax = 1 << 10 // bytes
)

// recentKeys is the evaluator's write-through cache over the store. Most keys that an operation
// reads were also read by the previous one: its session, its directory, its volume and counters.
//
// It stays correct because the evaluator makes every change of its term. A proposed value is
// cached at once, but the overlay hides it until it is applied. If the proposal is lost, the
// evaluator clears both.
type recentKeys struct {
	reader
	values map[string]recentValue
}

type recentValue struct {
	value []byte
	found bool
}

func newRecentKeys(store reader) *recentKeys {
	return &recentKeys{reader: store, values: map[string]recentValue{}}
}

// Get implements reader. The caller must not change the value.
func (r *recentKeys) Get(key []byte) ([]byte, bool, error) {
	if v, ok := r.values[string(key)]; ok {
		return v.value, v.found, nil
	}
	value, found, err := r.reader.Get(key)
	if err == nil && len(value) <= recentValueMax {
		if len(r.values) >= recentMax {
			r.clear()
		}
		r.values[string(key)] = recentValue{value, found}
	}
	return value, found, err
}

// proposed updates the cached keys that a batch writes.
func (r *recentKeys) proposed(ops []kv.Op) {
	for _, op := range ops {
		if _, ok := r.values[string(op.Key)]; !ok {
			continue
		}
		if len(op.Value) > recentValueMax {
			delete(r.values, string(op.Key))
		} else {
			r.values[string(op.Key)] = recentValue{op.Value, !op.Delete}
		}
	}
}

func (r *recentKeys) clear() { clear(r.values) }
