package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A resync copies what changed after the member's last in-sync epoch. A disk that was restored
// from a snapshot also lacks writes of that epoch itself, and looks as if it had only lost power.
// So for an unverified member the chunks of that epoch are compared by their digests (I-11).
// A member with a rebuilt catalog cannot tell that a file is outdated or cut short, so all its chunks are compared (I-15).
// A rebuild also misses a zeroed record that has no data. Such a record matters only if it covers
// another layer, so a primary with a rebuilt catalog compares its upper chunks.

// comparedChunks says how far a primary has compared the members with rebuilt catalogs. The comparison can
// take hours, so it continues there in the next epoch.
type comparedChunks struct{ byDisk sync.Map }

type comparedRange struct {
	incarnation ashlar.Incarnation // another rebuild changes it
	end         wire.ChunkKey
}

// end returns a chunk before which all were compared.
func (c *comparedChunks) end(m ashlar.Member) wire.ChunkKey {
	stored, _ := c.byDisk.Load(m.Disk)
	if r, ok := stored.(comparedRange); ok && r.incarnation == m.Incarnation {
		return r.end
	}
	return wire.ChunkKey{}
}

func (c *comparedChunks) advance(m ashlar.Member, end wire.ChunkKey) {
	if keyLess(c.end(m), end) {
		c.byDisk.Store(m.Disk, comparedRange{m.Incarnation, end})
	}
}

// handleChunkDigests returns the digests of chunks.
func (s *Server) handleChunkDigests(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ChunkDigests)
	l, t, err := s.asMemberIn(m.Disk, m.Group, m.Epoch)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	rep := &wire.ChunkDigestsReply{Unverified: t.d.store.Unverified(m.Group) || t.d.store.InventoryRebuilt(m.Group)}
	for _, k := range m.Chunks {
		sum, whole, err := t.d.store.Digest(t.key(k))
		if err != nil {
			return nil, err
		}
		rep.Digests = append(rep.Digests, wire.ChunkDigest{Sum: sum, Damaged: !whole || t.d.store.WrittenSinceRebuild(t.key(k))})
	}
	return rep, nil
}

func (c *resync) digests(keys []wire.ChunkKey) (*wire.ChunkDigestsReply, error) {
	rep := &wire.ChunkDigestsReply{}
	err := c.call(&wire.ChunkDigests{Disk: c.member, Group: c.t.group, Epoch: c.epoch, Chunks: keys}, rep)
	if err == nil && len(rep.Digests) != len(keys) {
		err = ashlar.E("compare chunks", ashlar.Invalid, c.t.subject(), fmt.Errorf("another replica sent %d digests for %d chunks (a bug or version mismatch in the sender)", len(rep.Digests), len(keys)))
	}
	return rep, err
}

// mustCompare reports whether the member may lack writes of its last in-sync epoch.
func (c *resync) mustCompare(need *needs) (bool, error) {
	if need.since == 0 { // it is sent everything
		return false, nil
	}
	rep, err := c.digests(nil)
	if errors.Is(err, ashlar.Unsupported) { // an older release
		return false, nil
	}
	return rep.Unverified, err
}

// compareChunks adds to need the chunks of a page that differ on the member. A write in progress
// can make a chunk differ, which only costs a copy.
func (c *resync) compareChunks(keys []wire.ChunkKey, missing map[wire.ChunkKey]bool, need *needs) error {
	store := c.t.d.store
	// If neither catalog shows which file is outdated, the member's copy may be the last intact one (I-16).
	trusted, from := !chunkstore.RebuiltWithout(store, c.t.group, need.since), c.t.compared.end(c.target)
	anyAge := func(k wire.ChunkKey) bool {
		return need.rebuilt && !keyLess(k, from) && (trusted || chunkstore.IsUpper(store, c.t.key(k)))
	}
	var doubtful []wire.ChunkKey
	for _, k := range keys {
		if missing[k] || need.whole[k] {
			continue
		}
		if anyAge(k) {
			doubtful = append(doubtful, k)
			continue
		}
		if epoch, known := store.ChangedEpoch(c.t.key(k)); known && epoch < need.since {
			continue
		}
		info, ok, err := store.Info(c.t.key(k))
		if err != nil {
			return err
		}
		if ok && info.ChangedEpoch >= need.since {
			doubtful = append(doubtful, k)
		}
	}
	for batch := range slices.Chunk(doubtful, digestsPerStep) {
		err := c.eachDiffering(batch, func(k wire.ChunkKey, damaged bool) {
			if damaged || anyAge(k) {
				need.whole[k] = true
			} else {
				need.differs[k] = true
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// differingUpperChunks returns the chunks that lie over another layer, and differ on the member.
func (c *resync) differingUpperChunks() (keys []wire.ChunkKey, err error) {
	v := c.t.inventory
	err = v.eachPageOf(v.upperLayers(), func(page []wire.ChunkKey) error {
		for batch := range slices.Chunk(page, digestsPerStep) {
			if err := c.eachDiffering(batch, func(k wire.ChunkKey, _ bool) { keys = append(keys, k) }); err != nil {
				return err
			}
		}
		return nil
	})
	return keys, err
}

// digestsPerStep is the number of chunks in one ChunkDigests. A hard disk seeks up to three times for each.
const digestsPerStep = 16

// eachDiffering calls f for each chunk whose content differs on the member. damaged says that its
// header or records are damaged there.
func (c *resync) eachDiffering(keys []wire.ChunkKey, f func(k wire.ChunkKey, damaged bool)) error {
	rep, err := c.digests(keys)
	if err != nil {
		return err
	}
	for i, k := range keys {
		sum, whole, err := c.t.d.store.Digest(c.t.key(k))
		if err != nil {
			return err
		}
		if theirs := rep.Digests[i]; theirs.Damaged || !whole || sum != theirs.Sum {
			f(k, theirs.Damaged)
		}
	}
	return nil
}
