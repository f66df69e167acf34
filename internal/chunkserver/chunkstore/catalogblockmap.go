package chunkstore

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A downward merge mixes the upper blocks with the lower ones, so the upper chunk's digests do not match
// the copy. The catalog therefore stores a block map, which says which blocks the upper chunk has (I-16).
// Only the digest proves a content, so an outdated map can never select wrong data (I-15).

// blockMap has a bit for each block of a chunk that is not absent. It is a string because copies of a row share it.
type blockMap string

const blockMapMax = ashlar.ChunkSizeMax / block / 8

func (m blockMap) has(b int) bool { return b/8 < len(m) && m[b/8]>>(b%8)&1 != 0 }

// updated returns the map of a chunk's records. A page with a lost block keeps its digest, so it also keeps its bits.
func (m blockMap) updated(regs []region) blockMap {
	bitmap := make([]byte, len(regs)*perRegion/8)
	keep := false
	for b := range len(regs) * perRegion {
		r, i := &regs[b/perRegion], b%perRegion
		if page, slot := metaPageOf(b / perRegion); slot == 0 && i == 0 {
			keep = slices.ContainsFunc(regionsOf(regs, page), func(r region) bool { return r.hasLost() })
		}
		if s := r.state(i); keep && m.has(b) || s != Absent && (s != Lost || r.sums[i] > noData) {
			bitmap[b/8] |= 1 << (b % 8)
		}
	}
	return blockMap(bytes.TrimRight(bitmap, "\x00"))
}

// RecordBlockMaps lets the catalog store block maps. It needs wire.CapabilityBlockMaps.
func (d *Disk) RecordBlockMaps() { d.catalog.blockMaps.Store(true) }

// recordBlockMaps durably stores the block maps of the upper chunks in [from, to).
func (m *Merger) recordBlockMaps(from, to wire.LayerOffset) error {
	v := m.Disk.catalog
	if !v.blockMaps.Load() {
		return nil
	}
	changed := false
	err := m.EachChunk(from, to, func(index uint32, _ Region) error {
		regs, err := m.Disk.allRecords(m.upper(index))
		if err != nil {
			return err
		}
		e, err := v.lock(m.upper(index))
		defer v.unlock(e)
		if !e.isLive() {
			return err
		}
		if next := e.blockMap.updated(regs); next != e.blockMap {
			e.blockMap, changed = next, true
			v.enqueue(e)
		}
		return nil
	})
	if changed { // also after an error, because a repetition finds these maps unchanged
		return cmp.Or(v.sync(), err)
	}
	return err
}

// DigestsOfCopy returns a chunk's digests for a comparison with the chunk into which a downward merge has
// copied it. They ignore the blocks outside the block map. Without such a map, the result is nil.
func DigestsOfCopy(d *Disk, k Key) []ContentDigest {
	e, _ := d.catalog.lock(k) // the caller's next step reports a failed disk
	defer d.catalog.unlock(e)
	if !e.isLive() || e.blockMap == "" {
		return nil
	}
	digests := DecodeDigests(e.digests)
	for i := range digests {
		digests[i].only = e.blockMap
	}
	return digests
}

// Ignores reports whether Matches treats block i of the digest's range as absent.
func (d ContentDigest) Ignores(i int) bool { return d.only != "" && !d.only.has(int(d.Off/block)+i) }
