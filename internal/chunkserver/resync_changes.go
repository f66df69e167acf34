package chunkserver

import (
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file is the incremental resync. It looks only at the chunks that the catalog lists as
// changed or deleted, and at those that either replica has doubts about. The list only chooses
// where to look. What is copied or removed is decided as in the full comparison.

// sendChanges brings the member's chunks up to date by the list of changes. If that is not possible,
// it returns the reason.
func (c *resync) sendChanges(need *needs) (reason string, err error) {
	if need.rebuilt {
		return "the replica has rebuilt its catalog", nil
	}
	same, err := c.sameNames()
	if err != nil {
		return "", err
	}
	keys, known, err := c.candidates(need, !same)
	if err != nil || !known {
		return "the changes since the replica's last in-sync epoch are unknown or too many", err
	}
	keys = slices.DeleteFunc(keys, func(k wire.ChunkKey) bool { return c.done[k] })
	c.estimate(keys, uint64(len(keys)), need)
	for page := range slices.Chunk(keys, listPage) {
		missing, err := c.findMissing(page)
		if err == nil {
			err = c.reconcile(page, missing, need)
		}
		if err != nil {
			return "", err
		}
	}
	if err := c.remover.finish(); err != nil {
		return "", err
	}
	if same, err = c.sameNames(); err != nil || !same {
		return "the replicas still have different chunks after the listed changes were sent", err
	}
	if keys, known, err = c.changedInEpoch(); err != nil || !known {
		return "the changes of the present epoch are unknown or too many", err
	}
	return "", c.checkRewritten(keys)
}

// candidates returns, in order, the chunks in which the member may differ.
func (c *resync) candidates(need *needs, namesDiffer bool) (keys []wire.ChunkKey, known bool, err error) {
	t, since := c.t, need.since
	if need.unverified {
		since--
	}
	if keys, known, err = t.inventory.changedSince(since, namesDiffer); err != nil || !known {
		return nil, false, err
	}
	unborn, err := t.d.store.Unborn(t.group)
	if err != nil {
		return nil, false, err
	}
	keys = slices.Concat(keys, unborn, t.d.store.Suspect(t.group), t.d.store.Incomplete(t.group))
	keys = slices.AppendSeq(slices.AppendSeq(keys, maps.Keys(need.whole)), maps.Keys(need.ranges))
	for _, k := range keys { // a merged chunk must be copied before the member removes the lower one (I-16)
		if over := t.d.store.NearestOver(t.group, k.Layer, 2); len(over) == 2 && !c.has(k) {
			keys = append(keys, wire.ChunkKey{Layer: over[1], Index: k.Index})
		}
	}
	err = t.inventory.eachPageOf(slices.Sorted(maps.Keys(need.truncated)), func(page []wire.ChunkKey) error {
		keys = append(keys, page...)
		return nil
	})
	if err != nil {
		return nil, false, err
	}
	if namesDiffer {
		keys = append(keys, c.mergeSources(keys)...)
	}
	sortKeys(keys)
	return slices.Compact(keys), true, nil
}

// mergeSources returns the lower chunks that only the member may have merged into some chunks. They must be
// copied first, which repairs them. The holes of the upper chunks would otherwise replace the last intact copy (I-16).
func (c *resync) mergeSources(keys []wire.ChunkKey) (lower []wire.ChunkKey) {
	store, g := c.t.d.store, c.t.group
	seen, onlyChild := setOf(keys), map[ashlar.LayerID]bool{}
	for _, k := range keys {
		for s, _ := store.Stacked(g, k.Layer); s.Parent != 0; s, _ = store.Stacked(g, s.Parent) {
			if _, known := onlyChild[s.Parent]; !known {
				onlyChild[s.Parent] = len(store.NearestOver(g, s.Parent, 2)) == 2
			}
			if k.Layer = s.Parent; seen[k] || !onlyChild[s.Parent] {
				break
			}
			if seen[k] = true; c.has(k) {
				lower = append(lower, k)
			}
		}
	}
	return lower
}

// findMissing returns which of some chunks the member does not have.
func (c *resync) findMissing(keys []wire.ChunkKey) (map[wire.ChunkKey]bool, error) {
	missing := map[wire.ChunkKey]bool{}
	for len(keys) > 0 {
		var rep wire.FindChunksReply
		if err := c.call(&wire.FindChunks{Attempt: c.attempt(), Chunks: keys}, &rep); err != nil {
			return nil, err
		}
		if err := c.checkProgress(len(rep.Present), len(keys)); err != nil {
			return nil, err
		}
		for i, present := range rep.Present {
			missing[keys[i]] = !present
		}
		keys = keys[len(rep.Present):]
	}
	return missing, nil
}

// sameNames reports whether the member has the same chunks as this replica, by a digest of their names.
func (c *resync) sameNames() (same bool, err error) {
	if same, err = c.sameTotals(); err != nil || same {
		return same, err
	}
	// A write or deletion may have been on one of the two only.
	err = c.t.quiesce(c.ctx, c.epoch, func() (err error) { same, err = c.sameTotals(); return err })
	return same, err
}

func (c *resync) sameTotals() (bool, error) {
	var theirs wire.ChunkTotals
	if err := c.call(&wire.GetChunkTotals{Attempt: c.attempt()}, &theirs); err != nil {
		return false, err
	}
	own, err := c.t.inventory.totals()
	return err == nil && own.Known && theirs.Known && own.Chunks == theirs.Chunks && own.Digest == theirs.Digest, err
}

// checkRewritten compares the content of the chunks that clients have first written since the changes
// were listed. Such a write can hide a difference from the digest of the names: it creates the chunk
// on one replica, while the other still has an older one of that name.
func (c *resync) checkRewritten(keys []wire.ChunkKey) error {
	keys = slices.DeleteFunc(keys, func(k wire.ChunkKey) bool { return c.done[k] })
	for batch := range slices.Chunk(keys, digestsPerStep) {
		var differing []wire.ChunkKey
		err := c.withChunks(batch, true, func() error {
			return c.eachDiffering(batch, func(k wire.ChunkKey, _ bool) { differing = append(differing, k) })
		})
		if err != nil {
			return err
		}
		for _, k := range differing {
			c.copier.copied = 0
			if err := c.copier.copyChunk(k, &lacks{behind: lack{whole: true}}, nil); err != nil {
				return err
			}
		}
	}
	return nil
}
