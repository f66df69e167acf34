package master

import (
	"context"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/reconcile"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// compareReplicas has those in-sync replicas resynchronized that lack an operation which the metadata
// lacks too. Exact metadata does not need this, because the leader repeats every unfinished operation.
func (r *reconciliation) compareReplicas(ctx context.Context, now int64, groups []placement.GroupSource) error {
	v, err := placement.Load(r.tx)
	if err != nil {
		return err
	}
	for i := range groups {
		g := &groups[i]
		if r.progress("comparing the replicas", uint64(i), uint64(len(groups))); len(g.Peers) == 0 {
			continue
		}
		disks := slices.Concat([]wire.UUID{g.Disk}, g.Peers)
		var replicas []*reconcile.ReplicaLayers
		for _, d := range disks {
			n, layers := r.replicaOn(g.ID, d).node, reconcile.NewReplicaLayers()
			if err := r.listLayers(ctx, n, d, g.ID, func(page *wire.LayerPage) error { layers.Add(page); return nil }); err != nil {
				return fmt.Errorf("cannot read pg %d on node %s: %w", g.ID, n.Name, err)
			}
			replicas = append(replicas, layers)
		}
		var inSync []wire.UUID
		for _, at := range reconcile.InSync(replicas) {
			inSync = append(inSync, disks[at])
		}
		g.Node, g.Disk, g.Peers = &r.replicaOn(g.ID, inSync[0]).node.NodeContents, inSync[0], inSync[1:]
		placement.KeepInSync(r.tx, v, now, g.ID, inSync)
	}
	return nil
}

// listLayers calls use with each page of a replica's records of layers.
func (r *reconciliation) listLayers(ctx context.Context, n *reachedNode, disk wire.UUID, g ashlar.PGID, use func(*wire.LayerPage) error) error {
	for q := (&wire.ListLayers{Disk: disk, Group: g}); ; q.From += wire.LayerPageMax {
		var page wire.LayerPage
		if err := r.ask(ctx, n, q, &page); err != nil {
			return err
		}
		if err := use(&page); err != nil || max(len(page.Generations), len(page.Stacks)) < wire.LayerPageMax {
			return err
		}
	}
}
