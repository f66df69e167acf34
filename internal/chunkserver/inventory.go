package chunkserver

import (
	"iter"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// inventory lists and exports the chunks and layer records that one disk has of one group. It only reads,
// and takes no range locks.
type inventory struct {
	store *chunkstore.Disk
	group ashlar.PGID
}

// listPage is how many chunk names are handled at a time.
const listPage = 4096

// eachPage calls f with the chunks of this replica from first to last, a page at a time.
func (v inventory) eachPage(first, last wire.ChunkKey, f func([]wire.ChunkKey) error) error {
	for limit := 2; ; limit = min(8*limit, listPage) { // most layers have one chunk
		keys, err := v.store.Keys(v.group, first, limit)
		if keys = upTo(keys, last); err == nil {
			err = f(keys)
		}
		if err != nil || len(keys) < limit {
			return err
		}
		first = keyAfter(keys[limit-1])
	}
}

// changesMax is the number of changes above which all chunks are compared instead. It bounds memory.
const changesMax = 1 << 20

// changedSince returns, in order, the chunks that may have changed after an epoch, and optionally
// those that were deleted. known is false if the catalog cannot tell, or if there are too many.
func (v inventory) changedSince(since ashlar.Epoch, deleted bool) (keys []wire.ChunkKey, known bool, err error) {
	for from, more := (chunkstore.Change{}), true; more; {
		page, known, err := v.store.Changes(v.group, since, from, listPage)
		if err != nil || !known {
			return nil, false, err
		}
		for _, change := range page {
			if from = change.Next(); deleted || !change.Deleted {
				keys = append(keys, change.ChunkKey)
			}
		}
		if len(keys) > changesMax {
			return nil, false, nil
		}
		more = len(page) == listPage
	}
	sortKeys(keys)
	return slices.Compact(keys), true, nil
}

// totals returns the totals of this replica. Files without a header do not count, because a resync
// does not create them on the member.
func (v inventory) totals() (*wire.ChunkTotals, error) {
	unborn, err := v.store.Unborn(v.group)
	if err != nil {
		return nil, err
	}
	all, known := v.store.Totals(v.group)
	for _, k := range unborn {
		if v.store.Has(chunkstore.Key{Group: v.group, Layer: k.Layer, Index: k.Index}) {
			all.Chunks, all.Digest = all.Chunks-1, all.Digest-chunkstore.NameDigest(k)
		}
	}
	return &wire.ChunkTotals{Known: known, Chunks: all.Chunks, Digest: all.Digest, Bytes: all.LocalBytes}, nil
}

var allLayers = wire.LayerRange{Last: math.MaxUint64}

// layerRecords yields the records in ranges. It reads them a page at a time.
func (v inventory) layerRecords(ranges ...wire.LayerRange) iter.Seq[chunkstore.LayerRecord] {
	return func(yield func(chunkstore.LayerRecord) bool) {
		for _, r := range ranges {
			for more := true; more; {
				page := v.store.LayerRecords(v.group, r, listPage)
				for _, rec := range page {
					if r.First = rec.Layer + 1; !yield(rec) {
						return
					}
				}
				more = len(page) == listPage && r.First != 0
			}
		}
	}
}

// eachPageOf is eachPage for the chunks of some layers.
func (v inventory) eachPageOf(layers []ashlar.LayerID, f func([]wire.ChunkKey) error) error {
	for _, l := range layers {
		if err := v.eachPage(wire.ChunkKey{Layer: l}, wire.ChunkKey{Layer: l, Index: math.MaxUint32}, f); err != nil {
			return err
		}
	}
	return nil
}

// upperLayers returns the layers that lie over another one.
func (v inventory) upperLayers() (layers []ashlar.LayerID) {
	for rec := range v.layerRecords(allLayers) {
		if rec.Stack.Parent != 0 {
			layers = append(layers, rec.Layer)
		}
	}
	return layers
}

// unknownLayers returns the layers of which this replica has nothing, or only a tombstone.
func (v inventory) unknownLayers(layers []ashlar.LayerID) (out []ashlar.LayerID, err error) {
	d := v.store
	for _, l := range layers {
		_, stacked := d.Stacked(v.group, l)
		if gen := d.Generation(v.group, l); stacked || gen != 1 && gen != wire.GenerationMerged {
			continue
		}
		chunks, err := d.ChunksOf(v.group, l, 0, 1)
		if err != nil {
			return nil, err
		}
		if len(chunks) == 0 {
			out = append(out, l)
		}
	}
	return out, nil
}

// export reads blocks of the local disk as a Copy under an epoch.
func (v inventory) export(layer ashlar.LayerID, chunk, off, n uint32, e ashlar.Epoch) (*wire.Copy, error) {
	k := chunkstore.Key{Group: v.group, Layer: layer, Index: chunk}
	c := &wire.Copy{Group: v.group, Epoch: e, Layer: layer, Chunk: chunk, Off: off}
	info, ok, err := v.store.Info(k)
	if err != nil {
		return nil, err
	}
	if ok && info.Damaged {
		return nil, ashlar.E("export", ashlar.Corrupt, k.String(), &chunkstore.Damage{Key: k, Regions: []chunkstore.Region{{Len: ashlar.ChunkSizeMax}}, Header: true})
	}
	if ok {
		c.ChunkSize, c.Origin = info.ChunkSize, info.Origin
		n = min(n, info.ChunkSize-min(off, info.ChunkSize))
	}
	if n == 0 {
		return c, nil
	}
	if c.States, c.Sums, c.Data, err = v.store.Export(k, off, n, make([]byte, n)); err != nil {
		return nil, err
	}
	c.End, err = v.store.End(k, off, n)
	return c, err
}
