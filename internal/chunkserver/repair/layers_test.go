package repair

import (
	"bytes"
	"testing"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestARepairDoesNotMoveTheEndPastATruncation(t *testing.T) {
	const lowerEnd = block + 100
	for last, want := range map[byte]uint32{chunkstore.Zero: block, chunkstore.Absent: lowerEnd} {
		upper := &wire.Blocks{List: []wire.Block{{}, {State: last}}}
		underlay(upper, &wire.Blocks{List: []wire.Block{{State: chunkstore.Data}, {State: chunkstore.Data}}, End: lowerEnd}, nil)
		if upper.End != want {
			t.Errorf("with the last block in state %d, the end is %d, want %d", last, upper.End, want)
		}
	}
}

func TestAHoleOverASparseLayerIsRepairedFromARebuiltCatalog(t *testing.T) {
	for name, c := range map[string]struct {
		own        []byte
		upperFlags wire.BlockFlags
		want       Verdict
	}{
		"no merge has written here":          {zeros[:], 0, Restored},
		"a merge may have written here":      {bytes.Repeat([]byte{1}, block), 0, Unresolved},
		"the file is gone here":              {nil, 0, Unresolved},
		"the replica may lack the upper one": {zeros[:], wire.BlockUnlisted, Unresolved},
	} {
		own := wire.Block{State: chunkstore.Lost, Flags: wire.BlockBadRecord, Since: 2, Data: c.own}
		upper := &wire.Blocks{List: []wire.Block{{Flags: c.upperFlags}}}
		underlay(upper, &wire.Blocks{List: []wire.Block{{Flags: wire.BlockUnlisted | wire.BlockSuspect}}}, []wire.Block{own})
		got := Choose(&Evidence{Own: own, Copies: []Copy{{Block: upper.List[0], LastInSync: 2}}, Primary: true, Layered: true})
		if got.Verdict != c.want || got.State != chunkstore.Absent {
			t.Errorf("%s: verdict %d with state %d, want verdict %d", name, got.Verdict, got.State, c.want)
		}
	}
}
