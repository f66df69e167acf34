package sim

import (
	"context"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/test/model/history"
)

func TestAnAmbiguousBlockExcusesOnlyItsOwnBytesInASnapshot(t *testing.T) {
	a, b := blockOf(1), blockOf(2)
	first := fileState{data: slices.Concat(a, a, a)}
	for name, c := range map[string]struct {
		second fileState
		equal  bool
	}{
		"the ambiguous block": {fileState{data: slices.Concat(a, b, a)}, true},
		"the previous block":  {fileState{data: slices.Concat(b, b, a)}, false},
		"the next block":      {fileState{data: slices.Concat(a, b, b)}, false},
		"the length":          {fileState{data: slices.Concat(a, b)}, false},
		"an attribute":        {fileState{data: slices.Concat(a, b, a), xattrs: []string{"user.0=1"}}, false},
	} {
		if equal := first.equalExcept(c.second, func(off uint64) bool { return off == history.BlockSize }); equal != c.equal {
			t.Errorf("after a change of %s, the comparison returns %v", name, equal)
		}
	}
}

func TestAFailedLookupDoesNotExcuseAChangedSnapshot(t *testing.T) {
	for _, c := range []struct {
		explained bool
		lookup    error
	}{{true, nil}, {false, nil}, {false, context.DeadlineExceeded}} {
		err := unexplainedChange(fileState{}, fileState{}, func(_, _ fileState) (bool, error) { return c.explained, c.lookup })
		if (err == nil) != c.explained {
			t.Errorf("%+v: the check returns %v", c, err)
		}
	}
}
