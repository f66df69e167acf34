package chunkserver

import (
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/repair"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file restores what the primary lacks from other replicas. The absence of a file or a
// record on the primary is never a reason to remove data elsewhere (I-11).

// handleChunkKeys lists the chunks of a member or a replaced replica.
func (s *Server) handleChunkKeys(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ChunkKeys)
	return s.asSource(&wire.ReadBlocks{Disk: m.Disk, Group: m.Group, Epoch: m.Epoch}, func(store *chunkstore.Disk) (wire.Message, error) {
		keys, err := store.Keys(m.Group, m.From, wire.ChunkListMax)
		return &wire.ChunkKeysReply{Chunks: keys}, err
	})
}

// rescue finds the chunks that only the returning member has, before the resync would delete them. It does
// so only while the primary's catalog is a mere list of the files that it found, which proves no deletion.
// A member that counts as new may have such chunks too, for example from before it was replaced (I-16).
func (c *resync) rescue(need *needs) error {
	if !c.t.d.store.InventoryRebuilt(c.t.group) {
		return nil
	}
	return rescueChunks(c.ctx, c.t, c.repairer(), c.member, func(k chunkstore.Key) (bool, error) {
		_, cut := need.cut[k.Layer]
		return cut, nil
	})
}

// rescueChunks repairs the chunks that only a member has, unless it has missed their removal.
func rescueChunks(ctx context.Context, t *replica, r *repair.Repairer, member ashlar.DiskID, truncated func(chunkstore.Key) (bool, error)) error {
	keys, err := t.peer(member, r.Epoch).extraChunks()
	if err != nil {
		return err
	}
	return rescueListed(ctx, t, r, member, keys, truncated)
}

// rescueListed is rescueChunks for a list of such chunks. The member may have been replaced.
func rescueListed(ctx context.Context, t *replica, r *repair.Repairer, member ashlar.DiskID, keys []wire.ChunkKey, truncated func(chunkstore.Key) (bool, error)) error {
	keys, err := withoutDeletedLayers(ctx, t, r.Cluster, keys)
	if err != nil || len(keys) == 0 {
		return err
	}
	if err := t.announce(ctx, r.Epoch); err != nil {
		return err
	}
	for _, name := range keys {
		k := t.key(name)
		err := t.withChunk(ctx, k, r.Epoch, func() error {
			if gone, err := truncated(k); err != nil || gone || t.layers.checkNotDeleted(k.Layer) != nil || t.d.store.Has(k) {
				return err
			}
			return r.Rescue(ctx, k, member, t.d.store.WasUpToDate(t.group, member))
		})
		if unlessDamage(err) != nil {
			return err
		}
	}
	return nil
}

// withoutDeletedLayers leaves out the chunks of layers whose deletion the masters have recorded, unless a
// layer still lies over them here.
func withoutDeletedLayers(ctx context.Context, t *replica, cluster repair.Cluster, keys []wire.ChunkKey) ([]wire.ChunkKey, error) {
	deleted, err := findDeletedLayers(ctx, t, cluster, keys)
	return slices.DeleteFunc(keys, func(k wire.ChunkKey) bool { return deleted[k.Layer] }), err
}

func findDeletedLayers(ctx context.Context, t *replica, cluster repair.Cluster, keys []wire.ChunkKey) (map[ashlar.LayerID]bool, error) {
	var layers []ashlar.LayerID
	for _, k := range keys {
		layers = append(layers, k.Layer)
	}
	deleted := map[ashlar.LayerID]bool{}
	for batch := range slices.Chunk(slices.Compact(layers), wire.DeletedLayersMax) {
		var reply wire.DeletedLayers
		if err := cluster.AskLeader(ctx, &wire.FindDeletedLayers{Layers: batch}, &reply); err != nil && !errors.Is(err, ashlar.Unsupported) {
			return nil, err
		}
		for _, l := range reply.Layers {
			deleted[l] = !t.d.store.HasOver(t.group, l)
		}
	}
	return deleted, nil
}
