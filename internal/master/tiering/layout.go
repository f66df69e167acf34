package tiering

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// find returns the index of a holder, or -1.
func find(s *placement.ShardSet, disk ashlar.DiskID, position uint8) int {
	return slices.IndexFunc(s.Holders, func(h placement.Holder) bool { return h.Disk == disk && h.Position == position })
}

// layout has the drives and failure domains that some positions of a set occupy.
type layout struct {
	v      *placement.View
	pool   *placement.Pool
	parity int
	taken  []place
}

// place is the location of a holder.
type place struct {
	position      uint8
	domain, drive placement.DomainID
}

func (c *Cluster) newLayout(p *pool, code wire.Code) *layout {
	return &layout{v: c.v, pool: p.Pool, parity: int(code.Parity), taken: make([]place, 0, code.Shards())}
}

// others returns the layout of all positions but one. A position that is moving occupies both its places,
// because either move may finish first.
func (c *Cluster) others(p *pool, s *placement.ShardSet, position uint8) *layout {
	l := c.newLayout(p, s.Code)
	for _, h := range s.Holders {
		if h.Position != position && (h.IsMember() || h.Whole && c.v.Serves(h.Disk)) {
			l.add(h.Disk, h.Position)
		}
	}
	return l
}

func (l *layout) add(id ashlar.DiskID, position uint8) {
	l.taken = append(l.taken, place{position, l.v.Domain(l.pool, id), l.v.Drive(id)})
}

// inDomain counts the positions in the failure domain of a disk.
func (l *layout) inDomain(id ashlar.DiskID) (n int) {
	var seen [wire.ShardsMax]bool
	domain := l.v.Domain(l.pool, id)
	for _, p := range l.taken {
		if p.domain == domain && !seen[p.position] {
			seen[p.position] = true
			n++
		}
	}
	return n
}

// allows reports whether another position can safely be on a disk.
func (l *layout) allows(id ashlar.DiskID) bool {
	drive := l.v.Drive(id)
	return l.inDomain(id) < l.parity && !slices.ContainsFunc(l.taken, func(p place) bool { return p.drive == drive })
}

// misplaced returns the positions whose members must move for the layout to become safe.
func (c *Cluster) misplaced(p *pool, s *placement.ShardSet) []uint8 {
	members := slices.DeleteFunc(slices.Clone(s.Holders), func(h placement.Holder) bool { return !h.IsMember() })
	return c.crowded(p, s.Code, members)
}

// crowded returns the positions of the holders that are unsafe beside those before them.
func (c *Cluster) crowded(p *pool, code wire.Code, holders []placement.Holder) (positions []uint8) {
	l := c.newLayout(p, code)
	for _, h := range holders {
		if l.allows(h.Disk) {
			l.add(h.Disk, h.Position)
		} else {
			positions = append(positions, h.Position)
		}
	}
	return positions
}

// keepers returns one whole holder of each position that has any. In a stored set, that is the member if possible.
func keepers(s *placement.ShardSet) []placement.Holder {
	whole := slices.DeleteFunc(slices.Clone(s.Holders), func(h placement.Holder) bool { return !h.Whole })
	return slices.CompactFunc(whole, func(a, b placement.Holder) bool { return a.Position == b.Position })
}

// available counts the positions that have a whole holder in service.
func (c *Cluster) available(s *placement.ShardSet) int { return s.WholePositions(c.v.Serves) }

// isCurrent reports whether a set has the code of a tier that encodes.
func (p *pool) isCurrent(s *placement.ShardSet) bool {
	return p.tier.Encodes() && s.Code == p.tier.Code
}

// isSteady reports whether every position has a complete member.
func isSteady(s *placement.ShardSet) bool {
	n := 0
	for _, h := range s.Holders {
		if h.Role == wire.HolderComplete {
			n++
		}
	}
	return n == s.Code.Shards()
}

// isOpen reports whether a set takes new stripes.
func (c *Cluster) isOpen(p *pool, s *placement.ShardSet) bool {
	refuses := func(h placement.Holder) bool { return h.IsMember() && !c.takesShards(p, h.Disk) }
	return p.isCurrent(s) && !s.Closed && isSteady(s) && !slices.ContainsFunc(s.Holders, refuses) && len(c.misplaced(p, s)) == 0
}

func (c *Cluster) hasOpenSet(p *pool) bool {
	return slices.ContainsFunc(p.sets, func(s *placement.ShardSet) bool { return c.isOpen(p, s) })
}

// isLarge reports whether a set takes more than its share of a disk. Other sets should then get the new stripes,
// because rebalancing moves only whole positions.
func (c *Cluster) isLarge(s *placement.ShardSet) bool {
	bytes := c.positionBytes(s)
	return slices.ContainsFunc(s.Holders, func(h placement.Holder) bool {
		size, _, ok := c.space(h.Disk)
		return ok && h.IsMember() && bytes > size/setsPerDisk
	})
}

// positionBytes returns the size of a set's largest position, as far as it was reported.
func (c *Cluster) positionBytes(s *placement.ShardSet) (bytes uint64) {
	for _, h := range s.Holders {
		held, _ := c.holding(s, h)
		bytes = max(bytes, held.Bytes)
	}
	return bytes
}
