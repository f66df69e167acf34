package placement

import (
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// Replicas are placed in different failure domains, but they may not stay apart: a disk can move to
// another node, a node can get another rack, and a pool can get another rule. Nothing records such an
// event. Redundancy is always counted from the current domains, so every cause is covered.

// domainsOf counts the failure domains of the replicas of a group that pass a test.
func (v *View) domainsOf(p *Pool, g *Group, ok func(i int) bool) int {
	seen := make([]domainKey, 0, slotsMax)
	for i := range g.Members {
		if d := v.domain(p, g.Members[i].Disk); ok(i) && !slices.Contains(seen, d) {
			seen = append(seen, d)
		}
	}
	return len(seen)
}

// Redundancy returns the number of failure domains in which a group has a reachable in-sync replica.
func (v *View) Redundancy(p *Pool, g *Group) int {
	return v.domainsOf(p, g, func(i int) bool { return v.current(&g.Members[i]) })
}

// current reports whether a replica is in-sync and reachable.
func (v *View) current(m *ashlar.Member) bool { return m.State == ashlar.InSync && v.Serves(m.Disk) }

// SharedDomain returns the name of a failure domain that has more than one reachable in-sync
// replica of a group, such as "rack r1". It returns "" if there is none.
func (v *View) SharedDomain(p *Pool, g *Group) string {
	for i := range g.Members {
		for j := range i {
			if v.current(&g.Members[i]) && v.current(&g.Members[j]) && v.sameDomain(p, g, i, j) {
				return v.domainName(p, g.Members[i].Disk)
			}
		}
	}
	return ""
}

func (v *View) sameDomain(p *Pool, g *Group, i, j int) bool {
	return v.domain(p, g.Members[i].Disk) == v.domain(p, g.Members[j].Disk)
}

func (v *View) domainName(p *Pool, id ashlar.DiskID) string { return v.nameOf(v.domain(p, id)) }

func (v *View) nameOf(d domainKey) string {
	switch n := v.Nodes[d.node]; {
	case d.rack != "":
		return "rack " + d.rack
	case n == nil:
		return fmt.Sprintf("disk %d", d.disk)
	case d.disk != 0:
		return fmt.Sprintf("the drive of disk %d on %s", d.disk, n.Name)
	default:
		return "node " + n.Name
	}
}

// UsableDomains returns how many failure domains of a kind can take replicas of a pool now.
func (v *View) UsableDomains(p *Pool, kind ashlar.Domain) int {
	q := *p
	q.Domain = kind
	return v.domains(&q, nil)
}

// holds reports whether the selected disks have a replica of a pool. shared says that one of them
// serves a group whose replicas share a failure domain. That disk can only be emptied into another domain.
func (v *View) holds(p *Pool, which func(*Disk) bool) (used, shared bool) {
	for _, g := range v.Groups {
		for _, m := range g.Members {
			if d := v.Disks[m.Disk]; g.Pool == p.ID && d != nil && which(d) {
				used, shared = true, shared || v.Serves(d.ID) && v.SharedDomain(p, g) != ""
			}
		}
	}
	return used, shared
}

// duplicate reports whether replica i must be replaced because another replica stays in its failure
// domain. The replica that is closest to being in-sync stays, and among equals the first. The primary
// is therefore never a duplicate.
func (t *ticker) duplicate(p *Pool, g *Group, i int) bool {
	for j := range g.Members {
		a, b := g.Members[j].State, g.Members[i].State // InSync < Syncing < Offline
		if (a < b || a == b && j < i) && t.v.sameDomain(p, g, i, j) && t.eligible(p, g, j) {
			return t.eligible(p, g, i)
		}
	}
	return false
}

// staying counts the replicas that a group keeps. They are all in different failure domains.
func (t *ticker) staying(p *Pool, g *Group) int {
	return t.v.domainsOf(p, g, func(i int) bool { return t.eligible(p, g, i) })
}

// Sharing describes the groups of a pool that lack redundancy because replicas share a failure domain.
type Sharing struct {
	Groups  int
	Example ashlar.PGID
	Domains []string // the shared domains, such as "node n1"
	// Stuck is set if no disk can take one of the replicas.
	Stuck bool
}

// Sharing finds the groups of a pool whose replicas share a failure domain against its rule.
func (e *Explainer) Sharing(p *Pool) (out Sharing) {
	t := e.t
	for _, g := range t.v.Groups {
		if g.Pool != p.ID || t.v.Redundancy(p, g) >= int(p.Replicas) {
			continue
		}
		found := false
		for i, m := range g.Members {
			if !t.duplicate(p, g, i) {
				continue
			}
			found = true
			if name := t.v.domainName(p, m.Disk); !slices.Contains(out.Domains, name) {
				out.Domains = append(out.Domains, name)
			}
		}
		if !found {
			continue
		}
		if out.Groups++; out.Example == 0 {
			out.Example = g.ID
		}
		if !out.Stuck && t.staying(p, g) < int(p.Replicas) && !t.hasCandidate(p, g) {
			out.Stuck, out.Example = true, g.ID
		}
	}
	return out
}
