package chunkstore

import (
	"encoding/binary"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A metadata restore skips over a million epochs. Replicas from before it must stay current for a lost block. I-16
func TestALostBlockKeepsItsEpochAcrossARestore(t *testing.T) {
	for _, distance := range []ashlar.Epoch{1, 1<<16 - 2, 1<<16 - 1, 1 << 16, 1<<20 + 5, 1<<31 - 2} {
		x := newCataloged(t)
		written := x.d.ContentEpoch(x.key)
		must(t, x.d.Close())
		must(t, x.fs.Remove(x.name()))
		x.open()
		must(t, x.d.RestoreHeader(x.key, catalogedSize, wire.Origin{}, written+distance))
		must(t, x.d.Close())
		x.open()
		got, err := x.d.Inspect(x.key, 0, block)
		must(t, err)
		if b := got.List[0]; b.State != Lost || b.Since != written {
			t.Errorf("after %d epochs, the block has the state %v and the epoch %d, want a lost block of epoch %d", distance, b.State, b.Since, written)
		}
	}
}

// An age that is too high would make an outdated replica current. Older releases read only its lower part. I-15
func TestAStoredAgeIsNeverTooHigh(t *testing.T) {
	for _, distance := range []ashlar.Epoch{0, 1<<16 - 1, 1 << 20, 1 << 31, 1 << 40} {
		in, out, b := lostRegion(1, noData), region{}, make([]byte, recordSize)
		in.since, in.epoch, in.end = 7, 7+distance, ashlar.RegionSize-1
		in.encode(b, 0, 0)
		lower := ashlar.Epoch(binary.LittleEndian.Uint16(b[68:]))
		if !out.decode(b, 0, 0) || out.end != in.end || out.since < in.since || lower > distance+1 {
			t.Errorf("%+v is read as %+v, and the lower part of its age is %d", in, out, lower)
		}
	}
}
