package status

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Explain describes the state of some placement groups, or the effect of losing some nodes and disks.
func Explain(f *Facts, q *wire.Explain) (*wire.Explanation, error) {
	r := newReport(f)
	groups, err := r.v.Choose(q)
	if err != nil {
		return nil, err
	}
	x := placement.NewExplainer(r.v, r.Reports)
	x.Left = func(g ashlar.PGID, d ashlar.DiskID) uint64 { return r.progress[Replica{g, d}].Left }
	if err := x.Suppose(q.LostNodes, q.LostDisks, masterNames(&r.Raft)); err != nil {
		return nil, err
	}
	out := &wire.Explanation{Leader: r.Leader, Rate: uint64(r.speed), Groups: []wire.GroupWhy{}}
	disks := map[ashlar.DiskID]bool{}
	if q.Disk != 0 {
		disks[q.Disk] = true
	}
	for _, g := range groups {
		if g.ID <= q.After {
			continue
		}
		if len(out.Groups) == wire.ExplainMax {
			out.More = true
			break
		}
		out.Groups = append(out.Groups, x.Group(g))
		for _, m := range g.Members {
			disks[m.Disk] = true
		}
	}
	r.addHardware(q, out, disks)
	if r.Tiers != nil && q.After == 0 {
		out.Tiers = r.Tiers.Explain(q)
	}
	if len(q.LostNodes)+len(q.LostDisks) > 0 {
		out.Lost = x.Loss(groups)
		out.Lost.DamagedDisks = r.damagedIfLost(groups, x.IsLost)
		lostMasters(&r.Raft, q, out.Lost)
	}
	return out, nil
}

// addHardware adds the status of the disks and nodes that an explanation
// mentions.
func (r *builder) addHardware(q *wire.Explain, out *wire.Explanation, disks map[ashlar.DiskID]bool) {
	nodes := map[ashlar.NodeID]bool{}
	for _, id := range r.v.DiskIDs() {
		d := r.v.Disks[id]
		if n := r.v.Nodes[d.Node]; disks[id] || slices.Contains(q.LostDisks, id) || n != nil && (n.Name == q.Node || slices.Contains(q.LostNodes, n.Name)) {
			st, _ := r.diskStatus(d)
			out.Disks = append(out.Disks, st)
			nodes[d.Node] = true
		}
	}
	r.nodes()
	for _, st := range r.s.Nodes {
		if nodes[ashlar.NodeID(st.ID)] || st.Name == q.Node {
			out.Nodes = append(out.Nodes, st)
		}
	}
}

func masterNames(cons *consensus.Status) (out []string) {
	for _, m := range cons.Members {
		out = append(out, m.Name)
	}
	return out
}

// lostMasters tells whether the masters would keep a majority.
func lostMasters(cons *consensus.Status, q *wire.Explain, out *wire.LossWhy) {
	out.Nodes = q.LostNodes
	for _, d := range q.LostDisks {
		out.Disks = append(out.Disks, uint32(d))
	}
	out.HasLeader = true
	for _, m := range cons.Members {
		lost := slices.Contains(q.LostNodes, m.Name)
		if m.ID == cons.ID {
			out.HasLeader = !lost
		}
		if m.Learner {
			continue
		}
		out.Voters++
		if !lost && !m.Stuck && (m.Active || m.ID == cons.ID) {
			out.Left++
		}
	}
	out.Needed = out.Voters/2 + 1
	out.Majority = out.Left >= out.Needed
}
