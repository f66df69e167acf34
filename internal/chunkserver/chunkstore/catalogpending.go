package chunkstore

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// A row has no bounds for unsynced writes. But these writes survive a kill, and a zeroed or stale record
// must not undo them (I-15). The bound of a page is therefore recorded before a write is acknowledged.
// It goes into a cell in shared memory (catalogcells.go), and from there into the log. Both count
// only while the page cache survives.
//
// Earlier builds recorded only the first write to a region, without versions. They used the ring (catalogcleared.go).

// regionCountShift is the position of the number of regions in an element's value. The first region is below it.
const regionCountShift = 16

// pendingBounds returns the bounds that unsynced writes have raised, or nil. catalog.mu must be held.
func (e *entry) pendingBounds() []tally {
	for page, t := range slices.Backward(e.latest) {
		if t != boundOf(e.synced, page) {
			return e.latest[:page+1]
		}
	}
	return nil
}

// appendRecords appends the bodies that log an entry. catalog.mu must be held.
func (e *entry) appendRecords(bodies [][]byte) [][]byte {
	exact := e.age != established && e.durable && !e.partial && len(e.digests) > 0
	if pages := e.pendingBounds(); (pages != nil || exact) && e.isLive() {
		r := catalogRecord{kind: recordPendingBounds, key: e.key, row: row{synced: slices.Clone(pages), durable: exact}} // the codec overwrites the block counts
		c := wire.Encoder(make([]byte, 0, 32+8*len(pages)))
		r.fields(c)
		bodies = append(bodies, c.Bytes())
	}
	return append(bodies, e.record())
}

// replayPendingBounds adds the unsynced writes of the last process to the bounds, or discards them if they
// may be lost. The disk is not shared yet.
func (v *catalog) replayPendingBounds(o *catalogOpening, survived bool) error {
	t, written := v.d.table, map[Key][]tally{}
	if o.log != nil {
		written = o.log.pendingBounds
	}
	// An older release may have left the ring unchanged while it deleted chunks.
	frame, ringFrame := t.b[tableFrameOff:][:4], t.b[tableRingFrameOff:][:4]
	current := survived && !o.upgrade && slices.Equal(frame, ringFrame)
	for k, field := range t.ring {
		value := binary.LittleEndian.Uint32(field)
		first, n := int(uint16(value)), int(value>>regionCountShift)
		if n > 0 && !current {
			binary.LittleEndian.PutUint32(field, pagesMost) // a later opening ignores it too
			continue
		}
		for region := first; region < min(first+n, regionsMost); region++ {
			page, slot := metaPageOf(region)
			written[k] = raised(written[k], page, []tally{{written: 1 << slot}})
		}
	}
	copy(ringFrame, frame)
	v.cells.replay(v.d, written, survived && !o.upgrade)
	for _, k := range slices.SortedFunc(maps.Keys(written), compareKeys) {
		// The opening has synced the marked chunks (cacheSurvived).
		if err := v.restorePendingBounds(k, written[k], survived && v.d.unsynced.has(k)); err != nil {
			return err
		}
	}
	return nil
}

// restorePendingBounds logs a chunk again. If its writes are synced by now, their bounds become part of its row.
// A sum of versions is 0 if it is unknown.
func (v *catalog) restorePendingBounds(k Key, pages []tally, synced bool) error {
	e, err := v.lock(k)
	defer v.unlock(e)
	if !e.isLive() {
		return err
	}
	if synced {
		for page, t := range pages {
			pages[page] = boundOf(e.synced, page)
			pages[page].written |= t.written
			pages[page].versions = cmp.Or(t.versions, pages[page].versions)
		}
		if e.latest != nil {
			v.raise(e, 0, pages)
		}
		v.setBounds(e, raised(e.synced, 0, pages), e.latest)
	}
	v.enqueue(e)
	return nil
}
