package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// addMastersAdvice returns the advice to add count masters. It names nodes that are up and are not masters yet,
// and prefers those in a rack without a master.
func (r *builder) addMastersAdvice(advice string, count int) string {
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
		return advice + ": install and start each new node, then run `ashlar node add NAME`, or `ashlar node add NAME HOST:PORT` for a node without disks"
	}
	return advice + ": run " + strings.Join(candidates, " and ")
}

// member returns the master with the given name, or nil.
func (r *builder) member(name string) *consensus.MemberStatus {
	i := slices.IndexFunc(r.Raft.Members, func(m consensus.MemberStatus) bool { return m.Name == name })
	if i < 0 {
		return nil
	}
	return &r.Raft.Members[i]
}

// downAdvice returns the first step for a chunkserver that is down. Its node may still run as a master.
func (r *builder) downAdvice(name string) string {
	if m := r.member(name); m != nil && (m.Active || m.ID == r.Raft.ID) {
		return fmt.Sprintf("the node runs as a master, so check its log; if it has given up the chunkserver role, run `ashlar node drain %s --wait`", name)
	}
	return "start the node"
}

func (r *builder) masters() {
	r.masterClocks()
	voters, alive := 0, 0
	for _, m := range r.Raft.Members {
		self := m.ID == r.Raft.ID
		up := self || m.Active
		if !m.Learner {
			voters++
			if up && !m.Stuck {
				alive++
			}
		}
		explained := false
		for _, p := range r.Masters[m.ID].Problems {
			if _, isChunkserver := r.Chunkservers[r.v.NodeByName(m.Name)]; isChunkserver && p.Kind == wire.ProblemNodeSpace {
				continue // the list of nodes reports it
			}
			if p.Severity == unavailable {
				p.Severity = atRisk // this leader serves
			}
			r.s.Problems = append(r.s.Problems, p)
			explained = explained || p.Kind != wire.ProblemMasterRepaired && p.Kind != wire.ProblemNodeSpace
		}
		if why := r.Masters[m.ID].Stopped; !up && why != "" {
			r.problem(ofNode(wire.ProblemMasterStopped, m.Name), warning, fmt.Sprintf("the master on node %s has stopped: %s", m.Name, why),
				"the master retries automatically: free some space for its data directory, or repair the disk; "+
					"on a new disk the master rebuilds itself from the other masters")
		} else if !up && !explained {
			r.problem(ofNode(wire.ProblemMasterDown, m.Name), warning, fmt.Sprintf("master %s does not respond", m.Name),
				"start the node, or check its network")
		} else if up && m.Stuck {
			r.problem(ofNode(wire.ProblemMasterStuck, m.Name), warning, fmt.Sprintf("master %s responds, but does not store new metadata changes", m.Name),
				"the master is receiving a full checkpoint, or the disk with its data directory hangs; check the node's kernel log for disk errors")
		}
		r.s.Masters = append(r.s.Masters, wire.MasterStatus{
			ID: m.ID, Name: m.Name, Addr: m.Addr, Leader: self, Learner: m.Learner, Alive: up, Match: m.Match, Silent: m.Silent.Seconds(),
		})
	}
	switch {
	case voters > 2 && alive == voters/2+1:
		r.problem(topic{kind: wire.ProblemMastersNoSpare}, atRisk, fmt.Sprintf("%d of %d masters are up: one more failure stops the cluster", alive, voters), "start the other masters")
	case voters == 1:
		r.problem(topic{kind: wire.ProblemMastersCount}, warning, "there is only one master: if it fails, the cluster stops", r.addMastersAdvice("add two more masters", 2))
	case voters%2 == 0:
		next := r.addMastersAdvice("add a master to get an odd number", 1)
		if voters > config.MastersMax {
			next = fmt.Sprintf("at most %d are supported, so remove one: ashlar node remove NAME --role master", config.MastersMax)
		}
		r.problem(topic{kind: wire.ProblemMastersCount}, warning, fmt.Sprintf("there are %d masters, which tolerate no more failures than %d would", voters, voters-1), next)
	}
}
