package master

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
)

// addMastersAdvice returns the advice to add count masters. It names nodes that are up and are not masters yet,
// and prefers those in a rack without a master.
func (r *report) addMastersAdvice(advice string, count int) string {
	racks := map[string]bool{}
	var candidates []string
	nodes := slices.Clone(r.v.NodeIDs())
	slices.SortFunc(nodes, func(a, b ashlar.NodeID) int { return strings.Compare(r.v.Nodes[a].Name, r.v.Nodes[b].Name) })
	for _, id := range nodes {
		if n := r.v.Nodes[id]; r.member(n.Name) != nil {
			racks[n.Rack] = true
		}
	}
	for _, anyRack := range []bool{false, true} {
		for _, id := range nodes {
			n := r.v.Nodes[id]
			command := "`ashlar node add " + n.Name + "`"
			if len(candidates) < count && n.Up && !n.Drain && r.member(n.Name) == nil && (anyRack || !racks[n.Rack]) && !slices.Contains(candidates, command) {
				candidates, racks[n.Rack] = append(candidates, command), true
			}
		}
	}
	if len(candidates) < count {
		return advice + ": install and start each new node, then run `ashlar node add NAME`"
	}
	return advice + ": run " + strings.Join(candidates, " and ")
}

// member returns the master with the given name, or nil.
func (r *report) member(name string) *consensus.MemberStatus {
	i := slices.IndexFunc(r.cons.Members, func(m consensus.MemberStatus) bool { return m.Name == name })
	if i < 0 {
		return nil
	}
	return &r.cons.Members[i]
}

// downAdvice returns the first step for a chunkserver that is down. Its node may still run as a master.
func (r *report) downAdvice(name string) string {
	if m := r.member(name); m != nil && (m.Active || m.ID == r.cons.ID) {
		return fmt.Sprintf("the node runs as a master, so check its log; if it has given up the chunkserver role, run `ashlar node drain %s --wait`", name)
	}
	return "start the node"
}
