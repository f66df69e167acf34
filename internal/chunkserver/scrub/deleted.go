package scrub

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// freeDeletedLayers has the masters repeat the deletion of layers that a replica still has. Such
// layers return from a replica that missed their deletion, if the primary has lost its catalog.
func freeDeletedLayers(ctx context.Context, n *Node, r replicas) error {
	deleted := map[ashlar.LayerID]bool{}
	ask := func(layers []ashlar.LayerID) error {
		for batch := range slices.Chunk(layers, wire.DeletedLayersMax) {
			var reply wire.DeletedLayers
			if err := n.CallLeader(ctx, &wire.FindDeletedLayers{Layers: batch}, &reply); err != nil {
				return err
			}
			for _, id := range reply.Layers {
				deleted[id] = true
			}
		}
		return nil
	}
	if err := r.eachLayer(0, ask); err != nil {
		return err
	}
	parents, err := r.parents()
	if err != nil {
		return err
	}
	if err := ask(slices.Sorted(maps.Keys(parents))); err != nil {
		return err
	}
	// A layer that was merged away may have the only valid copy of a damaged block.
	if slices.ContainsFunc(r.group.UnresolvedLayers(), func(id ashlar.LayerID) bool { return !deleted[id] }) {
		return nil
	}
	keepVisible(deleted, parents)
	for batch := range slices.Chunk(slices.Sorted(maps.Keys(deleted)), wire.DeletedLayersMax) {
		if err := n.CallLeader(ctx, &wire.FreeLayers{Session: n.Session, Group: r.group.ID(), Layers: batch}, nil); err != nil {
			return err
		}
	}
	return nil
}

// parents returns, for each layer with a record, the layers directly below it on any replica.
func (r replicas) parents() (map[ashlar.LayerID][]ashlar.LayerID, error) {
	parents := map[ashlar.LayerID][]ashlar.LayerID{}
	for _, d := range r.disks {
		records, err := r.group.Layers(d, r.epoch)
		if err != nil {
			return nil, fmt.Errorf("cannot list the layers on disk %d: %w", d, err)
		}
		for _, s := range records {
			parents[s.Layer] = append(parents[s.Layer], s.Parent)
		}
	}
	return parents, nil
}

// keepVisible removes from deleted all layers below a layer that stays. A replica that was rolled back
// to before a merge still reads current data from them.
func keepVisible(deleted map[ashlar.LayerID]bool, parents map[ashlar.LayerID][]ashlar.LayerID) {
	kept := slices.DeleteFunc(slices.Collect(maps.Keys(parents)), func(id ashlar.LayerID) bool { return deleted[id] })
	for ; len(kept) > 0; kept = kept[1:] {
		for _, parent := range parents[kept[0]] {
			if deleted[parent] {
				delete(deleted, parent)
				kept = append(kept, parent)
			}
		}
	}
}
