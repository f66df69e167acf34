package stripe

import (
	"sync"

	"github.com/klauspost/reedsolomon"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// coders caches a reedsolomon.Encoder for each wire.Code, with its inverted matrices.
var coders sync.Map

// coderOf returns the coder of a valid code. The library's default matrix is part of the stored format.
func coderOf(code wire.Code) (reedsolomon.Encoder, error) {
	if c, ok := coders.Load(code); ok {
		return c.(reedsolomon.Encoder), nil
	}
	c, err := reedsolomon.New(int(code.Data), int(code.Parity), reedsolomon.WithMaxGoroutines(1))
	if err != nil {
		return nil, err
	}
	coders.Store(code, c)
	return c, nil
}

// Reconstruct calculates a range of some shards from the same range of others. have and want are
// bit masks of positions. The shards of both masks must have equal lengths, and the others are ignored.
func Reconstruct(code wire.Code, shards [][]byte, have, want uint16) error {
	coder, err := coderOf(code)
	if err != nil {
		return err
	}
	work, required := make([][]byte, code.Shards()), make([]bool, code.Shards())
	for p := range work {
		switch {
		case have&(1<<p) != 0:
			work[p] = shards[p]
		case want&(1<<p) != 0:
			work[p], required[p] = shards[p][:0], true
		}
	}
	return coder.ReconstructSome(work, required)
}
