package repair

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestARepairDoesNotMoveTheEndPastATruncation(t *testing.T) {
	const lowerEnd = block + 100
	for last, want := range map[byte]uint32{chunkstore.Zero: block, chunkstore.Absent: lowerEnd} {
		upper := &wire.Blocks{List: []wire.Block{{}, {State: last}}}
		underlay(upper, &wire.Blocks{List: []wire.Block{{State: chunkstore.Data}, {State: chunkstore.Data}}, End: lowerEnd})
		if upper.End != want {
			t.Errorf("with the last block in state %d, the end is %d, want %d", last, upper.End, want)
		}
	}
}
