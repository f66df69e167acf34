package chunkserver

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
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
func (t *seat) onlyOn(m ashlar.DiskID, e ashlar.Epoch) (out []wire.ChunkKey, err error) {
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

// rescue copies to the primary the chunks that only the returning member has, before the catch-up
// would delete them. It does so only while the primary's inventory is a mere list of the files
// that it found, which proves no deletion. A chunk whose layer was deleted meanwhile is kept too.
func (c *catchup) rescue(need *needs) error {
	t := c.t
	if need.since == 0 || !t.d.store.InventoryRebuilt(t.group) {
		return nil
	}
	keys, err := t.onlyOn(c.member, c.epoch)
	if err != nil {
		return err
	}
	for _, k := range keys {
		// A higher generation proves a truncation. A write in flight was never acknowledged.
		if _, cut := need.cut[k.Layer]; cut || need.inFlight[k] {
			continue
		}
		if err := c.rescueChunk(t.key(k)); err != nil {
			return err
		}
	}
	return nil
}

func (c *catchup) rescueChunk(k chunkstore.Key) error {
	t := c.t
	s := span(k.Layer, k.Index, 0, ashlar.ChunkSizeMax, false)
	if err := t.lock(c.ctx, c.epoch, s); err != nil {
		return err
	}
	defer t.unlock(s)
	t.mu.Lock()
	deleted := t.isDeleted(k.Layer)
	t.mu.Unlock()
	if deleted || t.d.store.Has(k) {
		return nil
	}
	if err := t.announce(c.ctx, c.epoch); err != nil {
		return err
	}
	all := []chunkstore.Region{{Len: ashlar.ChunkSizeMax}}
	return t.guarded(c.epoch, func() error {
		r := c.repairer()
		if err := r.FillHoles(c.ctx, k, c.member, all); err != nil {
			return err
		}
		return unlessDamage(r.AllReplicas(c.ctx, k))
	})
}
