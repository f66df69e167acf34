package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// handleRestoreStacks prepares an outdated replica for taking over its group. The replica has its data
// in layers that were frozen or merged since. It now records them below the layers that the files use.
// It needs no registration, because the masters refuse a restored disk until the loss is accepted.
func (s *Server) handleRestoreStacks(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.RestoreStacks)
	w, err := s.workingDisk(m.Disk)
	if err != nil {
		return nil, err
	}
	s.restacking.Lock()
	defer s.restacking.Unlock()
	d, reply := w.store, new(wire.LayerPage)
	rec, ok := d.Group(m.Group)
	if !ok {
		return reply, nil // it has no data
	}
	if rec.Config.Epoch > m.Epoch {
		return nil, ashlar.E("restore layers", ashlar.Conflict, fmt.Sprintf("pg %d", m.Group), errors.New("the group has changed since the plan was made"))
	}
	if err := repeatMergesDown(ctx, d, m, rec.Config.Epoch); err != nil {
		return nil, err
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
		if _, stacked := d.Stacked(g, id); id < a.Layer && (stacked || len(chunks) > 0) {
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

// repeatMergesDown makes the downward merges that a request names or implies.
func repeatMergesDown(ctx context.Context, d *chunkstore.Disk, m *wire.RestoreStacks, e ashlar.Epoch) error {
	targets, seen := map[ashlar.LayerID]ashlar.LayerID{}, map[ashlar.LayerID]bool{}
	for _, a := range m.Layers {
		for _, id := range a.Merged {
			if id > a.Layer {
				targets[id] = a.Layer
			}
		}
		// A restore of the metadata drops the history. A layer that two others need cannot have moved up.
		unmerged, err := unmergedLayers(d, m.Group, &a)
		if err != nil {
			return err
		}
		for _, id := range unmerged {
			if seen[id] && a.Parent != 0 {
				targets[id] = a.Parent
			}
			seen[id] = true
		}
	}
	for _, id := range slices.Sorted(maps.Keys(targets)) {
		if err := repeatMergeDown(ctx, &chunkstore.Merger{Disk: d, Group: m.Group, Lower: targets[id], Upper: id, Epoch: e, LastReplica: true}); err != nil {
			return err
		}
	}
	return nil
}

// repeatMergeDown makes a downward merge that an outdated replica has missed. No other replica is left
// to wait for. After a timeout, the next request continues the merge.
func repeatMergeDown(ctx context.Context, m *chunkstore.Merger) error {
	d := m.Disk
	chunks, err := d.ChunksOf(m.Group, m.Upper, 0, 1)
	if _, stacked := d.Stacked(m.Group, m.Upper); err != nil || !stacked && len(chunks) == 0 && !d.HasOver(m.Group, m.Upper) {
		return err
	}
	if e, _ := d.Stacked(m.Group, m.Upper); e.Parent > m.Lower && e.Parent < m.Upper { // the history lacks that layer
		between := *m
		between.Upper = e.Parent
		if err := repeatMergeDown(ctx, &between); err != nil {
			return err
		}
	}
	steps := []func() error{
		m.Begin,
		func() error { return m.Trim(0, chunkstore.NoTimeLimit) },
		m.Unhide,
		func() error { return moveAllDown(ctx, m) },
		m.Relink,
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return d.DeleteLayer(m.Group, m.Upper)
}

func moveAllDown(ctx context.Context, m *chunkstore.Merger) error {
	m.SplitPages = true // the disk may be full
	for from := wire.LayerOffset(0); from < wire.LayerEnd && ctx.Err() == nil; {
		to, _, err := m.Plan(from, takeMax, mergeUnit)
		if err == nil {
			err = m.Copy(from, to)
		}
		if err == nil {
			err = m.Disk.SyncLayer(m.Group, m.Lower)
		}
		if err == nil {
			err = m.Release(wire.OffsetIn(from.Chunk(), 0), to)
		}
		if err != nil {
			return err
		}
		from = to
	}
	return ctx.Err()
}
