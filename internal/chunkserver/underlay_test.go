package chunkserver

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestARepairDoesNotMoveTheEndPastATruncation(t *testing.T) {
	const lowerEnd = ashlar.BlockSize + 100
	lower := &wire.FetchReply{
		States: []byte{chunkstore.Data, chunkstore.Data}, Sums: make([]uint32, 2), Data: make([]byte, 2*ashlar.BlockSize), End: lowerEnd,
	}
	for last, want := range map[byte]uint32{chunkstore.Zero: ashlar.BlockSize, chunkstore.Absent: lowerEnd} {
		upper := &wire.Copy{States: []byte{chunkstore.Absent, last}}
		if err := underlay(upper, lower); err != nil || upper.End != want {
			t.Errorf("with the last block in state %d, the end is %d, want %d: %v", last, upper.End, want, err)
		}
	}
}
