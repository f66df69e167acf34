package tier

import (
	"context"
	"math/bits"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardset"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// EachChunkWithoutStripe visits the chunks of a replica that need a stripe for which the reachable disks list
// too few shards. It may also visit chunks that were encoded meanwhile. It needs 8 bytes for each stripe of the group.
func EachChunkWithoutStripe(ctx context.Context, shards Shards, store *chunkstore.Disk, g *ashlar.Group, visit func(wire.ChunkKey) error) error {
	var readable []uint64
	_, err := shards.List(ctx, g.Pool, g.ID, func(s shardset.Listed) error {
		if bits.OnesCount16(s.Live|s.Retired) >= int(s.ID.Code.Data) {
			readable = append(readable, s.ID.Nonce)
		}
		return nil
	})
	if err != nil {
		return err
	}
	slices.Sort(readable)
	for u, err := range chunksFrom(store, g.ID, wire.ChunkKey{}) {
		if err != nil {
			return err
		}
		if _, found := slices.BinarySearch(readable, u.Stripe.Nonce); found || u.ColdBlocks == 0 {
			continue
		}
		if err := visit(u.Chunk); err != nil {
			return err
		}
	}
	return nil
}
