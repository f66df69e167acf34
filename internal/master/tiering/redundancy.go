package tiering

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file is the only judge of how safe the data of a set is. The status, the explanations and the advice all use it.

// redundancy counts the positions of a set that are certain to have a shard of every stripe.
type redundancy struct {
	reachable int // on disks in service
	remaining int // on any disk that has not been removed
}

// redundancy counts the intact positions of a set without some disks. lost may be nil.
//
// The reports do not say which shards a disk lacks, so a disk that lacks any does not count.
func (c *Cluster) redundancy(s *placement.ShardSet, lost func(ashlar.DiskID) bool) redundancy {
	var lacking []ashlar.DiskID
	blocked := false
	for _, h := range s.Holders {
		held, _ := c.holding(s, h)
		if blocked = blocked || h.IsMember() && held.Blocked > 0; held.MissingBytes > 0 {
			lacking = append(lacking, h.Disk)
		}
	}
	intact := func(id ashlar.DiskID) bool {
		return c.exists(id) && !slices.Contains(lacking, id) && (lost == nil || !lost(id))
	}
	r := redundancy{s.WholePositions(func(id ashlar.DiskID) bool { return intact(id) && c.v.Serves(id) }), s.WholePositions(intact)}
	if excess := r.reachable - (int(s.Code.Data) - 1); blocked && excess > 0 { // a rebuild has found too few shards of some stripe
		r.reachable, r.remaining = r.reachable-excess, r.remaining-excess
	}
	return r
}

// isObsolete reports whether the failure of a set would lose no data. Either no group references a stripe, or
// the set is closed and its holders in service have only retired shards. Only reports may use this result: a
// holder may have lost its files.
func (c *Cluster) isObsolete(s *placement.ShardSet) bool {
	if p := c.pools[s.Pool]; p != nil && p.unreferenced && !c.LossRecorded {
		return true
	}
	return s.Closed && !s.Unsettled && c.available(s) > 0 && !slices.ContainsFunc(s.Holders, func(h placement.Holder) bool {
		held, ok := c.holding(s, h)
		return c.v.Serves(h.Disk) && (!ok || held.Stored && !held.Counted || held.Shards+held.MissingBytes > 0)
	})
}

// isUnreferenced reports whether every group of a pool has all its replicas, and has reported that it uses no stripe.
func (c *Cluster) isUnreferenced(p *pool) bool {
	return !slices.ContainsFunc(c.v.Groups, func(g *placement.Group) bool {
		r, ok := c.group(g)
		return g.Pool == p.ID && (!ok || r.Stripes+r.ColdBytes > 0 || g.Count(ashlar.InSync) < len(g.Members))
	})
}

// isUnchecked reports whether a member in service may lack shards without knowing it, or without having said so.
// That is the case until it has compared its shards with the other holders since it started.
func (c *Cluster) isUnchecked(s *placement.ShardSet) bool {
	return slices.ContainsFunc(s.Holders, func(h placement.Holder) bool {
		held, _ := c.holding(s, h)
		return h.IsMember() && h.Whole && c.v.Serves(h.Disk) && (c.report(h.Disk) == nil || held.CompleteIn == 0 && c.positionBytes(s) > 0)
	})
}

// SetsNeeding counts the sets that have a holder on a disk, and may have stripes that the other disks in service
// cannot restore.
func (c *Cluster) SetsNeeding(id ashlar.DiskID) (n int) {
	for _, s := range c.v.Sets {
		if s.Holds(id) && !c.isObsolete(s) && c.redundancy(s, func(d ashlar.DiskID) bool { return d == id }).reachable < int(s.Code.Data) {
			n++
		}
	}
	return n
}

// Unavailable returns the sets that may have data which cannot be read until a disk returns, by pool.
func (c *Cluster) Unavailable() map[uint32][]wire.ShardSetID {
	out := map[uint32][]wire.ShardSetID{}
	for _, s := range c.v.Sets {
		absent := slices.ContainsFunc(s.Holders, func(h placement.Holder) bool { return !c.v.Serves(h.Disk) })
		if k := int(s.Code.Data); c.available(s) < k || absent && c.redundancy(s, nil).reachable < k {
			out[s.Pool] = append(out[s.Pool], s.ID)
		}
	}
	return out
}
