package status

import (
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/latency"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// slowness adds latencies to the listed disks and nodes, and reports the slow ones.
func (r *builder) slowness() {
	x := &r.Latencies
	for i := range r.s.Disks {
		d := &r.s.Disks[i]
		id := ashlar.DiskID(d.ID)
		d.Latency, d.Slow = x.Disks[id].Seconds(), r.v.Serves(id) && x.IsSlow(latency.Subject{Disk: id})
	}
	for i := range r.s.Nodes {
		n := &r.s.Nodes[i]
		n.RoundTrip, n.Slow = x.Nodes[n.Name].Seconds(), n.Alive && x.IsSlow(latency.Subject{Node: n.Name})
	}
	for _, f := range x.Findings {
		switch {
		case f.Disk != 0:
			r.slowDisk(f)
		case f.Peer == "":
			r.slowNode(f)
		default:
			r.problem(topic{kind: wire.ProblemLinkSlow, subject: f.Node + "," + f.Peer}, warning,
				withFigures(fmt.Sprintf("the network link between nodes %s and %s is slow", f.Node, f.Peer), f),
				"writes to data with replicas on both nodes wait for this link; check the switches and routes between the two nodes")
		}
	}
}

func withFigures(what string, f latency.Finding) string {
	if f.Latency == 0 {
		return what
	}
	return what + ": " + f.Figures()
}

// slowDisk reports a slow disk, unless it delays nothing because it has no replica.
func (r *builder) slowDisk(f latency.Finding) {
	if !r.v.Serves(f.Disk) || r.v.Slots(f.Disk) == 0 {
		return
	}
	d := r.v.Disks[f.Disk]
	node := r.v.Nodes[d.Node].Name
	next := "reads avoid the disk where possible, but writes still wait for it; check its SMART data and the kernel log; " +
		r.retireAdvice(d, drainAdvice(r.v.Draining(d.ID), true, "disk", fmt.Sprint(d.ID)))
	r.problem(topic{wire.ProblemDiskSlow, fmt.Sprint(d.ID), node}, warning, withFigures(fmt.Sprintf("disk %d (%s on %s) is slow", d.ID, d.Path, node), f), next)
}

// slowNode reports a node with a slow link, unless it has no replica and does not lead the masters.
func (r *builder) slowNode(f latency.Finding) {
	next := "check the node's cable, switch port and CPU load"
	n := r.v.Nodes[r.v.NodeByName(f.Node)]
	stores, leads := n != nil && n.Up && len(r.v.OnNode(n.ID)) > 0, f.Node == r.s.Leader
	if !stores && !leads {
		return
	}
	if leads && len(r.s.Masters) > 1 {
		next += "; the node leads the masters, so restart it to have another master take over"
	}
	if stores {
		next = "reads avoid the node where possible, but writes still wait for it; " + next + "; " +
			drainAdvice(n.Drain, r.v.MayDrainNode(n.ID) && r.canEmptyDisks(n), "node", n.Name)
	}
	r.problem(ofNode(wire.ProblemLinkSlow, f.Node), warning, withFigures(fmt.Sprintf("node %s has a slow network link", f.Node), f), next)
}

// drainAdvice says how to take a slow disk or node out of the write path.
func drainAdvice(draining, possible bool, noun, name string) string {
	command := fmt.Sprintf("ashlar %s drain %s", noun, name)
	switch {
	case draining:
		return "writes become fast again when the " + noun + " has been drained"
	case !possible:
		return "to make writes fast again, add another " + noun + " that can take its replicas, then run: " + command
	}
	return "to make writes fast again, move its replicas elsewhere: " + command
}
