package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// lostAfterMin is the shortest outage after which the removal of a node is suggested. A reboot
// usually takes longer.
const lostAfterMin = time.Minute

// Downtime returns how long a node has been down. down is false if its chunkserver or its master
// responds, or if the node has neither role.
func Downtime(st *wire.Status, node string) (d time.Duration, down bool) {
	seconds := 0.0
	for _, m := range st.Masters {
		if m.Name == node && m.Alive {
			return 0, false
		} else if m.Name == node {
			seconds, down = m.Silent, true
		}
	}
	for _, n := range st.Nodes {
		if n.Name == node && n.State == "up" {
			return 0, false
		} else if n.Name == node { // this time is valid across leader elections
			seconds, down = n.Silent, true
		}
	}
	return time.Duration(seconds * float64(time.Second)), down
}

// MayBeLost reports whether a node has been down for so long that its removal is worth suggesting.
// That is the case when no pool waits for the node's return any more.
func MayBeLost(st *wire.Status, node string) bool {
	wait := lostAfterMin
	for _, p := range st.Pools {
		wait = max(wait, time.Duration(p.Repair.After*float64(time.Second)))
	}
	d, down := Downtime(st, node)
	return down && d >= wait
}

// adviseRemoval explains how to remove each node that may be lost, in one problem of that node.
func adviseRemoval(st *wire.Status) {
	for i := range st.Problems {
		p := &st.Problems[i]
		if p.Kind != wire.ProblemNodeDown && p.Kind != wire.ProblemMasterDown || !MayBeLost(st, p.Node) {
			continue
		}
		if p.Kind == wire.ProblemMasterDown && slices.ContainsFunc(st.Nodes, func(n wire.NodeStatus) bool { return n.Name == p.Node }) {
			continue // node_down has the advice
		}
		commands := "ashlar node remove " + p.Node
		if slices.ContainsFunc(st.Disks, func(d wire.DiskStatus) bool { return d.Node == p.Node && d.Groups+d.ShardSets > 0 }) {
			commands = fmt.Sprintf("ashlar node drain %s --wait && %s", p.Node, commands)
		}
		p.Next += "; if the node is permanently lost: " + commands
	}
}
