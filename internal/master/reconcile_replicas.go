package master

import (
	"context"
	"fmt"
	"slices"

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
			layers, err := r.layersOf(ctx, r.replicaOn(g.ID, d))
			if err != nil {
				return err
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

// layersOf reads all of a replica's records of layers.
func (r *reconciliation) layersOf(ctx context.Context, p reachedReplica) (*reconcile.ReplicaLayers, error) {
	layers := reconcile.NewReplicaLayers()
	if err := r.listLayers(ctx, p, func(page *wire.LayerPage) error { layers.Add(page); return nil }); err != nil {
		return nil, fmt.Errorf("cannot read pg %d on node %s: %w", p.Config.ID, p.node.Name, err)
	}
	return layers, nil
}

// listLayers calls use with each page of a replica's records of layers.
func (r *reconciliation) listLayers(ctx context.Context, p reachedReplica, use func(*wire.LayerPage) error) error {
	for q := (&wire.ListLayers{Disk: p.disk.UUID, Group: p.Config.ID}); ; q.From += wire.LayerPageMax {
		var page wire.LayerPage
		if err := r.ask(ctx, p.node, q, &page); err != nil {
			return err
		}
		if err := use(&page); err != nil || max(len(page.Generations), len(page.Stacks)) < wire.LayerPageMax {
			return err
		}
	}
}

// listChunks calls use with each page of a replica's chunks.
func (r *reconciliation) listChunks(ctx context.Context, p reachedReplica, use func([]wire.ChunkSummary) error) error {
	for q := (&wire.ListChunks{Disk: p.disk.UUID, Group: p.Config.ID}); ; q.From.Index++ {
		var page wire.ChunkPage
		if err := r.ask(ctx, p.node, q, &page); err != nil || len(page.Chunks) == 0 {
			return err
		}
		q.From = page.Chunks[len(page.Chunks)-1].ChunkKey
		if err := use(page.Chunks); err != nil {
			return err
		}
	}
}
