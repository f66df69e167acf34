package chunkstore

import (
	"slices"

	"github.com/ashlarfs/ashlar"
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
