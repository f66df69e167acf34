package chunkserver

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/repair"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file restores what the primary lacks from other replicas. The absence of a file or a
// record on the primary is never a reason to remove data elsewhere (I-11).

// handleChunkKeys lists the chunks of a member.
func (s *Server) handleChunkKeys(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ChunkKeys)
	l, t, err := s.asMemberIn(m.Disk, m.Group, m.Epoch)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	keys, err := t.d.store.Keys(m.Group, m.From, wire.ChunkListMax)
	if err != nil {
		return nil, err
	}
	return &wire.ChunkKeysReply{Chunks: keys}, nil
}

// onlyOn returns the chunks that a member has and the primary does not.
func (t *replica) onlyOn(m ashlar.DiskID, e ashlar.Epoch) (out []wire.ChunkKey, err error) {
	for from := (wire.ChunkKey{}); ; from.Index++ {
		keys, err := t.keysOn(m, e, from)
		if err != nil {
			return nil, err
		}
		if len(keys) == 0 {
			return out, nil
		}
		for _, k := range keys {
			if from = k; !t.d.store.Has(t.key(k)) {
				out = append(out, k)
			}
		}
	}
}

// rescue copies to the primary the chunks that only the returning member has, before the resync
// would delete them. It does so only while the primary's inventory is a mere list of the files
// that it found, which proves no deletion. A chunk whose layer was deleted meanwhile is kept too.
func (c *resync) rescue(need *needs) error {
	t := c.t
	if need.since == 0 || !t.d.store.InventoryRebuilt(t.group) {
		return nil
	}
	keys, err := t.onlyOn(c.member, c.epoch)
	if err != nil {
		return err
	}
	for _, k := range keys {
		// A higher generation proves a truncation.
		if _, cut := need.cut[k.Layer]; cut {
			continue
		}
		if err := rescueChunk(c.ctx, c.t, c.repairer(), c.member, t.key(k)); err != nil {
			return err
		}
	}
	return nil
}

// rescueChunk copies a member's chunk to all in-sync replicas.
func rescueChunk(ctx context.Context, t *replica, r *repair.Repairer, member ashlar.DiskID, k chunkstore.Key) error {
	if err := t.announce(ctx, r.Epoch); err != nil {
		return err
	}
	return t.withChunk(ctx, k, r.Epoch, func() error {
		if t.gateHole(k.Layer) != nil || t.d.store.Has(k) {
			return nil
		}
		if err := r.FillHoles(ctx, k, member, []chunkstore.Region{{Len: ashlar.ChunkSizeMax}}); err != nil {
			return err
		}
		return unlessDamage(r.AllReplicas(ctx, k))
	})
}
