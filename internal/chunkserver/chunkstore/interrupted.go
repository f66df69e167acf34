package chunkstore

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file tracks which unfinished writes are in the chunk files. Only such a write explains a wrong
// checksum (I-8), and only an applied write may be acknowledged without being applied again (I-5).

// notInFile is the FirstSum of a write that has not reached the file, or that a repair has undone.
const notInFile = math.MaxUint32

// mayBeInFile reports whether a write may have left data without its records.
func (w *InflightEntry) mayBeInFile() bool { return !w.Applied && w.FirstSum != notInFile }

func (w *InflightEntry) overlaps(off, n uint32) bool { return w.Off < off+n && off < w.Off+w.Len }

// Expect notes the FirstSum of a write that has begun.
func (t *Inflight) Expect(slot int, sum uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.setFirstSum(slot, sum)
	}
}

// setFirstSum needs t.mu.
func (t *Inflight) setFirstSum(slot int, sum uint32) {
	b := t.slot(slot)
	binary.LittleEndian.PutUint32(b[80:], sum)
	copy(b[84:88], b[72:])
}

// markUnapplied gives a write the state slotBegun and a FirstSum, unless its slot has changed since it was listed.
func (t *Inflight) markUnapplied(w *InflightEntry, sum uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	if now, _, _, ok := decodeSlot(t.slot(w.Slot)); ok && now.Inflight == w.Inflight {
		t.setFirstSum(w.Slot, sum)
		t.store(w.Slot, slotBegun)
	}
}

// CheckInterrupted decides once whether the interrupted writes to a chunk have reached its file. A
// process may have been killed while its write still waited for the disk.
func (d *Disk) CheckInterrupted(k Key) {
	c, err := d.lockForWrite(k)
	if err != nil {
		return // the caller's next step meets the error again
	}
	defer d.unlock(c)
	p := make([]byte, block)
	for _, w := range d.inflight.of(k) {
		if !w.mayBeInFile() || w.FirstSum == 0 || c.state.Load() != opened || !c.readBlocks(int(w.Off/block), p) {
			continue
		}
		if at := w.Off % block; checksum.Of(p[at:min(at+w.Len, block)]) == w.FirstSum {
			d.inflight.markUnapplied(&w, 0)
		} else {
			d.inflight.markUnapplied(&w, notInFile)
		}
	}
}

// wasInterrupted reports whether a killed process has left a write to a region unfinished.
func (d *Disk) wasInterrupted(k Key, region int) bool {
	return !d.IsSuspect(k) && slices.ContainsFunc(d.inflight.of(k), func(w InflightEntry) bool {
		return w.mayBeInFile() && w.overlaps(uint32(region)*ashlar.RegionSize, ashlar.RegionSize)
	})
}

// Undo notes that a repair is about to replace a range, perhaps with older content. The unfinished writes
// to it no longer count as applied, so their retries are not acknowledged without the data. A write that
// a later one overlaps was complete on all replicas, and must not be applied again (I-7).
func (t *Inflight) Undo(k Key, r Region) { t.UndoBefore(k, r, math.MaxUint64) }

// UndoBefore is Undo for the writes of the epochs before e.
func (t *Inflight) UndoBefore(k Key, r Region, e ashlar.Epoch) {
	writes := t.of(k)
	for i, w := range writes {
		overwrites := func(later InflightEntry) bool { return later.overlaps(w.Off, w.Len) }
		if w.Epoch < e && w.Applied && !w.Done && w.overlaps(r.Off, r.Len) && !slices.ContainsFunc(writes[i+1:], overwrites) {
			t.markUnapplied(&w, notInFile)
		}
	}
}

// IsApplied reports whether a write counts as applied here.
func (t *Inflight) IsApplied(g ashlar.PGID, f *wire.Inflight) bool {
	return slices.ContainsFunc(t.of(Key{g, f.Layer, f.Chunk}), func(w InflightEntry) bool {
		return w.Session == f.Session && w.Seq == f.Seq && w.Applied
	})
}

// HasUnapplied reports whether a write to the block at an offset has begun, and does not count as applied.
func (t *Inflight) HasUnapplied(k Key, off uint32) bool {
	return slices.ContainsFunc(t.of(k), func(w InflightEntry) bool { return !w.Applied && w.overlaps(off, block) })
}
