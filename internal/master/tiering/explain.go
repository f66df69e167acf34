package tiering

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// movesMax is the most moves that the explanation of a tier lists.
const movesMax = 64

// Explain describes the sets that a query selects. Placement must have accepted the query.
func (c *Cluster) Explain(q *wire.Explain) (all []report.TierWhy) {
	lost := func(id ashlar.DiskID) bool {
		return slices.Contains(q.LostDisks, id) || slices.Contains(q.LostNodes, c.nodeName(id))
	}
	for _, p := range c.sortedPools() {
		sets := c.selected(p, q)
		if len(sets) == 0 {
			continue
		}
		why := report.TierWhy{Pool: p.Name, Moves: c.moves(p, sets)}
		for _, s := range sets {
			countState(&why.Sets, c.state(p, s))
		}
		if len(q.LostNodes)+len(q.LostDisks) > 0 {
			why.Lost = c.ifLost(p, sets, lost)
		}
		all = append(all, why)
	}
	return all
}

// nodeName returns the name of a disk's node, or "".
func (c *Cluster) nodeName(id ashlar.DiskID) string {
	if d := c.v.Disks[id]; d != nil && c.v.Nodes[d.Node] != nil {
		return c.v.Nodes[d.Node].Name
	}
	return ""
}

// selected returns the sets of a pool that a query is about.
func (c *Cluster) selected(p *pool, q *wire.Explain) []*placement.ShardSet {
	if len(q.Groups) > 0 && !slices.ContainsFunc(q.Groups, func(id ashlar.PGID) bool { return c.v.Group(id).Pool == p.ID }) {
		return nil
	}
	if len(q.Groups) > 0 || q.Disk == 0 && q.Node == "" {
		return p.sets
	}
	return slices.DeleteFunc(slices.Clone(p.sets), func(s *placement.ShardSet) bool {
		return !slices.ContainsFunc(s.Holders, func(h placement.Holder) bool {
			return (q.Disk == 0 || h.Disk == q.Disk) && (q.Node == "" || c.nodeName(h.Disk) == q.Node)
		})
	})
}

func (c *Cluster) ifLost(p *pool, sets []*placement.ShardSet, lost func(ashlar.DiskID) bool) *report.ShardLossWhy {
	out := new(report.ShardLossWhy)
	drives := c.v.Drives(p.Pool, func(d *placement.Disk) bool { return lost(d.ID) })
	for _, s := range sets {
		r := c.redundancy(s, lost)
		matters := func(h placement.Holder) bool { return lost(h.Disk) && (h.Whole || r.remaining < int(s.Code.Data)) }
		if c.isObsolete(s) || !slices.ContainsFunc(s.Holders, matters) {
			continue
		}
		switch reachable := r.reachable; {
		case r.remaining < int(s.Code.Data):
			out.Gone++
			continue
		case reachable < int(s.Code.Data):
			out.Unavailable++
		case reachable == int(s.Code.Data):
			out.AtRisk++
		case reachable < s.Code.Shards():
			out.Degraded++
		}
		if !drives.Fit(s.Code) {
			out.Homeless++
		}
	}
	return out
}

// moves sums up the moves of some sets. Those that cannot proceed come first.
func (c *Cluster) moves(p *pool, sets []*placement.ShardSet) []report.MoveWhy {
	left := map[report.MoveWhy]uint64{}
	for _, s := range sets {
		misplaced := c.misplaced(p, s)
		for position := range uint8(s.Code.Shards()) {
			if m, bytes := c.move(p, s, position, c.cause(p, s, position, misplaced)); m.What != "" {
				left[m] += bytes
			}
		}
	}
	order := []string{"missing", "waiting", "copying", "leaving"}
	all := slices.SortedFunc(maps.Keys(left), func(a, b report.MoveWhy) int {
		return cmp.Or(slices.Index(order, a.What)-slices.Index(order, b.What), cmp.Compare(a.Disk, b.Disk), cmp.Compare(a.Why, b.Why), cmp.Compare(a.Text, b.Text))
	})
	all = all[:min(len(all), movesMax)]
	for i, m := range all {
		all[i].Left = left[m]
	}
	return all
}

// move says what becomes of a position, and how many bytes that has yet to copy. It returns the zero value if
// the position is simply in its place.
func (c *Cluster) move(p *pool, s *placement.ShardSet, position uint8, why cause) (_ report.MoveWhy, left uint64) {
	var member placement.Holder
	if i := s.Member(position); i >= 0 {
		member = s.Holders[i]
	}
	say := func(what, why, text string) report.MoveWhy {
		return report.MoveWhy{Disk: uint32(member.Disk), Node: c.nodeName(member.Disk), What: what, Why: why, Text: text}
	}
	word, because := why.describe()
	switch intact := c.hasIntactMember(s, position); {
	case why == causeNone && intact:
		return report.MoveWhy{}, 0
	case !c.v.Serves(member.Disk) && c.available(s) < int(s.Code.Data):
		return say("waiting", "lost", "too few other shards are reachable to rebuild these shards; see `ashlar status`"), 0
	case why == causeNone && !c.v.Serves(member.Disk):
		return say("waiting", "lost", "the disk is out of service; unless it returns, its shards are rebuilt after the pool's repair-after time, if another disk can take them"), 0
	case p.Paused:
		return say("waiting", "paused", "shards are not moved or rebuilt, because repair of the pool is paused: ashlar repair resume "+p.Name), 0
	case why == causeNone:
		return say("copying", c.fillReason(p, s, position), "the disk copies or rebuilds the shards that it lacks"), c.bytesLeft(s, member)
	case c.hasDestination(p, s, position):
		return say("leaving", word, "the shards are about to get another disk, because "+because), 0
	}
	needs := "no suitable disk has enough free space"
	if drives := c.v.Drives(p.Pool, nil); !drives.Fit(s.Code) {
		needs = placement.NoLayout(p.Pool, drives, s.Code)
	}
	return say("missing", "room", fmt.Sprintf("no other disk can take some shards: %s; add a disk", needs)), 0
}

// describe returns the word for report.MoveWhy.Why, and a clause.
func (c cause) describe() (word, because string) {
	switch c {
	case causeDrain:
		return "drain", "their disk is draining"
	case causeLabels:
		return "labels", "their disk lacks a label of the tier"
	case causeMisplaced:
		return "domain", "their drive or failure domain has too many shards of a stripe"
	case causeFull:
		return "balance", "their disk is full"
	}
	return "lost", "their disk is lost"
}

// fillReason returns the word for report.MoveWhy.Why of a member that lacks shards.
func (c *Cluster) fillReason(p *pool, s *placement.ShardSet, position uint8) string {
	for _, h := range s.Holders {
		switch {
		case h.Position != position || !h.Whole || !c.v.Serves(h.Disk):
		case h.IsMember():
			return "return"
		case h.Leaving:
			return "balance"
		case c.v.Draining(h.Disk):
			return "drain"
		case !c.v.Stores(p.Pool, h.Disk):
			return "labels"
		default:
			return "domain"
		}
	}
	return "repair"
}
