package chunkstore

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// A row has no bounds for unsynced writes. But these writes survive a kill, and a zeroed record must not
// turn them into holes (I-15). The first write to a region is therefore recorded before it is acknowledged.
// It goes into the ring in shared memory (catalogcleared.go), and from there into the log. Both count
// only while the page cache survives.

// regionCountShift is the position of the number of regions in an element's value. The first region is below it.
const regionCountShift = 16

// addFirstWrite adds n written regions to the ring, like addCleared.
func (t *table) addFirstWrite(k Key, first, n int) bool {
	return t.addToRing(k, uint32(n<<regionCountShift|first))
}

// firstWrites returns the records that only unsynced writes have filled, or nil. catalog.mu must be held.
func (e *entry) firstWrites() (pages []tally) {
	for page, t := range e.latest {
		if added := t.written &^ boundOf(e.synced, page).written; added != 0 {
			pages = append(append(pages, make([]tally, page-len(pages))...), tally{written: added})
		}
	}
	return pages
}

// appendRecords appends the bodies that log an entry. catalog.mu must be held.
func (e *entry) appendRecords(bodies [][]byte) [][]byte {
	exact := e.age != established && e.durable && !e.partial && len(e.digests) > 0
	if pages := e.firstWrites(); (pages != nil || exact) && e.isLive() {
		r := catalogRecord{kind: recordFirstWrites, key: e.key, row: row{synced: pages, durable: exact}}
		c := wire.Encoder(make([]byte, 0, 32+8*len(pages)))
		r.fields(c)
		bodies = append(bodies, c.Bytes())
	}
	return append(bodies, e.record())
}

// replayFirstWrites adds the first writes of the last process to the bounds, or discards them if they
// may be lost. The disk is not shared yet.
func (v *catalog) replayFirstWrites(o *catalogOpening, survived bool) error {
	t, written := v.d.table, map[Key][]tally{}
	if o.log != nil {
		written = o.log.firstWrites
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
	for _, k := range slices.SortedFunc(maps.Keys(written), compareKeys) {
		// The opening has synced the marked chunks (cacheSurvived).
		if err := v.restoreFirstWrites(k, written[k], survived && v.d.unsynced.has(k)); err != nil {
			return err
		}
	}
	return nil
}

// restoreFirstWrites logs a chunk again. If its first writes are synced by now, they become part of its row.
func (v *catalog) restoreFirstWrites(k Key, pages []tally, synced bool) error {
	e, err := v.lock(k)
	defer v.unlock(e)
	if !e.isLive() {
		return err
	}
	if synced {
		for page, t := range pages {
			pages[page] = boundOf(e.synced, page)
			pages[page].written |= t.written
		}
		if e.latest != nil {
			v.raise(e, 0, pages)
		}
		v.setBounds(e, raised(e.synced, 0, pages), e.latest)
	}
	v.enqueue(e)
	return nil
}
