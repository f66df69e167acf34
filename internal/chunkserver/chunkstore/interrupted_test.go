package chunkstore

import (
	"bytes"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// begin notes a write of the first two blocks.
func (x *cataloged) begin(seq uint64, first []byte) (*wire.Inflight, int) {
	w := &wire.Inflight{Session: 7, Seq: seq, Layer: x.key.Layer, Len: 2 * block}
	slot, err := x.d.inflight.Begin(x.key.Group, 2, seq, w)
	must(x.t, err)
	x.d.inflight.Expect(slot, checksum.Of(first))
	return w, slot
}

// explainsDamage damages the second block, and reports whether it counts as interrupted.
func (x *cataloged) explainsDamage() bool {
	x.patch(x.name(), dataOff(catalogedSize)+block, []byte("rot"))
	x.d.CheckInterrupted(x.key)
	got, err := x.d.Inspect(x.key, block, block)
	must(x.t, err)
	return got.List[0].Is(wire.BlockInterrupted)
}

// I-7, I-15
func TestARepairUndoesOnlyTheLastWriteAndDoesNotMakeItExplainDamage(t *testing.T) {
	t.Parallel()
	x := newCataloged(t)
	older, first := x.begin(1, x.want[:block])
	newer, second := x.begin(2, x.want[:block])
	x.d.inflight.Applied(first)
	x.d.inflight.Applied(second)
	x.d.inflight.Undo(x.key, Region{0, block})
	if a, b := x.d.inflight.IsApplied(1, older), x.d.inflight.IsApplied(1, newer); !a || b {
		t.Errorf("the older write is applied: %v; the newer one: %v", a, b)
	}
	if x.explainsDamage() {
		t.Error("the undone write explains a bad sector")
	}
}

// I-8
func TestAnInterruptedWriteStillExplainsItsBlocksAfterItsStartWasRewritten(t *testing.T) {
	t.Parallel()
	x, written := newCataloged(t), bytes.Repeat([]byte{9}, block)
	x.begin(1, written)
	x.patch(x.name(), dataOff(catalogedSize), written)
	x.d.CheckInterrupted(x.key)
	x.patch(x.name(), dataOff(catalogedSize), x.want[:block])
	if !x.explainsDamage() {
		t.Error("the second block does not count as interrupted")
	}
}

// I-8
func TestAFailedSyncOfALostRecordFailsTheDisk(t *testing.T) {
	t.Parallel()
	x := newCataloged(t)
	f, err := errfs.Wrap(x.fs, func(op errfs.Op) error {
		if op.Kind == errfs.Sync {
			return syscall.EIO
		}
		return nil
	}).Open(x.name())
	must(t, err)
	defer f.Close()
	if err := (&chunk{key: x.key, f: replaceable(f)}).loseRecord(x.d, 40); err == nil || x.d.Failed() == nil {
		t.Errorf("it returns %v, and the disk has the failure %v", err, x.d.Failed())
	}
}
