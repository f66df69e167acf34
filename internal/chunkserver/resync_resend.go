package chunkserver

import (
	"slices"

	"github.com/tidwall/btree"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// resendStacked resends this epoch's changes to stacked layers. While the member lacked the lower layers,
// it could not complete partly written blocks. Later writes are correct there.
func (c *resync) resendStacked() error {
	t := c.t
	if t.d.store.LayerDigest(t.group, allLayers).Layers == 0 {
		return nil
	}
	keys, known, err := c.changedInEpoch()
	if err != nil {
		return err
	}
	// All chunks are listed first. Each page would otherwise resend all layers above it, and frequent
	// snapshots could keep the resync from ending.
	var layers chunksByLayer
	collect := func(page []wire.ChunkKey) error {
		for _, k := range page {
			if e, _ := t.d.store.Stacked(t.group, k.Layer); e.Parent != 0 {
				layers.add(k.Layer, k.Index)
			}
		}
		return nil
	}
	if known {
		err = collect(keys)
	} else {
		err = t.inventory.eachPage(wire.ChunkKey{}, lastChunk, collect)
	}
	if err != nil {
		return err
	}
	return c.resendUpwards(&layers)
}

// chunksByLayer has the indexes of chunks, in the order of their layers.
type chunksByLayer struct {
	btree.Map[ashlar.LayerID, []uint32]
}

func (m *chunksByLayer) add(l ashlar.LayerID, indexes ...uint32) {
	have, _ := m.Get(l)
	m.Set(l, append(have, indexes...))
}

// resendUpwards resends some chunks and those above them, lowest layer first. Until a chunk is resent, the
// member may complete further blocks from it.
func (c *resync) resendUpwards(layers *chunksByLayer) error {
	store, g := c.t.d.store, c.t.group
	for layers.Len() > 0 {
		l, indexes, _ := layers.PopMin()
		slices.Sort(indexes)
		indexes = slices.Compact(indexes)
		for _, i := range indexes {
			if err := c.resend(chunkstore.Key{Group: g, Layer: l, Index: i}); err != nil {
				return err
			}
		}
		above := store.NearestOver(g, l, 2)[1:]
		if len(above) == 0 {
			continue
		}
		if err := c.awaitChanges(); err != nil {
			return err
		}
		for _, upper := range above {
			layers.add(upper, indexes...)
		}
	}
	return nil
}

// resend sends what changed of a chunk in this epoch.
func (c *resync) resend(k chunkstore.Key) error {
	if epoch, known := c.t.d.store.ChangedEpoch(k); known && epoch < c.epoch {
		return nil
	}
	info, ok, err := c.t.d.store.Info(k)
	switch {
	case err != nil || !ok:
		return err
	case !info.Damaged && info.ChangedEpoch < c.epoch, info.Damaged && slices.Contains(c.copier.sentAsLost, k):
		return nil
	case info.Damaged: // the next attempt repairs it or copies it as damaged
		c.copier.from, c.copier.copied = wire.ChunkKey{Layer: k.Layer, Index: k.Index}, 0
		delete(c.done, c.copier.from)
	}
	regions, err := c.t.d.store.ChangedRegions(k, c.epoch-1)
	if err != nil {
		return err
	}
	data, err := chunkstore.DataRegions(c.t.d.store, k)
	if err != nil {
		return err
	}
	for _, r := range regions {
		if _, err := c.copier.copyRegion(k, r, data, false); err != nil {
			return err
		}
	}
	return nil
}
