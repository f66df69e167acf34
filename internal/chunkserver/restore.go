package chunkserver

import (
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkstore"
	"github.com/ashlarfs/ashlar/internal/replication"
	"github.com/ashlarfs/ashlar/internal/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file restores what the primary lacks from other replicas. The absence of a file or a
// record on the primary is never a reason to remove data elsewhere (I-11).

// restoreIncomplete repairs, in the background, the chunks that are known to have lost their file
// or records. Otherwise they would lack a replica until the next scrub.
func (t *seat) restoreIncomplete(e ashlar.Epoch) {
	t.mu.Lock()
	cfg := t.sm.Config()
	complete := cfg.Count(ashlar.InSync) == len(cfg.Members)
	t.mu.Unlock()
	if complete { // no member is left that could return with more
		t.d.store.ConfirmInventory(t.group)
	}
	t.l.spawn(func() {
		ctx := t.job(t.d.number(), e)
		keys := t.d.store.Incomplete(t.group)
		if len(keys) == 0 || t.until(ctx, func(*replication.Group) (bool, error) { return t.vetted, nil }) != nil {
			return
		}
		for _, k := range keys {
			if ctx.Err() == nil {
				t.repairLocked(t.key(k), e)
			}
		}
	})
}

// verifyIncomplete looks at such chunks after a catch-up has replaced them, so that they count
// as repaired.
func (t *seat) verifyIncomplete() {
	t.l.spawn(func() {
		for _, k := range t.d.store.Incomplete(t.group) {
			if t.l.ctx.Err() == nil {
				_, _, _ = t.d.store.Verify(t.key(k)) // the disk counts the outcome
			}
		}
	})
}

// restoreUnrecorded copies from a member the blocks for which the primary has no record at all.
// The inventory finds nearly all lost records. This is for those that were lost before the disk
// had an inventory, or together with it. The caller keeps writes out.
func (t *seat) restoreUnrecorded(ctx context.Context, k chunkstore.Key, m ashlar.DiskID, e ashlar.Epoch, blank []chunkstore.Region, b *tally) error {
	differs, _, _, err := t.differences(ctx, k, m, e)
	if err != nil {
		return err
	}
	for _, d := range differs {
		if d.lost {
			continue
		}
		ranges := clip(blank, d.Off, d.Off+d.Len)
		n := size(ranges) / ashlar.BlockSize
		b.damaged.Add(n)
		if err := t.mendFrom(ctx, &source{members: []ashlar.DiskID{m}, strict: true}, k, ranges, e); err != nil {
			return err
		}
		b.repaired.Add(n)
		t.d.differed.Add(n)
	}
	return nil
}

// handleChunkKeys lists the chunks of a member.
func (s *Server) handleChunkKeys(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ChunkKeys)
	l, t, err := s.asMember(m.Disk, m.Group)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	if err := t.of(m.Epoch); err != nil {
		return nil, err
	}
	keys, err := t.d.store.Keys(m.Group, m.From, wire.ChunkListMax)
	if err != nil {
		return nil, err
	}
	return &wire.ChunkKeysReply{Chunks: keys}, nil
}

// onlyElsewhere returns the chunks that an in-sync member has and the primary does not.
func (t *seat) onlyElsewhere() (out []wire.ChunkKey, err error) {
	e := t.epoch()
	for _, m := range t.peers(e) {
		keys, err := t.onlyOn(m, e)
		if err != nil {
			return nil, err
		}
		out = append(out, keys...)
	}
	sortKeys(out)
	return slices.Compact(out), nil
}

// onlyOn returns the chunks that a member has and the primary does not.
func (t *seat) onlyOn(m ashlar.DiskID, e ashlar.Epoch) (out []wire.ChunkKey, err error) {
	for req := (wire.ChunkKeys{Disk: m, Group: t.group, Epoch: e}); ; req.From.Index++ {
		var rep wire.ChunkKeysReply
		err := t.call(t.job(m, e), m, e, &req, &rep)
		if err != nil && !errors.Is(err, ashlar.Unsupported) { // an older release cannot list them
			return nil, err
		}
		if len(rep.Chunks) == 0 {
			return out, nil
		}
		for _, k := range rep.Chunks {
			if req.From = k; !t.d.store.Has(t.key(k)) {
				out = append(out, k)
			}
		}
	}
}

// rescue copies to the primary the chunks that only the returning member has, before the catch-up
// would delete them. It does so only while the primary's inventory is a mere list of the files
// that it found, which proves no deletion. A chunk whose layer was deleted meanwhile is kept too.
func (c *catchup) rescue(need *needs, inFlight map[wire.ChunkKey][]chunkstore.Region) error {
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
		if _, cut := need.cut[k.Layer]; cut || inFlight[k] != nil {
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
	return t.guarded(c.epoch, func() error { return t.restoreUnrecorded(c.ctx, k, c.member, c.epoch, all, &tally{}) })
}
