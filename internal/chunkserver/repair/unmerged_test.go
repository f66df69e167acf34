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

// I-16
func TestDamageIsCopiedWithoutItsDigestsOnlyFromAnOlderRelease(t *testing.T) {
	r := newTestReplica(t, vfs.NewMem())
	upper := inLayer(truncatedChunk, 6)
	r.check(r.store.SetStacks(1, []wire.Stacked{{Layer: upper.Layer, Parent: truncatedChunk.Layer, Hidden: 1}}))
	peer := Peer{Member: ashlar.Member{Disk: 2, State: ashlar.Syncing}}
	for answer, want := range map[error]error{ashlar.Timeout: ashlar.NotReady, ashlar.Unsupported: nil} {
		repairer := Repairer{Store: r.store, Cluster: failingReplica{r, answer}, Epoch: 2, Peers: []Peer{peer}}
		theirs := &wire.Blocks{Off: writtenAt, List: []wire.Block{{State: chunkstore.Lost, Flags: wire.BlockRecorded}}}
		if err := repairer.useLowerBlocks(t.Context(), peer, upper, theirs); !errors.Is(err, want) {
			t.Errorf("after the answer %q: got %v, want %v", answer, err, want)
		}
	}
}
