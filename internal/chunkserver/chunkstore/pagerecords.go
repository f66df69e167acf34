package chunkstore

import (
	"iter"
	"math/bits"
	"slices"
)

// pageRecords holds the records of one page by slot. Blank records take no memory, because most records
// of small files, thin images and snapshot layers are blank.
type pageRecords struct {
	slots  uint32   // a bit for each slot that is stored
	stored []region // in the order of their slots

	// Each write needs these summaries, and visiting all records would miss the processor's cache.
	tally tally
	lost  uint32 // a bit for each record with Lost blocks
}

var blankRecord region

// find returns the position of a slot in stored, and whether the slot is stored.
func (p *pageRecords) find(slot int) (int, bool) {
	return bits.OnesCount32(p.slots & (1<<slot - 1)), p.slots>>slot&1 != 0
}

// at returns a record, which the caller must not change. It is valid until the next call of set.
func (p *pageRecords) at(slot int) *region {
	if i, ok := p.find(slot); ok {
		return &p.stored[i]
	}
	return &blankRecord
}

func (p *pageRecords) set(slot int, r region) {
	p.summarize(slot, p.at(slot), &r)
	if i, ok := p.find(slot); ok {
		p.stored[i] = r
	} else if r != blankRecord {
		p.stored = slices.Insert(p.stored, i, r)
		p.slots |= 1 << slot
	}
}

// summarize updates the summaries for a record that replaces old.
func (p *pageRecords) summarize(slot int, old, r *region) {
	t := &p.tally
	t.written, p.lost = t.written&^(1<<slot), p.lost&^(1<<slot)
	t.versions += r.version - old.version
	if old.version != 0 {
		t.blocks -= uint16(bits.OnesCount32(old.states & dataBits))
	}
	if r.version != 0 {
		t.written |= 1 << slot
		t.blocks += uint16(bits.OnesCount32(r.states & dataBits))
	}
	if r.hasLost() {
		p.lost |= 1 << slot
	}
}

// written yields the slots and records, apart from those that have always been blank. Only set may change them.
func (p *pageRecords) written() iter.Seq2[int, *region] {
	return func(yield func(int, *region) bool) {
		for i, left := 0, p.slots; left != 0; i, left = i+1, left&(left-1) {
			if !yield(bits.TrailingZeros32(left), &p.stored[i]) {
				return
			}
		}
	}
}

// appendTo appends the records of n slots to out.
func (p *pageRecords) appendTo(out []region, slot, n int) []region {
	out = slices.Grow(out, n)
	for i := range n {
		out = append(out, *p.at(slot + i))
	}
	return out
}

// digest returns the content digest of the page.
func (p *pageRecords) digest(fast bool) uint64 {
	var all [perPage]region
	return digestOf(p.appendTo(all[:0], 0, bits.Len32(p.slots)), fast)
}

// decode replaces the records by those in b, which begins with the record of region first. It reports
// whether all match their checksums.
func (p *pageRecords) decode(b []byte, salt uint32, first int) (sound bool) {
	*p, sound = pageRecords{}, true
	for slot := range len(b) / recordSize {
		if !isZero(b[slot*recordSize:][:recordSize]) {
			p.slots |= 1 << slot
		}
	}
	p.stored = make([]region, bits.OnesCount32(p.slots))
	for slot, r := range p.written() {
		sound = r.decode(b[slot*recordSize:], salt, first+slot) && sound
		p.summarize(slot, &blankRecord, r)
	}
	return sound
}
