package tiering

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file changes the roles of holders by their reports. It is the only place that releases a disk.

func newHolder(disk ashlar.DiskID, position uint8, role wire.HolderRole) placement.Holder {
	return placement.Holder{ShardHolder: wire.ShardHolder{Disk: disk, Position: position, Role: role}}
}

// makeSource turns a holder into a source. The member of its position must then prove complete again.
func makeSource(s *placement.ShardSet, i int) {
	s.Holders[i].Role = wire.HolderSource
	if m := s.Member(s.Holders[i].Position); m >= 0 {
		s.Holders[m].Role = wire.HolderFilling
	}
}

// dropRemoved drops the disks that an administrator has removed from the cluster.
func (c *Cluster) dropRemoved(s *placement.ShardSet) {
	s.Holders = slices.DeleteFunc(s.Holders, func(h placement.Holder) bool { return !c.exists(h.Disk) })
}

// acceptOffers adds the disks that have files of a set as sources. In a recreated or restored set, the first disk
// of a position without a whole holder in service is taken to be its former member.
func (c *Cluster) acceptOffers(s *placement.ShardSet) {
	for _, o := range c.offers[s.ID] {
		if len(s.Holders) == wire.HoldersMax || int(o.Position) >= s.Code.Shards() {
			continue
		}
		h := newHolder(o.Disk, o.Position, wire.HolderSource)
		h.Whole = s.Unsettled && !c.hasWholeHolder(s, o.Position)
		s.Holders = append(s.Holders, h)
		makeSource(s, len(s.Holders)-1)
	}
}

// hasWholeHolder reports whether a position has a whole holder in service.
func (c *Cluster) hasWholeHolder(s *placement.ShardSet, position uint8) bool {
	return slices.ContainsFunc(s.Holders, func(h placement.Holder) bool { return h.Position == position && h.Whole && c.v.Serves(h.Disk) })
}

// sourceReturned reports whether a source has come into service since the epoch began.
func (c *Cluster) sourceReturned(s *placement.ShardSet) bool {
	return slices.ContainsFunc(s.Holders, func(h placement.Holder) bool {
		return h.Role == wire.HolderSource && c.v.Serves(h.Disk) && h.Session != c.session(h.Disk)
	})
}

// provesComplete reports whether a member has reported that it has all shards in the current epoch.
func (c *Cluster) provesComplete(s *placement.ShardSet, member placement.Holder) bool {
	held, ok := c.holding(s, member)
	if !ok || held.CompleteIn != s.Epoch || held.MissingBytes > 0 || held.Blocked > 0 {
		return false
	}
	// The member knows only the stripes that reachable disks list. That suffices if they can supply its shards,
	// or if no other disk can return.
	absent := func(h placement.Holder) bool { return !c.v.Serves(h.Disk) }
	return c.hasWholeHolder(s, member.Position) || c.available(s) >= int(s.Code.Data) || !s.Unsettled && !slices.ContainsFunc(s.Holders, absent)
}

// complete promotes the filling members that are done, and releases their sources.
func (c *Cluster) complete(s *placement.ShardSet) {
	var done [wire.ShardsMax]bool
	for _, h := range s.Holders {
		if h.Role == wire.HolderFilling && c.provesComplete(s, h) {
			done[h.Position] = true
		}
	}
	for i := range s.Holders {
		switch h := &s.Holders[i]; {
		case !done[h.Position]:
		case h.IsMember():
			h.Role, h.Whole = wire.HolderComplete, true
		default:
			*h = newHolder(h.Disk, h.Position, wire.HolderReleased)
		}
	}
}

// followReleases drops the released disks that are empty or out of service. It withdraws a release if the
// member has failed or lost shards meanwhile.
func (c *Cluster) followReleases(s *placement.ShardSet) {
	s.Holders = slices.DeleteFunc(s.Holders, func(h placement.Holder) bool {
		if h.Role != wire.HolderReleased {
			return false
		}
		held, ok := c.holding(s, h)
		return ok && !held.Stored || !c.v.Serves(h.Disk)
	})
	for i, h := range s.Holders {
		if h.Role == wire.HolderReleased && !c.hasIntactMember(s, h.Position) {
			makeSource(s, i)
		}
	}
}

// hasIntactMember reports whether a position has a complete member in service that is not known to lack shards.
func (c *Cluster) hasIntactMember(s *placement.ShardSet, position uint8) bool {
	i := s.Member(position)
	if i < 0 {
		return false
	}
	member := s.Holders[i]
	held, _ := c.holding(s, member)
	return member.Role == wire.HolderComplete && c.v.Serves(member.Disk) && held.MissingBytes == 0
}
