package chunkstore

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// RecreatedAfter returns the epoch of the catalog's last rebuild if all records of a chunk are newer, and
// otherwise 0. Such a chunk may have had an earlier file, which was lost with the catalog (I-11).
func RecreatedAfter(d *Disk, k Key) (rebuiltIn ashlar.Epoch) {
	d.catalog.mu.Lock()
	if g := d.catalog.groups[k.Group]; g != nil {
		rebuiltIn = g.rebuiltIn
	}
	d.catalog.mu.Unlock()
	if rebuiltIn == 0 || d.ContentEpoch(k) <= rebuiltIn {
		return 0
	}
	regs, _ := d.allRecords(k) // damaged records prove no age
	if slices.ContainsFunc(regs, func(r region) bool { return r.version != 0 && r.epoch <= rebuiltIn }) {
		return 0
	}
	return rebuiltIn
}

// Recreated lists the chunks of a group for which RecreatedAfter is not 0.
func Recreated(d *Disk, g ashlar.PGID) (out []wire.ChunkKey, err error) {
	for from := (wire.ChunkKey{}); ; from = after(from) {
		page, err := d.Keys(g, from, wire.ChunkListMax)
		if err != nil || len(page) == 0 {
			return out, err
		}
		for _, from = range page {
			if RecreatedAfter(d, Key{g, from.Layer, from.Index}) != 0 {
				out = append(out, from)
			}
		}
	}
}
