package history

import (
	"testing"
	"time"
)

func TestAPowerLossWithAKeyExcusesOnlyThoseBlocks(t *testing.T) {
	for key, excused := range map[string]bool{"cached/0": true, "direct/0": false} {
		err := Check([]Op{
			{Kind: BlockWrite, Key: key, Call: 1, Return: 2, Value: 7},
			{Kind: PowerLoss, Key: "cached", Call: 3, Return: 4},
			{Kind: BlockRead, Key: key, Call: 5, Return: 6},
		}, time.Minute, "")
		if (err == nil) != excused {
			t.Errorf("a lost write of %s: %v", key, err)
		}
	}
}

func TestManyUnansweredWritesBeforeAPowerLossAreDecided(t *testing.T) {
	for value, want := range map[uint64]Verdict{0: True, 17: True, torn: True, 99: Untrue} {
		var ops []Op
		for i := range int64(40) {
			ops = append(ops, Op{Kind: BlockWrite, Call: 2*i + 1, GaveUp: 2*i + 2, Return: 2*i + 2, Value: uint64(i + 1)})
		}
		parts, err := Divide(append(ops, Op{Kind: PowerLoss, Call: 100, Return: 101}, Op{Kind: BlockRead, Call: 102, Return: 103, Value: value}))
		if err != nil {
			t.Fatal(err)
		}
		if parts[0].Decide(time.Minute); parts[0].Verdict != want {
			t.Errorf("a read of %d is %s, want %s", value, parts[0].Verdict, want)
		}
	}
}
