package history

import (
	"testing"
	"time"
)

func TestObjectHistories(t *testing.T) {
	op := func(kind Kind, at int64, value uint64) Op {
		return Op{Kind: kind, Key: "k", Call: at, Return: at + 1, Value: value}
	}
	get := func(at int64, value uint64) Op { return op(ObjectGet, at, value) }
	put := func(at int64, value uint64) Op { return op(ObjectPut, at, value) }
	swap := func(at int64, old, value uint64, differs bool) Op {
		o := op(ObjectSwap, at, value)
		o.Old, o.Differs = old, differs
		return o
	}
	givenUp := Op{Kind: ObjectPut, Key: "k", Call: 10, Return: Never, GaveUp: 11, Value: 1, Process: 7}
	fence := Op{Kind: Fence, Process: 7, Call: 15, Return: 15}
	power := Op{Kind: PowerLoss, Call: 25, Return: 26}
	for name, c := range map[string]struct {
		ops []Op
		ok  bool
	}{
		"a put and a delete":                  {[]Op{get(0, 0), put(10, 1), get(20, 1), put(30, 0), get(40, 0)}, true},
		"a stale read":                        {[]Op{put(10, 1), put(20, 2), get(30, 1)}, false},
		"a put lost with the power":           {[]Op{put(10, 1), power, get(30, 0)}, false},
		"a visible put lost with the power":   {[]Op{givenUp, get(20, 1), power, get(30, 0)}, false},
		"one of two racing creations wins":    {[]Op{swap(10, 0, 1, true), swap(10, 0, 2, false), get(20, 2)}, true},
		"both of two racing creations win":    {[]Op{swap(10, 0, 1, false), swap(10, 0, 2, false)}, false},
		"a true precondition is refused":      {[]Op{put(10, 1), swap(20, 1, 2, true)}, false},
		"a late put of a live session":        {[]Op{givenUp, put(20, 2), get(30, 1)}, true},
		"a late put of an expired session":    {[]Op{givenUp, fence, put(20, 2), get(30, 1)}, false},
		"a put that ended with its session":   {[]Op{givenUp, fence, get(30, 0)}, true},
		"a put just before its session's end": {[]Op{givenUp, fence, get(30, 1)}, true},
	} {
		if err := Check(c.ops, time.Minute, ""); (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}
