package chunkserver

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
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

// fillHoles copies the data that a member has in holes of the primary's chunk. It is for losses
// that the inventory cannot show: those from before the disk had one, and those just before a
// power loss. The caller keeps writes out.
func (t *seat) fillHoles(ctx context.Context, k chunkstore.Key, m ashlar.DiskID, e ashlar.Epoch, holes []chunkstore.Region, b *tally) error {
	differs, _, _, err := t.differences(ctx, k, m, e)
	if err != nil {
		return err
	}
	for _, d := range differs {
		if d.lost {
			continue
		}
		ranges := clip(holes, d.Off, d.Off+d.Len)
		n := size(ranges) / ashlar.BlockSize
		b.damaged.Add(n)
		if err := t.mendFrom(ctx, &source{members: []ashlar.DiskID{m}, strict: true}, k, ranges, e); err != nil {
			return err
		}
		b.repaired.Add(n)
	}
	return nil
}

// recoverHoles runs after a power loss, before the group is served. The inventory may lack the
// last second, so a hole in a suspect chunk, or a missing chunk, may be a loss of synced data.
// The members that were in sync until then are asked. Their data was synced, or was written
// and may survive. If patient is set, it fails while such a member cannot be asked.
func (t *seat) recoverHoles(ctx context.Context, e ashlar.Epoch, patient bool) error {
	if !t.d.store.Unverified(t.group) || t.before == 0 {
		return nil
	}
	for _, m := range t.lastPeers {
		err := t.recoverHolesFrom(ctx, m, e)
		if err != nil && (patient || t.d.failed() != nil || ctx.Err() != nil) {
			return err
		}
	}
	return nil
}

func (t *seat) recoverHolesFrom(ctx context.Context, m ashlar.DiskID, e ashlar.Epoch) error {
	switch member := t.memberOn(m); {
	case member.Disk == 0: // it was removed
		return nil
	case member.State == ashlar.Offline:
		return ashlar.E("compare chunks", ashlar.NotReady, t.subject(), fmt.Errorf("disk %d, which stores a replica of the placement group, is still offline", m))
	}
	// This asks only whether the member is as current as this one: layer 0 has no chunks.
	probe := chunkstore.Key{Group: t.group}
	err := t.fetch(ctx, &source{members: []ashlar.DiskID{m}, since: t.before}, probe, 0, ashlar.BlockSize, e, func(*wire.FetchReply) error { return nil })
	if errors.Is(err, ashlar.Corrupt) {
		return nil
	} else if err != nil {
		return err
	}
	keys, err := t.onlyOn(m, e)
	if err != nil {
		return err
	}
	for _, ck := range append(keys, t.d.store.Suspect(t.group)...) {
		k := t.key(ck)
		holes, err := t.d.store.Holes(k)
		if err == nil {
			err = t.guarded(e, func() error { return t.fillHoles(ctx, k, m, e, holes, &tally{}) })
		}
		if err != nil && !errors.Is(err, ashlar.Corrupt) { // damage is repaired when the chunk is verified
			return err
		}
	}
	return nil
}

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
		if _, cut := need.cut[k.Layer]; cut || need.ranges[k] != nil {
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
	return t.guarded(c.epoch, func() error { return t.fillHoles(c.ctx, k, c.member, c.epoch, all, &tally{}) })
}
