package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// handleRestoreStacks prepares an outdated replica for taking over its group. The replica has its data
// in layers that were frozen or merged since. It now records them below the layers that the files use.
// It needs no registration, because the masters refuse a restored disk until the loss is accepted.
func (s *Server) handleRestoreStacks(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.RestoreStacks)
	w, err := s.workingDisk(m.Disk)
	if err != nil {
		return nil, err
	}
	d, reply := w.store, new(wire.LayerPage)
	rec, ok := d.Group(m.Group)
	if !ok {
		return reply, nil // it has no data
	}
	if rec.Config.Epoch > m.Epoch {
		return nil, ashlar.E("restore layers", ashlar.Conflict, fmt.Sprintf("pg %d", m.Group), errors.New("the group has changed since the plan was made"))
	}
	var stacks []wire.Stacked
	var frozen []wire.ObjectGen
	for _, a := range m.Layers {
		unmerged, err := unmergedLayers(d, m.Group, &a)
		if err != nil {
			return nil, err
		}
		for _, id := range unmerged {
			reply.Stacks = append(reply.Stacks, wire.Stacked{Layer: a.Layer, Parent: id})
		}
		upper := a.Layer
		for _, lower := range append(unmerged, a.Parent) {
			e, ok := d.Stacked(m.Group, upper)
			if !ok {
				e = wire.Stacked{Layer: upper, Hidden: wire.HiddenNone}
			}
			if e.Parent != lower {
				e.Parent = lower
				stacks = append(stacks, e)
				// A late write must not change the layer (I-10).
				if gen := d.Generation(m.Group, lower); lower != 0 && gen != wire.GenerationMerged && !d.HasOver(m.Group, lower) {
					frozen = append(frozen, wire.ObjectGen{Layer: lower, Gen: gen + 1})
				}
			}
			upper = lower
		}
	}
	// In this order a repeated request raises no generation twice.
	if err := d.SetStacks(m.Group, stacks); err != nil {
		return nil, err
	}
	return reply, d.SetGenerations(m.Group, frozen)
}

// unmergedLayers returns the layers that a replica still has between a layer and its parent, the
// highest first.
func unmergedLayers(d *chunkstore.Disk, g ashlar.PGID, a *wire.Ancestry) (layers []ashlar.LayerID, err error) {
	for _, id := range a.Merged {
		chunks, err := d.ChunksOf(g, id, 0, 1)
		if err != nil {
			return nil, err
		}
		if _, stacked := d.Stacked(g, id); stacked || len(chunks) > 0 {
			layers = append(layers, id)
		}
	}
	// The replica's own records add the merges that a leader before 0.8.0 has finished.
	for _, id := range append([]ashlar.LayerID{a.Layer}, layers...) {
		for e, _ := d.Stacked(g, id); e.Parent > a.Parent && e.Parent < e.Layer && !slices.Contains(layers, e.Parent); e, _ = d.Stacked(g, e.Parent) {
			layers = append(layers, e.Parent)
		}
	}
	slices.Sort(layers)
	slices.Reverse(layers)
	return layers, nil
}
