package admin

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// ExplainLostMax limits the length of ExplainQuery.LostNodes and of ExplainQuery.LostDisks.
const ExplainLostMax = 256

// ExplainQuery selects placement groups for [Conn.Explain]. The zero value selects all.
type ExplainQuery struct {
	Groups []ashlar.PGID // these groups
	Disk   ashlar.DiskID // the groups with a replica on this disk
	Node   string        // the groups with a replica on this node

	// LostNodes lists nodes to assume permanently lost. The result then predicts the effect.
	LostNodes []string
	// LostDisks lists disks to assume permanently lost, like LostNodes.
	LostDisks []ashlar.DiskID
}

// Explain reports where the replicas of placement groups are, why they are moving, and how the loss
// of nodes or disks would affect them. It changes nothing.
func (c *Conn) Explain(ctx context.Context, q ExplainQuery) (*report.Explanation, error) {
	batches := slices.Collect(slices.Chunk(q.Groups, wire.ExplainMax))
	if len(batches) == 0 {
		batches = append(batches, nil)
	}
	var all *report.Explanation
	for _, groups := range batches {
		m := wire.Explain{Groups: groups, Disk: q.Disk, Node: q.Node, LostNodes: q.LostNodes, LostDisks: q.LostDisks}
		for more := true; more; {
			var r wire.ExplainReply
			if err := c.wire().Call(ctx, &m, &r); err != nil {
				return nil, err
			}
			page, err := r.Get()
			if err != nil {
				return nil, err
			}
			all = mergeExplanations(all, page, m.After == 0)
			if more = page.More && len(page.Groups) > 0; more {
				m.After = ashlar.PGID(page.Groups[len(page.Groups)-1].ID)
			}
		}
	}
	all.More = false
	return all, nil
}

// mergeExplanations adds a page to all, which may be nil. Every page of a batch repeats the totals
// of the batch, so only those of the first page count.
func mergeExplanations(all, page *report.Explanation, first bool) *report.Explanation {
	if all == nil {
		return page
	}
	all.Groups = append(all.Groups, page.Groups...)
	for _, d := range page.Disks {
		if !slices.ContainsFunc(all.Disks, func(o report.DiskStatus) bool { return o.ID == d.ID }) {
			all.Disks = append(all.Disks, d)
		}
	}
	for _, n := range page.Nodes {
		if !slices.ContainsFunc(all.Nodes, func(o report.NodeStatus) bool { return o.ID == n.ID }) {
			all.Nodes = append(all.Nodes, n)
		}
	}
	for _, t := range page.Tiers {
		if !slices.ContainsFunc(all.Tiers, func(o report.TierWhy) bool { return o.Pool == t.Pool }) {
			all.Tiers = append(all.Tiers, t)
		}
	}
	if sum, l := all.Lost, page.Lost; sum != nil && l != nil && first {
		sum.Groups += l.Groups
		sum.Touched += l.Touched
		sum.Gone += l.Gone
		sum.Unavailable += l.Unavailable
		sum.ReadOnly += l.ReadOnly
		sum.AtRisk += l.AtRisk
		sum.Degraded += l.Degraded
		sum.Whole += l.Whole
		sum.Homeless += l.Homeless
		sum.DamagedDisks = slices.Compact(slices.Sorted(slices.Values(append(sum.DamagedDisks, l.DamagedDisks...))))
	}
	return all
}
