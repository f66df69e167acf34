package placement

import (
	"time"

	"github.com/ashlarfs/ashlar"
)

// HoldTime is for how long a copy that is being made holds up others that are
// less urgent: one that does not get on must not stop everything.
const HoldTime = 10 * time.Minute

// urgent is, for each node that now sends or receives a new copy, the fewest
// failure domains with an in-sync replica of a group that it does so for. A copy of a
// group that has more is not begun on it meanwhile: danger goes first, whoever the
// primaries are. Each chunkserver orders what has begun by its in-sync replicas.
type urgent map[ashlar.NodeID]int

// record adds what is under way in a group.
func (u urgent) record(v *View, g *Group, now int64) {
	p := g.Group.Primary()
	if p < 0 {
		return
	}
	n := v.inSyncDomains(g)
	for i := range g.Members {
		m := &g.Members[i]
		if m.State != ashlar.Syncing || !v.Serves(m.Disk) || now-g.Slots[i].Since >= int64(HoldTime) {
			continue
		}
		for _, node := range [...]ashlar.NodeID{g.Members[p].Node, m.Node} {
			if least, ok := u[node]; !ok || n < least {
				u[node] = n
			}
		}
	}
}

// holds tells whether a new copy of a group on a disk has to wait.
func (u urgent) holds(v *View, g *Group, to *Disk) bool {
	n := v.inSyncDomains(g)
	for _, node := range [...]ashlar.NodeID{g.Members[g.Group.Primary()].Node, to.Node} {
		if least, ok := u[node]; ok && least < n {
			return true
		}
	}
	return false
}

// inSyncDomains counts the failure domains in which a group has an in-sync replica, reachable or not.
func (v *View) inSyncDomains(g *Group) int {
	p := v.Pool(g.Pool)
	if p == nil {
		return g.Count(ashlar.InSync)
	}
	return v.domainsOf(p, g, func(i int) bool { return g.Members[i].State == ashlar.InSync })
}
