package chunkstore

import (
	"slices"
)

// age says which kind of dirty mark covers the writes to a chunk.
//
// A range mark covers the chunks whose logged row is absent, not durable or partial. The row of a new chunk
// is therefore logged as partial until the chunk has its own mark, or needs none.
type age uint8

const (
	// established chunks have their own marks.
	established age = iota
	// newChunk lasts from the creation until the tick after the first sync. Writes rely on the range mark.
	newChunk
	// leavingRange means that the chunk's own mark for its earlier writes may not be durable yet.
	leavingRange
)

// mayBeNew reports whether a range mark covers a row that was read from the disk.
func (r *row) mayBeNew() bool { return !r.durable || r.partial }

// setNew notes that the file of a chunk was just created under a range mark.
func (v *catalog) setNew(e *entry) {
	v.mu.Lock()
	defer v.mu.Unlock()
	e.age = newChunk
	v.created = append(v.created, e)
	v.enqueue(e)
}

// isNew reports whether writes to a chunk may rely on a range mark. e may be nil.
func (v *catalog) isNew(e *entry) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return e != nil && e.age == newChunk
}

// splitNew returns the chunks that stay new, and those that were synced or removed. Later writes to the
// latter get their own marks.
func (v *catalog) splitNew() (stillNew []Key, leaving []*entry) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.created = slices.DeleteFunc(v.created, func(e *entry) bool {
		if e.listed() && !e.durable {
			stillNew = append(stillNew, e.key)
			return false
		}
		e.age, leaving = leavingRange, append(leaving, e)
		return true
	})
	return stillNew, leaving
}

// establish takes chunks out of the range marks. Their own marks must be durable.
func (v *catalog) establish(leaving []*entry) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, e := range leaving {
		if e.age == leavingRange && e.listed() {
			e.age = established
			v.enqueue(e)
		}
	}
}
