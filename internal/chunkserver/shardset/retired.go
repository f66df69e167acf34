package shardset

import (
	"slices"

	"github.com/ashlarfs/ashlar"
)

// Retired shards count as free space, so a disk has them removed before it needs that space.

// shortOfSpacePercent is the free space below which a disk asks for the early removal of retired shards.
const shortOfSpacePercent = 15

func (d *disk) isShortOfSpace() bool {
	free, total := d.Usage()
	return free < total/100*shortOfSpacePercent
}

// appendReclaimPools adds the pools whose retired shards the disk wants removed, unless they are listed.
func (d *disk) appendReclaimPools(pools []uint32) []uint32 {
	if d.store.Ready() != nil || !d.isShortOfSpace() {
		return pools
	}
	for _, h := range d.store.Holdings() {
		if h.Totals().RetiredBytes > 0 && !slices.Contains(pools, h.Pool) {
			pools = append(pools, h.Pool)
		}
	}
	return pools
}

// RetiredBytes returns the size of the retired shards on a local disk, without accessing it.
// ok is false until the disk has counted its shards.
func (n *Node) RetiredBytes(id ashlar.DiskID) (bytes uint64, ok bool) {
	d := n.local[id]
	if d == nil || !d.counted.Load() {
		return 0, false
	}
	for _, h := range d.store.Holdings() {
		bytes += h.Totals().RetiredBytes
	}
	return bytes, true
}
