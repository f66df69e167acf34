package chunkstore

import (
	"math/bits"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// chunkCost is the work of moving an empty chunk, as an amount of data.
	chunkCost = 64 << 10
	// measuredMax bounds the time of MeasureLayer, in chunks.
	measuredMax = 1 << 16
)

// MeasureLayer returns the size of a layer according to the catalog. It stops when the cost reaches limit.
func MeasureLayer(d *Disk, g ashlar.PGID, l ashlar.LayerID, limit uint64) (*wire.LayerSize, error) {
	size := &wire.LayerSize{Tombstone: d.Generation(g, l) == merged}
	if e, _ := d.Stacked(g, l); e.Parent != 0 && e.Hidden != wire.HiddenNone {
		hidden, err := d.ChunksOf(g, e.Parent, e.Hidden, 1)
		if err != nil {
			return nil, err
		}
		size.HidesChunks = len(hidden) > 0
	}
	list, err := d.ChunksOf(g, l, 0, int(min(limit/chunkCost+1, measuredMax)))
	for i := 0; i < len(list) && size.Cost < limit && err == nil; i++ {
		var e *entry
		if e, err = d.catalog.lock(Key{g, l, list[i]}); e.isLive() {
			size.Cost += chunkCost + blocksOf(e.bounds())*block
			for _, page := range e.bounds() {
				size.Coverage += uint64(page.blocks) + uint64(bits.OnesCount32(page.written))*perRegion
			}
		}
		d.catalog.unlock(e)
	}
	return size, err
}
