package chunkstore

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-17
func TestUndecidedRangesEndWithTheirData(t *testing.T) {
	const region = 60
	for name, remove := range map[string]func(*cataloged) error{
		"truncated": func(x *cataloged) error { return x.d.Truncate(x.key, block, 3) },
		"deleted":   func(x *cataloged) error { return x.d.Delete(x.key) },
		"replaced": func(x *cataloged) error {
			return x.d.Import(x.key, &wire.Copy{ChunkSize: ashlar.ChunkSizeMin, Replace: true}, 3)
		},
		"forgotten": func(x *cataloged) error {
			must(x.t, errors.Join(x.d.Close(), x.fs.Remove(x.name())))
			x.open()
			return x.d.ForgetMissing(x.key)
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := newCataloged(t)
			must(t, x.d.SyncGroup(1))
			must(t, MarkUndecided(x.d, x.key, []Region{{region * ashlar.RegionSize, block}}, 2, nil))
			must(t, remove(x))
			x.write(0, block, 3)
			must(t, x.d.Abandon())
			x.open()
			must(t, x.readRegion(region))
		})
	}
}

// A replica that left after the first power loss lacks the writes before the second. I-15
func TestALostFileHasTheEpochOfItsLatestUndecidedRange(t *testing.T) {
	x := newCataloged(t)
	must(t, MarkUndecided(x.d, x.key, []Region{{60 * ashlar.RegionSize, block}}, 2, nil))
	must(t, MarkUndecided(x.d, x.key, []Region{{0, block}}, 5, nil))
	must(t, errors.Join(x.d.Close(), x.fs.Remove(x.name())))
	x.open()
	must(t, x.d.RestoreHeader(x.key, catalogedSize, wire.Origin{}, 6))
	if got := x.firstBlocks()[0]; got.Since != 5 || !got.Is(wire.BlockTorn) {
		t.Errorf("got the epoch %d and the flags %b, want a torn block of epoch 5", got.Since, got.Flags)
	}
}
