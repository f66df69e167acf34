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
