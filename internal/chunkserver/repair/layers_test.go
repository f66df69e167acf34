package repair

import (
	"bytes"
	"testing"

	"github.com/ashlarfs/ashlar"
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

func TestASalvagePrefersAReplicasBytesToThoseOfAStripe(t *testing.T) {
	encoded, newer := bytes.Repeat([]byte{1}, ashlar.BlockSize), bytes.Repeat([]byte{2}, ashlar.BlockSize)
	e := &Evidence{Primary: true, Final: true, Complete: true, Salvage: true}
	e.Own = wire.Block{State: chunkstore.Lost, Flags: wire.BlockRecorded | wire.BlockCold, Since: 5, Data: encoded}
	if got := Choose(e); !bytes.Equal(got.Data, encoded) {
		t.Errorf("without a copy, the verdict is %d", got.Verdict)
	}
	e.Copies = []Copy{{Block: wire.Block{State: chunkstore.Data, Data: newer}, LastInSync: 2}}
	if got := Choose(e); got.Verdict != Ambiguous || !bytes.Equal(got.Data, newer) {
		t.Errorf("the verdict is %d, with the source %d", got.Verdict, got.Source)
	}
}
