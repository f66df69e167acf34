package chunkstore

import (
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ChunkInfo is what List tells of a chunk.
type ChunkInfo struct {
	Key          Key
	ChangedEpoch ashlar.Epoch
	ChunkSize    uint32
	wire.Origin
	// Damaged says that its header can not be read; the fields before are
	// empty then.
	Damaged bool
}

// Keys returns the chunks of a group from a key on, in order of layer and
// index, at most limit of them.
func (d *Disk) Keys(g ashlar.PGID, from wire.ChunkKey, limit int) ([]wire.ChunkKey, error) {
	if err := d.Failed(); err != nil {
		return nil, err
	}
	if limit <= 0 {
		return nil, nil
	}
	return d.catalog.names(g, from, math.MaxUint64, limit)
}

// ChunksOf returns the indexes from one on that a layer, those below it not
// counted, has chunks of in a group, in order, at most limit of them.
func (d *Disk) ChunksOf(g ashlar.PGID, l ashlar.LayerID, from uint32, limit int) (out []uint32, err error) {
	if err := d.Failed(); err != nil || limit <= 0 {
		return nil, err
	}
	keys, err := d.catalog.names(g, wire.ChunkKey{Layer: l, Index: from}, l, limit)
	for _, k := range keys {
		out = append(out, k.Index)
	}
	return out, err
}

// List is Keys with what is in the chunks' headers. Chunks removed meanwhile
// are left out, so that it may return fewer than limit before the end; use the
// last key to go on, and Keys to tell the end.
func (d *Disk) List(g ashlar.PGID, from wire.ChunkKey, limit int) ([]ChunkInfo, error) {
	keys, err := d.Keys(g, from, limit)
	if err != nil {
		return nil, err
	}
	out := make([]ChunkInfo, 0, len(keys))
	for _, k := range keys {
		info, ok, err := d.Info(Key{g, k.Layer, k.Index})
		if err != nil {
			return nil, err
		}
		if ok {
			out = append(out, info)
		}
	}
	return out, nil
}

// Info returns what is in a chunk's header, and false if there is no chunk. A
// damaged header is no error but told.
func (d *Disk) Info(key Key) (ChunkInfo, bool, error) {
	c, err := d.get(key)
	if k := ashlar.KindOf(err); k == ashlar.Corrupt || k == ashlar.Version {
		return ChunkInfo{Key: key, Damaged: true}, true, nil
	}
	if err != nil {
		return ChunkInfo{}, false, err
	}
	defer d.handles.release(c)
	if c.state.Load() != opened {
		return ChunkInfo{}, false, nil
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	return ChunkInfo{Key: key, ChangedEpoch: c.hdr.changed, ChunkSize: c.hdr.size, Origin: c.hdr.origin}, true, nil
}

// DataSize returns the size of a chunk's data according to the catalog.
func (d *Disk) DataSize(k Key) uint64 { return blocksOf(d.catalog.about(k).bounds) * block }
