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

// chunkRescue restores the chunks that the primary lacks from one other replica. The absence of a file or a
// record on the primary is never a reason to remove data elsewhere (I-11).
type chunkRescue struct {
	t        *replica
	repairer *repair.Repairer
	source   ashlar.DiskID // a member or a replaced replica
	// skip reports whether to leave a chunk out, for example because the source has missed its truncation.
	skip func(chunkstore.Key) (bool, error)
	// postpone, if set, receives the chunks whose data does not fit. Reads treat them as damaged.
	postpone func(wire.ChunkKey)
	// quick leaves the chunks that were recreated before the last rebuild to the source's resynchronization.
	// Only their headers show that, and clients must not wait until all headers are read.
	quick bool
	// incomplete is set when a chunk has met damage or a full disk, or was left to the resynchronization.
	incomplete bool
}

// run restores all chunks that only the source has, and the blocks that recreated chunks lack. The source must be a member.
// lastInSync is the source's last in-sync epoch, or 0 if that is unknown.
//
// A complete rescue is recorded and not repeated. Any data that only the source has afterwards is from an unsynced
// or unacknowledged write, and must not count as lost (I-7, I-8).
func (c *chunkRescue) run(ctx context.Context, lastInSync ashlar.Epoch) (left []wire.ChunkKey, err error) {
	store := c.t.d.store
	absent := chunkstore.RebuiltWithout(store, c.t.group, lastInSync)
	rebuiltIn, rescued := chunkstore.LastRebuild(store, c.t.group), chunkstore.WasRescued(store, c.t.group, c.source)
	since := lastInSync
	if c.quick {
		since = rebuiltIn
	}
	keys, err := c.t.peer(c.source, c.repairer.Epoch).chunksExcept(func(k chunkstore.Key) bool {
		if has := store.Has(k); !has || !absent {
			return has || rescued
		}
		recreated := chunkstore.RecreatedAfter(store, k, since)
		return recreated == 0 || rescued && recreated == rebuiltIn
	})
	if err != nil {
		return keys, err
	}
	if left, err = c.restore(ctx, keys); err != nil || c.incomplete || !c.repairer.ReportsTorn(c.source) {
		return left, err
	}
	e := c.repairer.Epoch
	return nil, c.t.guarded(e, func() error { return chunkstore.SetRescued(store, c.t.group, c.source, rebuiltIn, e) })
}

// restore restores the listed chunks, unless their layers are obsolete. It returns the chunks that an error
// has left. A full disk still lists all chunks, so that none of them reads as zeros (I-15).
func (c *chunkRescue) restore(ctx context.Context, keys []wire.ChunkKey) (left []wire.ChunkKey, err error) {
	t, r := c.t, c.repairer
	obsolete, err := findObsoleteLayers(ctx, t, r.Cluster, keys)
	keys = slices.DeleteFunc(keys, func(k wire.ChunkKey) bool { return obsolete[k.Layer] })
	if err != nil || len(keys) == 0 {
		return keys, err
	}
	if err := t.announce(ctx, r.Epoch); err != nil {
		return keys, err
	}
	var full error
	for i, name := range keys {
		k := t.key(name)
		err := t.withChunk(ctx, k, r.Epoch, func() error {
			if skip, err := c.skip(k); err != nil || skip || t.layers.checkNotDeleted(k.Layer) != nil {
				c.incomplete = c.incomplete || skip && c.quick
				return err
			}
			upToDate := t.d.store.WasUpToDate(t.group, c.source)
			if t.d.store.Has(k) {
				return r.RescueHoles(ctx, k, c.source, upToDate)
			}
			return r.Rescue(ctx, k, c.source, upToDate)
		})
		c.incomplete = c.incomplete || err != nil
		switch {
		case unlessDamage(err) == nil:
		case !errors.Is(err, ashlar.NoSpace) || !t.d.store.Has(k):
			return keys[i:], err
		case c.postpone != nil:
			c.postpone(name)
		default:
			full = err
		}
	}
	return nil, full
}

// findDeletedLayers returns the layers of keys whose deletion the masters have recorded, unless a layer
// still lies over them here.
func findDeletedLayers(ctx context.Context, t *replica, cluster repair.Cluster, keys []wire.ChunkKey) (map[ashlar.LayerID]bool, error) {
	return findLayers(t, keys, func(q *wire.FindDeletedLayers, reply *wire.DeletedLayers) error {
		return cluster.AskLeader(ctx, q, reply)
	})
}

// findObsoleteLayers also returns the layers that the masters are still removing. A merge that waits for another
// group can outlast its tombstone in this one.
func findObsoleteLayers(ctx context.Context, t *replica, cluster repair.Cluster, keys []wire.ChunkKey) (map[ashlar.LayerID]bool, error) {
	return findLayers(t, keys, func(q *wire.FindDeletedLayers, reply *wire.DeletedLayers) error {
		err := cluster.AskLeader(ctx, &wire.FindObsoleteLayers{FindDeletedLayers: *q}, reply)
		if errors.Is(err, ashlar.Unsupported) { // a leader before 0.15.0
			return cluster.AskLeader(ctx, q, reply)
		}
		return err
	})
}

func findLayers(t *replica, keys []wire.ChunkKey, ask func(*wire.FindDeletedLayers, *wire.DeletedLayers) error) (map[ashlar.LayerID]bool, error) {
	var layers []ashlar.LayerID
	for _, k := range keys {
		layers = append(layers, k.Layer)
	}
	found := map[ashlar.LayerID]bool{}
	for batch := range slices.Chunk(slices.Compact(layers), wire.DeletedLayersMax) {
		var reply wire.DeletedLayers
		if err := ask(&wire.FindDeletedLayers{Layers: batch}, &reply); err != nil && !errors.Is(err, ashlar.Unsupported) {
			return nil, err
		}
		for _, l := range reply.Layers {
			found[l] = !t.d.store.HasOver(t.group, l)
		}
	}
	return found, nil
}

// handleChunkKeys lists the chunks of a member or a replaced replica.
func (s *Server) handleChunkKeys(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ChunkKeys)
	return s.asSource(&wire.ReadBlocks{Disk: m.Disk, Group: m.Group, Epoch: m.Epoch}, func(store *chunkstore.Disk) (wire.Message, error) {
		keys, err := store.Keys(m.Group, m.From, wire.ChunkListMax)
		return &wire.ChunkKeysReply{Chunks: keys}, err
	})
}
