package status

import (
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// States of nodes and disks.
const (
	nodeUp     = "up"
	nodeSilent = "silent"
	nodeDown   = "down"

	diskFull     = "full"
	diskDraining = "draining"
	diskDrained  = "drained"
	diskOffline  = "offline"
	diskFailed   = "failed"
	diskStalled  = "stalled"
)

// isRepairing reports whether data is being copied to a replica.
func (r *builder) isRepairing(k Replica) bool {
	g := r.v.Group(k.Group)
	if g == nil {
		return false
	}
	i, p := g.Index(k.Disk), r.v.Pool(g.Pool)
	return i >= 0 && g.Members[i].State == ashlar.Syncing && r.v.Serves(k.Disk) && p != nil && !p.Paused
}

// whyUnresponsive returns why a node that is marked up may have failed, or "".
func (r *builder) whyUnresponsive(id ashlar.NodeID) string {
	switch h := r.Chunkservers[id]; {
	case h.Disconnected:
		return "has closed its connection"
	case h.NeverRenewed:
		return "has not reported since the last leader election"
	case h.Silent > r.Dead/2:
		return fmt.Sprintf("has not reported for %.1f s", h.Silent.Seconds())
	}
	return ""
}

func (r *builder) nodes() {
	for _, id := range r.v.NodeIDs() {
		n := r.v.Nodes[id]
		st := wire.NodeStatus{
			ID: uint32(id), Name: n.Name, Addr: n.Addr, Rack: n.Rack, Alive: n.Up, State: nodeUp,
			Incarnation: uint64(n.Incarnation), Drain: n.Drain,
		}
		if n.Up {
			st.Silent = r.Chunkservers[id].Silent.Seconds()
			if why := r.whyUnresponsive(id); why != "" {
				st.State = nodeSilent
				r.unresponsiveNode(n, why)
			}
			r.clock(n.Name, r.Chunkservers[id].ClockAhead)
			dir := r.Chunkservers[id].DataDir
			r.s.Problems = append(r.s.Problems, DataDirProblems(n.Name, dir.Total, dir.Free)...)
		} else {
			st.State, st.Silent = nodeDown, time.Duration(r.Now-n.Since).Seconds()
		}
		if !n.Up && len(r.Refused[n.Name]) == 0 { // otherwise the node runs, and its disks are the problem
			r.problem(ofNode(wire.ProblemNodeDown, n.Name), warning, fmt.Sprintf("node %s has been down for %s", n.Name, r.ago(n.Since)),
				fmt.Sprintf("%s; %s; for details: ashlar why node %s", r.downAdvice(n.Name), r.repairOutlook(n), n.Name))
		}
		r.s.Nodes = append(r.s.Nodes, st)
	}
}

// dataDirLow is the free space of a data directory below which status warns.
// The threshold is at most a tenth of the file system.
const dataDirLow = 512 << 20

// DataDirProblems reports a node whose data directory is almost full.
func DataDirProblems(node string, total, free uint64) []wire.Problem {
	if free >= min(dataDirLow, total/10) {
		return nil
	}
	return []wire.Problem{{
		Kind: wire.ProblemNodeSpace, Subject: node, Node: node, Severity: warning,
		What: fmt.Sprintf("node %s has only %d MiB free for its data directory", node, free>>20),
		Next: "free some space on that file system: a master stops when its data directory is full, and all masters need about the same space",
	}}
}

// unresponsiveNode reports a node that may have failed, although its replicas
// still count as available.
func (r *builder) unresponsiveNode(n *placement.Node, why string) {
	severity := warning
	if len(r.v.GroupsOn(n.ID)) > 0 || r.hasShards(n) {
		severity = degraded
		h := r.Chunkservers[n.ID]
		r.s.Redundant = r.s.Redundant && !h.Disconnected && !h.NeverRenewed
	}
	r.problem(ofNode(wire.ProblemNodeSilent, n.Name), severity, fmt.Sprintf("node %s %s: its replicas may be unreachable", n.Name, why),
		fmt.Sprintf("the node is marked down if it does not report for %s", r.Dead))
}

func (r *builder) hasShards(n *placement.Node) bool {
	return slices.ContainsFunc(r.v.DiskIDs(), func(id ashlar.DiskID) bool { return r.v.Disks[id].Node == n.ID && r.v.Positions(id) > 0 })
}

// ago formats the age of an operation time.
func (r *builder) ago(t int64) string {
	return time.Duration(r.Now - t).Round(time.Second).String()
}

// repairOutlook says when the data of a node that is down is re-replicated.
func (r *builder) repairOutlook(n *placement.Node) string {
	after, slots := time.Duration(0), 0
	for _, g := range r.v.GroupsOn(n.ID) {
		for _, m := range g.Members {
			if m.Node != n.ID {
				continue
			}
			p := r.v.Pool(g.Pool)
			if p != nil && p.Paused {
				return fmt.Sprintf("its data is not re-replicated, because repair of pool %s is paused", p.Name)
			}
			if t := r.Reports.RepairTime(p); slots == 0 || t < after {
				after = t
			}
			slots++
		}
	}
	if slots == 0 && r.hasShards(n) {
		return "do not empty its disks, because they hold shards"
	}
	if slots == 0 && r.MissedRestore[n.ID] {
		return "do not empty its disks: they were missing when the metadata was restored, and may have newer data than the cluster (see " + MissedRestorePage + ")"
	}
	if slots == 0 && r.needsFormerReplicas() {
		return "do not empty its disks: their former replicas may have the last intact copy of a block"
	}
	if slots == 0 {
		return "it holds no data"
	}
	if slices.ContainsFunc(r.v.GroupsOn(n.ID), func(g *placement.Group) bool { return r.groupState(g, r.v.Pool(g.Pool), nil) == unavailable }) {
		return "some of its data has no reachable replica, so a drain cannot finish until a replica returns or you accept the loss (see `ashlar lost list`)"
	}
	if !r.canEmptyDisks(n) {
		return "the other nodes cannot take all its replicas, so add a replacement node before you drain it"
	}
	if left := after - time.Duration(r.Now-n.Since); left > 0 {
		return fmt.Sprintf("otherwise re-replication of its data starts in %s", left.Round(time.Second))
	}
	return "its data is being re-replicated, if other nodes can take it"
}

// canEmptyDisks reports whether the replicas of each disk of a node fit on other disks.
func (r *builder) canEmptyDisks(n *placement.Node) bool {
	for id, d := range r.v.Disks {
		if d.Node == n.ID && !r.v.CanEmpty(r.Reports, id) {
			return false
		}
	}
	return true
}
