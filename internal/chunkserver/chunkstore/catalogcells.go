package chunkstore

import (
	"encoding/binary"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// A cell holds the bound of one page in shared memory, from a write until the chunk is next logged. Further
// writes update it in place. Each slot of the table of writes in flight has a cell in its unused bytes:
//
//	88  group u32, layer u64, chunk u32, page u32, intent u32
//	112 written u32, versions u32, both 0 in a free cell
const (
	cellOff       = 88
	cellIntentOff = 20
	cellBoundOff  = 24
	// cellBatch is the number of cells whose chunks are logged when no cell is free.
	cellBatch = 128
)

// cell returns the bytes of a cell. The first cells are in the last slots, which are rarely in use.
func (t *table) cell(i uint16) []byte {
	return t.b[slotsOff+(slotCount-1-int(i))*slotSize:][cellOff:slotSize]
}

// setCell stores the bound after the name and in one word, so that a kill leaves no partial cell.
// The intent follows, because the previous one is valid with both bounds.
func (t *table) setCell(i uint16, k Key, page int, bound tally, in intent) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.b != nil {
		le, b := binary.LittleEndian, t.cell(i)
		le.PutUint32(b, uint32(k.Group))
		le.PutUint64(b[4:], uint64(k.Layer))
		le.PutUint32(b[12:], k.Index)
		le.PutUint32(b[16:], uint32(page))
		le.PutUint64(b[cellBoundOff:], uint64(bound.versions)<<32|uint64(bound.written))
		le.PutUint32(b[cellIntentOff:], uint32(in))
	}
}

func (t *table) clearCells(cells ...uint16) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := 0; i < len(cells) && t.b != nil; i++ {
		b := t.cell(cells[i])
		binary.LittleEndian.PutUint32(b[cellIntentOff:], 0)
		binary.LittleEndian.PutUint64(b[cellBoundOff:], 0)
	}
}

// cellStamp identifies the table and the last frame of the log. An older release changes one of them before
// it deletes a chunk, and leaves the stored stamp and the cells unchanged.
func (t *table) cellStamp() uint32 {
	return binary.LittleEndian.Uint32(t.b[tableFrameOff:]) ^ binary.LittleEndian.Uint32(t.b[tableNameOff:])
}

// pageCell names the cell of a page.
type pageCell struct{ page, cell uint16 }

// cellPool allocates the cells. catalog.mu guards it.
type cellPool struct {
	owners []*entry // indexed by cell; nil if the cell is free or retired
	free   []uint16
	// retired are the cells that the next append to the log makes obsolete.
	retired []uint16
	next    int // the next cell to evict
}

// cellOf finds or allocates the cell of a page.
func (p *cellPool) cellOf(e *entry, page uint16) (cell uint16, ok bool) {
	if i := slices.IndexFunc(e.cells, func(c pageCell) bool { return c.page == page }); i >= 0 {
		return e.cells[i].cell, true
	}
	switch last := len(p.free) - 1; {
	case last >= 0:
		cell, p.free = p.free[last], p.free[:last]
	case len(p.owners) < slotCount:
		cell, p.owners = uint16(len(p.owners)), append(p.owners, nil)
	default:
		return 0, false
	}
	p.owners[cell], e.cells = e, append(e.cells, pageCell{page, cell})
	return cell, true
}

// retire takes the cells from an entry that is being logged, unless they have intents.
func (p *cellPool) retire(e *entry) {
	if e.writing && e.isLive() {
		return
	}
	for _, c := range e.cells {
		p.owners[c.cell], p.retired = nil, append(p.retired, c.cell)
	}
	e.cells = e.cells[:0]
}

// shareBound stores the bound of a page in its cell. If it returns false, the caller must flush the log
// instead. v.mu must be held.
func (v *catalog) shareBound(e *entry, page int, in intent) bool {
	p := &v.cells
	if cell, ok := p.cellOf(e, uint16(page)); ok {
		v.d.table.setCell(cell, e.key, page, boundOf(e.bounds(), page), in)
		return true
	}
	v.enqueue(e)
	for _, owner := range p.owners[p.next:][:cellBatch] {
		if owner != nil {
			v.enqueue(owner)
		}
	}
	p.next = (p.next + cellBatch) % slotCount
	return false
}

// freeCells frees the retired cells after an append. A removal is logged first, so no cell outlives its
// chunk. v.log.mu must be held.
func (v *catalog) freeCells() {
	v.mu.Lock()
	defer v.mu.Unlock()
	p := &v.cells
	v.d.table.clearCells(p.retired...)
	p.free, p.retired = append(p.free, p.retired...), p.retired[:0]
}

// replay adds the cells of the last process to bounds, or clears them if they are not valid.
// The disk is not shared yet.
func (p *cellPool) replay(d *Disk, bounds map[Key][]tally, valid bool) {
	le, t := binary.LittleEndian, d.table
	valid = valid && le.Uint32(t.b[tableCellStampOff:]) == t.cellStamp()
	used := uint16(0)
	for i := range uint16(slotCount) {
		b := t.cell(i)
		page, bound := le.Uint32(b[16:]), tally{written: le.Uint32(b[cellBoundOff:]), versions: le.Uint32(b[cellBoundOff+4:])}
		switch {
		case bound.written == 0:
		case valid && page < pagesMost:
			k := Key{ashlar.PGID(le.Uint32(b)), ashlar.LayerID(le.Uint64(b[4:])), le.Uint32(b[12:])}
			if in := intent(le.Uint32(b[cellIntentOff:])); in != 0 {
				bound.versions += in.stored(d, k, int(page), bound)
			}
			bounds[k], used = raised(bounds[k], int(page), []tally{bound}), i+1
		default:
			t.clearCells(i)
		}
	}
	for i := range used {
		p.owners, p.retired = append(p.owners, nil), append(p.retired, i)
	}
	le.PutUint32(t.b[tableCellStampOff:], t.cellStamp())
}
