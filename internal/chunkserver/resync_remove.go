package chunkserver

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// removeMax is the number of chunks that one RemoveChunks names.
const removeMax = 64

// chunkRemover removes the chunks that the primary does not have from the member.
//
// A chunk that only the member has may hold the last intact copy of a block that a merge has moved
// here. The member therefore removes chunks only after the data here was verified (I-16).
type chunkRemover struct {
	*resyncLink
	copier *chunkCopier
	// extra are the chunks that the member is to remove when all copying is done.
	extra []wire.ChunkKey
	// removedBelow are the chunks that it was asked to remove from a layer under another.
	removedBelow []wire.ChunkKey
}

// add schedules the removal of chunks. The member has no changes after the epoch since.
func (c *chunkRemover) add(keys []wire.ChunkKey, since ashlar.Epoch) error {
	if err := c.relabelOver(keys, since); err != nil {
		return err
	}
	c.extra = append(c.extra, keys...)
	return nil
}

// removeExtra removes the chunks in c.extra from the member. If a client has created one of them again, on
// the member over the old chunk, it is copied instead. All earlier chunks must have been copied.
func (c *chunkRemover) removeExtra() error {
	err := c.removeUnused()
	for err == nil && len(c.extra) > 0 {
		from := c.copier.from
		c.copier.copied = 0
		if err = c.copier.copyChunk(c.extra[0], &lacks{behind: lack{whole: true}}, nil); err == nil {
			c.extra = c.extra[1:]
		}
		c.copier.from, c.copier.copied = from, 0
	}
	return err
}

// removeUnused removes the chunks in c.extra from the member, and leaves those in the list that exist here.
func (c *chunkRemover) removeUnused() error {
	if len(c.extra) == 0 {
		return nil
	}
	if err := c.syncCopies(); err != nil { // leaves little for the sync during which clients wait
		return err
	}
	sortKeys(c.extra)
	var recreated []wire.ChunkKey
	defer func() { c.extra = append(recreated, c.extra...) }()
	for c.extra = slices.Compact(c.extra); len(c.extra) > 0; {
		n, err := c.remove(c.extra[:min(len(c.extra), removeMax)])
		if err != nil {
			return err
		}
		if n == 0 {
			n, recreated = 1, append(recreated, c.extra[0])
		}
		c.extra = c.extra[n:]
	}
	return nil
}

// finish is removeExtra at the end of a comparison. A truncation on the member may have built a chunk
// from one that was not removed yet. So the chunks above are removed too, or copied if they have changed here.
func (c *chunkRemover) finish() error {
	if err := c.removeExtra(); err != nil || len(c.removedBelow) == 0 {
		return err
	}
	if err := c.awaitChanges(); err != nil {
		return err
	}
	store := c.t.d.store
	for _, k := range c.removedBelow {
		for _, l := range store.Over(c.t.group, k.Layer)[1:] {
			upper := wire.ChunkKey{Layer: l, Index: k.Index}
			if epoch, known := store.ChangedEpoch(c.t.key(upper)); !c.has(upper) || !known || epoch >= c.epoch {
				c.extra = append(c.extra, upper)
			}
		}
	}
	c.removedBelow = nil
	return c.removeExtra()
}

// remove has the member remove some of the first chunks, and returns how many. It stops at a
// chunk that a client has created again meanwhile.
func (c *chunkRemover) remove(keys []wire.ChunkKey) (n int, err error) {
	err = c.withChunks(keys, false, func() error {
		if n = slices.IndexFunc(keys, c.has); n == 0 {
			return nil
		} else if n > 0 {
			keys = keys[:n]
		}
		for _, k := range keys {
			if c.t.d.store.HasOver(c.t.group, k.Layer) {
				c.removedBelow = append(c.removedBelow, k)
			}
		}
		var rep wire.StepReply
		if err := c.call(&wire.RemoveChunks{Attempt: c.attempt(), Chunks: keys}, &rep); err != nil {
			return err
		}
		n = int(rep.Done)
		return c.checkProgress(n, len(keys))
	})
	return n, err
}

// makeSpace lets a full member remove chunks before it receives others. The chunks that have changed
// here are verified and repaired first.
func (c *chunkRemover) makeSpace(need *needs) error {
	t := c.t
	extra, err := c.peer().extraChunks()
	if err != nil || len(extra) == 0 {
		return err
	}
	if err := c.relabelOver(extra, need.latest()); err != nil {
		return err
	}
	r := c.repairer()
	err = t.inventory.eachPage(wire.ChunkKey{}, lastChunk, func(keys []wire.ChunkKey) error {
		for _, ck := range keys {
			k := t.key(ck)
			if epoch, known := t.d.store.ChangedEpoch(k); known && epoch <= need.since {
				continue
			}
			if err := unlessDamage(t.withChunk(c.ctx, k, c.epoch, func() error { return r.Chunk(c.ctx, k) })); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	// Without its lower chunk, the member's holes would count as the content of unresolved upper blocks (I-15).
	underUnresolved := func(k wire.ChunkKey) bool {
		over := t.d.store.NearestOver(t.group, k.Layer, 2)
		return len(over) == 2 && t.d.store.Unresolved().Has(t.key(wire.ChunkKey{Layer: over[1], Index: k.Index}))
	}
	extra = append(extra, c.extra...) // the failed attempt has scheduled removals too
	sortKeys(extra)
	var kept []wire.ChunkKey
	c.extra = nil
	for _, k := range slices.Compact(extra) {
		if underUnresolved(k) {
			kept = append(kept, k)
		} else {
			c.extra = append(c.extra, k)
		}
	}
	defer func() { c.extra = append(c.extra, kept...) }()
	return c.removeUnused() // a copy would advance the member's resume point past chunks that it still lacks
}
