package sim

import (
	"testing"

	"github.com/ashlarfs/ashlar/test/model/history"
)

func TestALateChangeMayNotUndoASyncedOne(t *testing.T) {
	s := &standbyService{changes: []*stateChange{
		{value: 1, call: 1, returned: 2, synced: 3},
		{value: 2, call: 4, returned: 5, synced: history.Never}, // its host then hangs
		{value: 3, call: 10, returned: 11, synced: 12},
	}}
	for _, c := range []struct {
		value uint64
		at    int64
		want  bool
	}{{0, 2, true}, {0, 4, false}, {1, 8, true}, {2, 8, true}, {2, 11, true}, {2, 13, false}, {3, 13, true}, {4, 13, false}} {
		if got := s.allows(c.value, c.at); got != c.want {
			t.Errorf("value %d at %d: allowed is %v", c.value, c.at, got)
		}
	}
}
