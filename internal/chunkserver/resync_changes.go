package chunkserver

import (
	"maps"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file is the incremental resync. It looks only at the chunks that the catalog lists as
// changed or deleted, and at those that either replica has doubts about. The list only chooses
// where to look. What is copied or removed is decided as in the full comparison.

// changesMax is the number of changes above which all chunks are compared instead. It bounds memory.
const changesMax = 1 << 20

// changedSince returns, in order, the chunks that may have changed after an epoch, and optionally
// those that were deleted. known is false if the catalog cannot tell, or if there are too many.
func (t *replica) changedSince(since ashlar.Epoch, deleted bool) (keys []wire.ChunkKey, known bool, err error) {
	for from, more := (chunkstore.Change{}), true; more; {
		page, known, err := t.d.store.Changes(t.group, since, from, listPage)
		if err != nil || !known {
			return nil, false, err
		}
		for _, change := range page {
			if from = change.Next(); deleted || !change.Deleted {
				keys = append(keys, change.ChunkKey)
			}
		}
		if len(keys) > changesMax {
			return nil, false, nil
		}
		more = len(page) == listPage
	}
	sortKeys(keys)
	return slices.Compact(keys), true, nil
}

// sendChanges brings the member's chunks up to date by the list of changes. If that is not possible,
// it returns the reason.
func (c *resync) sendChanges(need *needs) (reason string, err error) {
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
	if err := c.removeAllExtra(); err != nil {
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
func (c *resync) candidates(need *needs, deleted bool) (keys []wire.ChunkKey, known bool, err error) {
	t, since := c.t, need.since
	if need.unverified {
		since--
	}
	if keys, known, err = t.changedSince(since, deleted); err != nil || !known {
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
	for _, l := range slices.Sorted(maps.Keys(need.cut)) {
		err := t.eachPage(wire.ChunkKey{Layer: l}, wire.ChunkKey{Layer: l, Index: math.MaxUint32}, func(page []wire.ChunkKey) error {
			keys = append(keys, page...)
			return nil
		})
		if err != nil {
			return nil, false, err
		}
	}
	sortKeys(keys)
	return slices.Compact(keys), true, nil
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
func (c *resync) sameNames() (bool, error) {
	if same, err := c.sameTotals(); err != nil || same {
		return same, err
	}
	// A write or deletion may have been on one of the two only.
	changes := &replication.Span{Scope: replication.ScopeGroup, Shared: true}
	if err := c.t.lock(c.ctx, c.epoch, changes); err != nil {
		return false, err
	}
	defer c.t.unlock(changes)
	return c.sameTotals()
}

func (c *resync) sameTotals() (bool, error) {
	var theirs wire.ChunkTotals
	if err := c.call(&wire.GetChunkTotals{Attempt: c.attempt()}, &theirs); err != nil {
		return false, err
	}
	own, err := c.t.totals()
	return err == nil && own.Known && theirs.Known && own.Chunks == theirs.Chunks && own.Digest == theirs.Digest, err
}

// totals returns the totals of this replica. Files without a header do not count, because a resync
// does not create them on the member.
func (t *replica) totals() (*wire.ChunkTotals, error) {
	unborn, err := t.d.store.Unborn(t.group)
	if err != nil {
		return nil, err
	}
	all, known := t.d.store.Totals(t.group)
	for _, k := range unborn {
		if t.d.store.Has(t.key(k)) {
			all.Chunks, all.Digest = all.Chunks-1, all.Digest-chunkstore.NameDigest(k)
		}
	}
	return &wire.ChunkTotals{Known: known, Chunks: all.Chunks, Digest: all.Digest, Bytes: all.Bytes}, nil
}

// checkRewritten compares the content of the chunks that clients have first written since the changes
// were listed. Such a write can hide a difference from the digest of the names: it creates the chunk
// on one replica, while the other still has an older one of that name.
func (c *resync) checkRewritten(keys []wire.ChunkKey) error {
	keys = slices.DeleteFunc(keys, func(k wire.ChunkKey) bool { return c.done[k] })
	for batch := range slices.Chunk(keys, digestsPerStep) {
		var differing []wire.ChunkKey
		err := c.holding(batch, true, func() error {
			return c.eachDiffering(batch, func(k wire.ChunkKey, _ bool) { differing = append(differing, k) })
		})
		if err != nil {
			return err
		}
		for _, k := range differing {
			c.copied = 0
			if err := c.chunk(k, &lacks{behind: lack{whole: true}}, nil); err != nil {
				return err
			}
		}
	}
	return nil
}
