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

// mergedReplica reports the digests of the lower chunk for the upper one, as after an upward merge.
type mergedReplica struct{ *testReplica }

func (r mergedReplica) Ask(ctx context.Context, p Peer, req, reply wire.Message) error {
	if digests, ok := reply.(*wire.ContentDigests); ok {
		digests.Pages = chunkstore.StoredDigests(r.store, truncatedChunk)
		return nil
	}
	return r.testReplica.Ask(ctx, p, req, reply)
}

// I-15
func TestTheLowerChunkDoesNotUndoTheTruncationOfADamagedBlock(t *testing.T) {
	r := newTestReplica(t, vfs.NewMem())
	upper := inLayer(truncatedChunk, 6)
	r.check(r.store.SetStacks(1, []wire.Stacked{{Layer: upper.Layer, Parent: truncatedChunk.Layer, Hidden: 1}}))
	peer := Peer{Member: ashlar.Member{Disk: 2, State: ashlar.Syncing}}
	repairer := Repairer{Store: r.store, Cluster: mergedReplica{r}, Epoch: 2, Peers: []Peer{peer}}
	theirs := &wire.Blocks{Off: writtenAt, List: []wire.Block{
		{State: chunkstore.Lost, Flags: wire.BlockRecorded},
		{State: chunkstore.Lost, Flags: wire.BlockRecorded, Keep: truncatedTo % block},
	}}
	r.check(repairer.useLowerBlocks(t.Context(), peer, upper, theirs))
	clear(r.want[truncatedTo:])
	for i, b := range theirs.List {
		want := r.want[i*block:][:block]
		if b.State != chunkstore.Data || !bytes.Equal(b.Data, want) || b.Fingerprint != chunkstore.FingerprintOf(want) {
			t.Errorf("block %d has the wrong content, in state %d", i, b.State)
		}
	}
	if theirs.End != writtenAt+truncatedTo {
		t.Errorf("the chunk ends at %d, want %d", theirs.End, writtenAt+truncatedTo)
	}
}

// failingReplica fails every request.
type failingReplica struct {
	*testReplica
	err error
}

func (r failingReplica) Ask(context.Context, Peer, wire.Message, wire.Message) error { return r.err }

// I-15, I-16
func TestDamageIsCopiedWithoutItsDigestsOnlyIfNoRetryCanGetThem(t *testing.T) {
	r := newTestReplica(t, vfs.NewMem())
	upper := inLayer(truncatedChunk, 6)
	r.check(r.store.SetStacks(1, []wire.Stacked{{Layer: upper.Layer, Parent: truncatedChunk.Layer, Hidden: 1}}))
	peer := Peer{Member: ashlar.Member{Disk: 2, State: ashlar.Syncing}}
	for _, c := range []struct {
		answer, want error
		patient      bool
	}{{ashlar.Timeout, ashlar.NotReady, true}, {ashlar.Timeout, nil, false}, {ashlar.Unsupported, nil, true}} {
		repairer := Repairer{Store: r.store, Cluster: failingReplica{r, c.answer}, Patient: c.patient, Epoch: 2, Peers: []Peer{peer}}
		theirs := &wire.Blocks{Off: writtenAt, List: []wire.Block{{State: chunkstore.Lost, Flags: wire.BlockRecorded}}}
		if err := repairer.useLowerBlocks(t.Context(), peer, upper, theirs); !errors.Is(err, c.want) {
			t.Errorf("answer %q, patient %v: got %v, want %v", c.answer, c.patient, err, c.want)
		}
	}
}

func TestAReplicasHolesDoNotCountAsDamageHere(t *testing.T) {
	r := newTestReplica(t, vfs.NewMem())
	repairer := Repairer{Store: r.store, Cluster: r, Epoch: 2, Peers: []Peer{{Member: ashlar.Member{Disk: 2, State: ashlar.InSync}}}}
	r.check(repairer.copyMissing(t.Context(), truncatedChunk, 2, []chunkstore.Region{{Off: writtenAt + 3*block, Len: block}}))
	if repairer.Damaged > 0 {
		t.Errorf("%d blocks count as damaged", repairer.Damaged)
	}
}
