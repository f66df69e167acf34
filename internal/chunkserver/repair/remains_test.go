package repair

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// emptyBlocks is a replica whose blocks 0 and 2 are unresolved and empty. It also answers for the other
// replicas. Disk 2 has remains, and disk 3 has read errors.
type emptyBlocks struct {
	*testReplica
	remains []byte
	waiting bool // the result of AwaitsRead
}

func newEmptyBlocks(t *testing.T, flags wire.BlockFlags) *emptyBlocks {
	r := &emptyBlocks{testReplica: newTestReplica(t, vfs.NewMem()), remains: bytes.Repeat([]byte{7}, block)}
	lost := wire.Block{State: chunkstore.Lost, Flags: flags, Since: 1, Data: zeros[:]}
	r.check(r.store.Store(truncatedChunk, &wire.Blocks{ChunkSize: 4 << 20, List: []wire.Block{lost, {}, lost}}, false, 1))
	return r
}

func (r *emptyBlocks) AwaitsRead(_ chunkstore.Key, _ uint32, failing bool) bool {
	return failing && r.waiting
}

func (r *emptyBlocks) Ask(_ context.Context, p Peer, _, reply wire.Message) error {
	b := wire.Block{State: chunkstore.Lost, Flags: wire.BlockRecorded, Data: r.remains}
	if p.Disk == 3 {
		b.Flags, b.Data = wire.BlockReadError, nil
	}
	if out, ok := reply.(*wire.Blocks); ok {
		*out = wire.Blocks{ChunkSize: 4 << 20, List: []wire.Block{b, {}, b}}
	}
	return nil
}

func (r *emptyBlocks) collect() error {
	peers := []Peer{{Member: ashlar.Member{Disk: 2, State: ashlar.InSync}}, {Member: ashlar.Member{Disk: 3, State: ashlar.Syncing}}}
	repairer := Repairer{Store: r.store, Cluster: r, Epoch: 2, Primary: true, Peers: peers}
	return repairer.CollectRemains(r.t.Context(), truncatedChunk, chunkstore.Region{Len: 3 * block})
}

func (r *emptyBlocks) inspect() *wire.Blocks {
	own, err := r.store.Inspect(truncatedChunk, 0, 3*block)
	r.check(err)
	return own
}

// I-16
func TestAnEmptyBlockGetsRemainsWhateverItsFlags(t *testing.T) {
	for _, flags := range []wire.BlockFlags{0, wire.BlockTorn, wire.BlockBadRecord, wire.BlockTorn | wire.BlockBadRecord} {
		r := newEmptyBlocks(t, flags)
		r.check(r.collect())
		if b := r.inspect().List[0]; !chunkstore.Unidentified(b) || !bytes.Equal(b.Data, r.remains) {
			t.Errorf("a block with the flags %#x has no remains, or has kept flags: %#x", flags, b.Flags)
		}
	}
}

// I-16
func TestAMergeLeavesATornBlockAloneWhileAReadErrorMayPass(t *testing.T) {
	r := newEmptyBlocks(t, wire.BlockTorn)
	r.waiting = true
	if err := r.collect(); !errors.As(err, new(*chunkstore.MoveDelayed)) || !r.inspect().List[0].Is(wire.BlockTorn) {
		t.Errorf("the merge returned %v, and left the flags %#x", err, r.inspect().List[0].Flags)
	}
	r.waiting = false
	r.check(r.collect())
}

// I-16
func TestRemainsDoNotUndoAConcurrentRepair(t *testing.T) {
	r := newEmptyBlocks(t, wire.BlockTorn)
	stale, theirs, want := r.inspect(), new(wire.Blocks), r.want[:block]
	repaired := wire.Block{State: chunkstore.Data, Data: want, Fingerprint: chunkstore.FingerprintOf(want)}
	r.check(r.store.Repair(truncatedChunk, stale.List[:1], &wire.Blocks{ChunkSize: 4 << 20, List: []wire.Block{repaired}}, 2))
	r.check(r.Ask(t.Context(), Peer{}, nil, theirs))
	err := (&Repairer{Store: r.store, Epoch: 2}).storeRemainsIn(truncatedChunk, stale, theirs.List)
	if b := r.inspect().List[0]; !errors.Is(err, chunkstore.ErrChanged) || b.State != chunkstore.Data || !bytes.Equal(b.Data, want) {
		t.Errorf("the repaired block has state %d: %v", b.State, err)
	}
}

func TestACancelledMergeMakesNoAttemptToStoreRemains(t *testing.T) {
	r := newEmptyBlocks(t, wire.BlockTorn)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	repairer := Repairer{Store: r.store, Cluster: r, Epoch: 2, Peers: []Peer{{Member: ashlar.Member{Disk: 2, State: ashlar.InSync}}}}
	err := repairer.CollectRemains(ctx, truncatedChunk, chunkstore.Region{Len: 3 * block})
	if b := r.inspect().List[0]; !errors.Is(err, context.Canceled) || !b.Is(wire.BlockTorn) {
		t.Errorf("the merge returned %v, and left the flags %#x", err, b.Flags)
	}
}
