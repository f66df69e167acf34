package chunkserver

import (
	"slices"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file decides which chunks a resync copies and removes. It has the full comparison, and the
// steps that this shares with the incremental resync (resync_changes.go).

// updateChunks brings the member's chunks up to date.
func (c *resync) updateChunks(rep *wire.CatchupReply) (err error) {
	t, need := c.t, newNeeds(rep)
	need.ranges = c.unsettled(rep.Ranges)
	if err := c.rescue(need); err != nil {
		return err
	}
	if need.unverified, err = c.mustCompare(need); err != nil {
		return err
	}
	if need.unverified {
		if need.rebuilt, err = c.repairer().HasRebuiltCatalog(c.ctx, t.group, c.member); err != nil {
			return err
		}
	}
	if c.memberFull && !c.older {
		if err := c.remover.makeSpace(need); err != nil {
			return err
		}
	}
	if need.since > 0 && !c.full {
		reason, err := c.sendChanges(need)
		if err != nil || reason == "" {
			return err
		}
		t.l.s.log.Info("comparing all chunks of a placement group with a returning replica", "group", t.group, "disk", c.member, "reason", reason)
	}
	if !c.full { // the position of an incremental attempt skips chunks
		c.full, c.copier.from, c.copier.copied = true, wire.ChunkKey{}, 0
	}
	if err := c.estimateAll(need); err != nil {
		return err
	}
	if c.older {
		return c.compareByLists(need)
	}
	if err := c.compareAll(need); err != nil {
		return err
	}
	return c.remover.finish()
}

// unsettled returns the ranges of those writes in flight that may differ between the replicas.
func (c *resync) unsettled(writes []wire.Inflight) map[wire.ChunkKey][]chunkstore.Region {
	ranges := map[wire.ChunkKey][]chunkstore.Region{}
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	for i := range writes {
		if f := &writes[i]; !c.t.sm.Settled(f) {
			k := wire.ChunkKey{Layer: f.Layer, Index: f.Chunk}
			ranges[k] = append(ranges[k], chunkstore.Region{Off: f.Off, Len: f.Len})
		}
	}
	return ranges
}

// estimateAll notes how much a full comparison will send.
func (c *resync) estimateAll(need *needs) error {
	t := c.t
	own, _ := t.d.store.Totals(t.group)
	if need.since > 0 {
		keys, err := t.d.store.Keys(t.group, c.copier.from, listPage)
		c.estimate(keys, own.Chunks, need)
		return err
	}
	var theirs wire.ChunkTotals
	if !c.older && need.resumePoint.Epoch != 0 { // it keeps what it has got so far
		if err := c.call(&wire.GetChunkTotals{Attempt: c.attempt()}, &theirs); err != nil {
			return err
		}
	}
	t.l.estimates.measured(replicaKey{c.member, t.group}, own.LocalBytes-min(theirs.Bytes, own.LocalBytes))
	return nil
}

// compareAll goes through the chunks that either replica has, a page at a time.
func (c *resync) compareAll(need *needs) error {
	t := c.t
	var theirs []wire.ChunkKey // the member's next chunks
	for from, listed := c.copier.from, false; ; {
		own, err := t.d.store.Keys(t.group, from, listPage)
		if err == nil && len(theirs) == 0 && !listed {
			theirs, err = c.peer().chunks(from)
			listed = len(theirs) == 0
		}
		if err != nil || len(own)+len(theirs) == 0 {
			return err
		}
		last := lastChunk // up to which both lists are complete
		if len(own) == listPage {
			last = own[listPage-1]
		}
		if n := min(len(theirs), listPage); n > 0 && keyLess(theirs[n-1], last) {
			last = theirs[n-1]
		}
		own, held := upTo(own, last), upTo(theirs, last)
		missing := setOf(own)
		for _, k := range held {
			delete(missing, k)
		}
		keys := slices.Concat(own, held)
		sortKeys(keys)
		if err := c.reconcile(slices.Compact(keys), missing, need); err != nil || last == lastChunk {
			return err
		}
		if from, theirs = keyAfter(last), theirs[len(held):]; need.rebuilt {
			t.compared.advance(c.target, from)
		}
	}
}

// reconcile sends some chunks, and notes those that the member is to remove.
// missing are the chunks that the member does not have.
func (c *resync) reconcile(keys []wire.ChunkKey, missing map[wire.ChunkKey]bool, need *needs) error {
	extra := slices.DeleteFunc(slices.Clone(keys), func(k wire.ChunkKey) bool { return missing[k] || c.has(k) })
	if err := c.remover.add(extra, need.latest()); err != nil {
		return err
	}
	return c.sendChunks(slices.DeleteFunc(slices.Clone(keys), func(k wire.ChunkKey) bool { return !c.has(k) }), missing, need)
}

// sendChunks sends, in order, what the member lacks of chunks that this replica has.
func (c *resync) sendChunks(keys []wire.ChunkKey, missing map[wire.ChunkKey]bool, need *needs) error {
	if need.unverified {
		if err := c.compareChunks(keys, missing, need); err != nil {
			return err
		}
	}
	b := batch{c: c}
	for _, k := range keys {
		n := need.of(k)
		n.missing = missing[k]
		skip := c.done[k] && !n.missing || len(need.ranges[k]) == 0 && c.unchanged(c.t.key(k), &n)
		if skip && len(b.chunks) > 0 {
			continue
		}
		if !skip {
			added, err := b.add(k, &n)
			if err == nil && (!added || b.full()) {
				err = b.send()
			}
			if err != nil {
				return err
			}
			if added {
				continue
			}
			if err := c.copier.copyChunk(k, &n, need.ranges[k]); err != nil {
				return err
			}
		}
		c.markDone(k)
	}
	if err := b.send(); err != nil || len(keys) == 0 {
		return err
	}
	c.markDone(keys[len(keys)-1])
	return nil
}

// unchanged reports whether the catalog shows that the member lacks nothing of a chunk.
func (c *resync) unchanged(k chunkstore.Key, need *lacks) bool {
	if !need.nothing(0) {
		return false
	}
	epoch, known := c.t.d.store.ChangedEpoch(k)
	return known && need.nothing(epoch) && !c.t.d.store.IsSuspect(k)
}

// markDone notes that the member needs nothing more of a chunk.
func (c *resync) markDone(k wire.ChunkKey) {
	if c.copier.from, c.copier.copied = keyAfter(k), 0; !c.full {
		c.done[k] = true
	}
}

// rescue finds the chunks and records that only the returning member has, before the resync would delete them. It does
// so only while the primary's catalog is a mere list of the files that it found, which proves no deletion.
// A member that counts as new may have such chunks too, for example from before it was replaced (I-16).
func (c *resync) rescue(need *needs) error {
	if store, g := c.t.d.store, c.t.group; !store.InventoryRebuilt(g) && !slices.Contains(chunkstore.Uncompared(store, g), c.member) {
		return nil
	}
	skip := func(k chunkstore.Key) (bool, error) {
		_, truncated := need.truncated[k.Layer]
		return truncated, nil
	}
	rescue := chunkRescue{t: c.t, repairer: c.repairer(), source: c.member, skip: skip}
	_, err := rescue.run(c.ctx, need.since)
	if err != nil || c.older || need.since == 0 || !chunkstore.RebuiltWithout(c.t.d.store, c.t.group, need.since) {
		return err
	}
	keys, err := c.differingUpperChunks()
	if err == nil {
		_, err = rescue.restore(c.ctx, keys)
	}
	return err
}
