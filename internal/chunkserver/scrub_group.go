package chunkserver

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/scrub"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// scrubGroup implements scrub.Group.
type scrubGroup struct{ t *replica }

func (g scrubGroup) ID() ashlar.PGID                          { return g.t.group }
func (g scrubGroup) Serving() (ashlar.Epoch, []ashlar.DiskID) { return g.t.leading() }
func (g scrubGroup) Tracker() *scrub.Tracker                  { return &g.t.scrubs }
func (g scrubGroup) Has(k wire.ChunkKey) bool                 { return g.t.d.store.Has(g.t.key(k)) }
func (g scrubGroup) YieldToClients(ctx context.Context)       { g.t.d.letClients(ctx) }

func (g scrubGroup) Keys(d ashlar.DiskID, e ashlar.Epoch, from wire.ChunkKey) ([]wire.ChunkKey, error) {
	if d == g.t.d.number() {
		return g.t.d.store.Keys(g.t.group, from, wire.ChunkListMax)
	}
	return g.t.peer(d, e).chunks(from)
}

// Layers returns only the stack records of other replicas.
func (g scrubGroup) Layers(d ashlar.DiskID, e ashlar.Epoch) (layers []wire.Stacked, err error) {
	t := g.t
	if d == t.d.number() {
		for r := range t.inventory.layerRecords(allLayers) {
			if r.Layer != lossLayer && (r.Gen != wire.GenerationMerged || r.Stack.Layer != 0) {
				layers = append(layers, wire.Stacked{Layer: r.Layer, Parent: r.Stack.Parent})
			}
		}
		return layers, nil
	}
	for m := (&wire.ListStacks{Disk: d, Group: t.group, Epoch: e}); ; m.After = layers[len(layers)-1].Layer {
		var page wire.LayerPage
		if err := t.peer(d, e).request(m, &page); err != nil {
			return nil, err
		}
		if layers = append(layers, page.Stacks...); len(page.Stacks) < wire.LayerPageMax {
			return layers, nil
		}
	}
}

func (g scrubGroup) Check(k wire.ChunkKey, e ashlar.Epoch) (scrub.Result, error) {
	result, err := g.t.scrubChunk(g.t.key(k), e)
	if err == nil && g.t.epoch() != e { // the comparison may have left out a replica
		err = ashlar.WrongEpoch
	}
	return result, err
}

func (g scrubGroup) SetOrigin(d ashlar.DiskID, e ashlar.Epoch, k wire.ChunkKey, origin *wire.Origin) error {
	t := g.t
	if d == t.d.number() {
		return t.d.store.SetOrigin(t.key(k), origin)
	}
	return t.peer(d, e).request(&wire.Copy{Disk: d, Group: t.group, Epoch: e, Layer: k.Layer, Chunk: k.Index, Origin: *origin}, nil)
}

func (g scrubGroup) Owner(k wire.ChunkKey) ashlar.Inode {
	if info, ok, err := g.t.d.store.Info(g.t.key(k)); err == nil && ok && !info.Damaged {
		return info.Owner
	}
	return 0
}

func (g scrubGroup) LastLayer() (last ashlar.LayerID, err error) {
	for r := range g.t.inventory.layerRecords(allLayers) {
		last = r.Layer
	}
	// The catalog lists only forwards. The step doubles while it finds chunks.
	for step := ashlar.LayerID(1); step > 0 && last+step > last; {
		keys, err := g.t.d.store.Keys(g.t.group, wire.ChunkKey{Layer: last + step}, 1)
		if err != nil {
			return 0, err
		}
		if len(keys) > 0 {
			last, step = keys[0].Layer, step*2
		} else {
			step /= 2
		}
	}
	return last, nil
}

func (g scrubGroup) UnresolvedLayers() (layers []ashlar.LayerID) {
	for _, c := range g.t.d.store.Unresolved().In(g.t.group) {
		layers = append(layers, c.Layer)
	}
	return layers
}
