package released

import (
	"slices"
	"testing"
	"testing/fstest"
)

func TestVerifyAllowsOnlyTheLossOfUnsyncedBlocks(t *testing.T) {
	const block = 4096
	h := History{
		{Kind: Write, Name: "f", Length: 2 * block, Outcome: Synced},
		{Kind: CreateSnapshot, Name: "s", Outcome: Synced},
		{Kind: Write, Name: "f", Length: block, Outcome: Synced},
		{Kind: Write, Name: "f", Offset: block, Length: 2 * block, Outcome: Acknowledged},
	}
	first, second, unsynced, hole := h[0].Data(0), h[2].Data(2), h[3].Data(3), make([]byte, block)
	for name, c := range map[string]struct {
		file, snapshot []byte
		ok             bool
	}{
		"nothing is lost":             {slices.Concat(second, unsynced), first, true},
		"the unsynced write is lost":  {slices.Concat(second, first[block:]), first, true},
		"its last block is a hole":    {slices.Concat(second, unsynced[:block], hole), first, true},
		"a synced write is lost":      {first, first, false},
		"a synced block is a hole":    {slices.Concat(second, hole), first, false},
		"a block is in a wrong place": {slices.Concat(second, unsynced[block:]), first, false},
		"the file is too short":       {second, first, false},
		"the file is too long":        {slices.Concat(second, unsynced, hole), first, false},
		"the snapshot has changed":    {slices.Concat(second, unsynced), slices.Concat(second, first[block:]), false},
	} {
		volume := fstest.MapFS{"f": {Data: c.file}, ".snapshots/s/f": {Data: c.snapshot}}
		if err := h.Verify(volume); (err == nil) != c.ok {
			t.Errorf("%s: got the error %v", name, err)
		}
		volume["deleted"] = &fstest.MapFile{}
		if h.Verify(volume) == nil {
			t.Errorf("%s: an extra file was accepted", name)
		}
	}
}
