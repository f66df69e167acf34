package tiering

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// cause is the reason why a position needs another member.
type cause uint8

const (
	causeNone      cause = iota
	causeNoMember        // the member was removed, or has not been found since a restore
	causeLost            // the disk has failed, or has been away for too long
	causeDrain           // the disk is draining
	causeLabels          // the disk lacks the tier's labels
	causeMisplaced       // the layout is unsafe
	causeFull            // the disk became full while it was filling
)

// cause returns why a position needs another member.
func (c *Cluster) cause(p *pool, s *placement.ShardSet, position uint8, misplaced []uint8) cause {
	i := s.Member(position)
	if i < 0 || !c.exists(s.Holders[i].Disk) {
		return causeNoMember
	}
	h := s.Holders[i]
	switch replaced := c.v.Replaced(c.f, p.Pool, h.Disk); {
	case replaced && !c.v.Serves(h.Disk):
		return causeLost
	case replaced && c.v.Draining(h.Disk):
		return causeDrain
	case replaced:
		return causeLabels
	case slices.Contains(misplaced, position):
		return causeMisplaced
	case !h.Whole && c.isFull(h.Disk):
		return causeFull
	}
	return causeNone
}

func (c *Cluster) isFull(id ashlar.DiskID) bool {
	_, free, ok := c.space(id)
	return ok && free == 0
}

// repair gives a member to each position that needs one.
func (r *round) repair(p *pool, s *placement.ShardSet) {
	misplaced := r.misplaced(p, s)
	for position := range uint8(s.Code.Shards()) {
		why := r.cause(p, s, position, misplaced)
		if i := r.returningSource(p, s, position, why); i >= 0 {
			demote(s, position)
			s.Holders[i].Role, s.Holders[i].Leaving = wire.HolderFilling, false
			r.load(s.Holders[i].Disk).add(s, false, 0)
		} else if why == causeNone || p.Paused || r.mustWait(p, s, why) {
			continue
		} else if to := r.choose(p, s, position, r.positionBytes(s)); to != 0 {
			r.assign(s, position, to)
		}
		misplaced = r.misplaced(p, s)
	}
}

// returningSource returns the index of a source that should become the member, or -1. A whole source has
// nothing to copy, so it also replaces a member that is only filling or absent.
func (c *Cluster) returningSource(p *pool, s *placement.ShardSet, position uint8, why cause) int {
	best := -1
	for i, h := range s.Holders {
		if h.Position != position || h.Role != wire.HolderSource || !c.v.Stores(p.Pool, h.Disk) || !c.others(p, s, position).allows(h.Disk) {
			continue
		}
		wanted := why != causeNone && (h.Whole || !c.isFull(h.Disk))
		if why == causeNone && h.Whole {
			member := s.Holders[s.Member(position)]
			wanted = !c.v.Serves(member.Disk) || !member.Whole && !h.Leaving
		}
		if wanted && (best < 0 || h.Whole && !s.Holders[best].Whole) {
			best = i
		}
	}
	return best
}

// mustWait reports whether a new member would be premature. A disk of a recreated set may not have reported
// yet, and a set with too few shards cannot be rebuilt until a holder returns or is removed.
func (c *Cluster) mustWait(p *pool, s *placement.ShardSet, why cause) bool {
	absent := slices.ContainsFunc(s.Holders, func(h placement.Holder) bool { return h.Whole && !c.v.Serves(h.Disk) })
	switch unreadable := c.available(s) < int(s.Code.Data); why {
	case causeNoMember:
		return s.Unsettled && !c.since(s.Changed, c.f.RepairTime(p.Pool)) || unreadable && (absent || s.Unsettled)
	case causeLost:
		return unreadable
	}
	return false
}

// demote turns the member of a position into a source, if there is one.
func demote(s *placement.ShardSet, position uint8) {
	if i := s.Member(position); i >= 0 {
		s.Holders[i].Role = wire.HolderSource
	}
}

// assign makes a disk the filling member of a position. Released disks become sources again, because they
// may only delete their files while the member is complete.
func (r *round) assign(s *placement.ShardSet, position uint8, to ashlar.DiskID) {
	for i := range s.Holders {
		if h := &s.Holders[i]; h.Position == position {
			h.Role = wire.HolderSource
		}
	}
	s.Holders = append(s.Holders, newHolder(to, position, wire.HolderFilling))
	r.load(to).add(s, true, r.positionBytes(s))
}
