package index

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
)

// segmentChange is what an edit does to a segment. One rule finds all dead blocks: they are those that
// were newly allocated or lost their extent, and that no extent of the same edit references.
type segmentChange struct {
	Segment
	unreferenced, referenced ranges
	removed                  bool
}

func (e *Edit) segment(number uint64) *segmentChange {
	s := e.segments[number]
	if s == nil {
		s = new(segmentChange)
		e.load(numberKey(tableSegments, number), &s.Segment)
		e.segments[number] = s
	}
	return s
}

// Segment returns the row of a segment, so that the caller can record its checksums.
func (e *Edit) Segment(number uint64) *Segment { return &e.segment(number).Segment }

// Grow records how far a segment is allocated. The edit must add all extents that reference the new blocks.
func (e *Edit) Grow(span segment.Span) {
	s := e.segment(span.Segment)
	if span.End > s.End {
		s.unreferenced = append(s.unreferenced, segment.Range{Start: s.End, End: span.End})
		s.End = span.End
	}
	e.Root.OpenSegments = slices.DeleteFunc(e.Root.OpenSegments, func(n uint64) bool { return n == span.Segment })
	if span.Open {
		e.Root.OpenSegments = append(e.Root.OpenSegments, span.Segment)
	}
}

// AddChunkFile records an adopted file with the extents that it had then. The edit must add those that remain.
func (e *Edit) AddChunkFile(number uint64, l segment.Location, extents extent.List) {
	s := e.segment(number)
	s.Adopted = l
	for i := range extents {
		if x := &extents[i]; x.Local() {
			s.End, s.unreferenced = x.Offset+x.Size(), append(s.unreferenced, segment.Range{Start: x.Offset, End: x.Offset + x.Size()})
		}
	}
}

func (e *Edit) sealSegment(number uint64) {
	s := e.segments[number]
	if e.setOrDelete(numberKey(tableSegments, number), &s.Segment, !s.removed); s.removed {
		return
	}
	dead := s.unreferenced.merged().without(s.referenced.merged())
	if len(dead) > 0 || s.Live == 0 && !slices.Contains(e.Root.OpenSegments, number) {
		e.Root.DeadBytes += dead.size()
		e.set(be.AppendUint64(numberKey(tableDead, number), e.commit.number), dead.append(nil))
	}
}

// Dead is the space of a segment that can be given back to the file system.
type Dead struct {
	Segment uint64
	Ranges  []segment.Range
	// Whole says that nothing references the segment, and nothing will.
	Whole bool

	keys [][]byte
}

// NextDead returns the first segment from a number on that has dead space, or nil.
func (x *Index) NextDead(from uint64) (*Dead, error) {
	var d Dead
	err := x.scan(numberKey(tableDead, from), []byte{tableDead + 1}, func(key, value []byte) error {
		if d.keys != nil && be.Uint64(key[1:]) != d.Segment {
			return errStop
		}
		d.Segment, d.keys = be.Uint64(key[1:]), append(d.keys, bytes.Clone(key))
		return decode(key, value, (*ranges)(&d.Ranges))
	})
	if d.keys == nil || err != nil {
		return nil, err
	}
	s, err := x.Segment(d.Segment)
	d.Ranges, d.Whole = ranges(d.Ranges).merged(), s.Live == 0 && !slices.Contains(x.Root().OpenSegments, d.Segment)
	return &d, err
}

// Freed records that dead space has been durably given back.
func (e *Edit) Freed(d *Dead) {
	e.deleteAdjacent(d.keys)
	e.Root.DeadBytes -= ranges(d.Ranges).size()
	if d.Whole {
		e.segment(d.Segment).removed = true
	}
}

// DeletePart leaves the extents of a part to CollectGarbage. No layer may have the part any more.
func (e *Edit) DeletePart(p Part) {
	if !e.x.isNew(p.Serial) {
		e.addGarbage(p.key())
	}
}

// addGarbage records the common prefix of the rows of a deleted group or part.
func (e *Edit) addGarbage(prefix []byte) { e.set(garbageKey(prefix), nil) }

func garbageKey(prefix []byte) []byte { return append([]byte{tableGarbage}, prefix...) }

// CollectGarbage removes about limit rows of deleted groups and parts. It returns false if it found nothing to do.
func (e *Edit) CollectGarbage(limit int) bool {
	var entries [][]byte
	e.check(e.x.scan([]byte{tableGarbage}, []byte{tableGarbage + 1}, func(key, _ []byte) error {
		// The parts of a deleted group wait until the group is gone, or their extents would be removed twice.
		if len(entries) > 0 && bytes.HasPrefix(key, entries[len(entries)-1]) {
			return errStop
		}
		entries = append(entries, bytes.Clone(key))
		return stopIf(len(entries) >= limit)
	}))
	done := 0
	for ; done < len(entries) && limit > 0; done++ {
		n := e.removePrefix(entries[done][1:], limit)
		if n == limit {
			break
		}
		limit -= n + 1
	}
	e.deleteAdjacent(entries[:done])
	return len(entries) > 0
}

// removePrefix removes up to limit rows of a deleted group or part, and returns their number.
func (e *Edit) removePrefix(prefix []byte, limit int) int {
	var keys [][]byte
	var extents extent.List
	e.check(e.x.scan(prefix, prefixEnd(prefix), func(key, value []byte) error {
		if len(key) == extentKeySize && key[groupKeySize] == contentLayers {
			x, err := decodeExtent(key, value)
			if err != nil {
				return err
			}
			extents = append(extents, x)
		}
		keys = append(keys, bytes.Clone(key))
		return stopIf(len(keys) == limit)
	}))
	for i := range extents {
		e.count(be.Uint64(prefix[1:]), &Counts{}, &extents[i], removed)
	}
	e.deleteAdjacent(keys)
	return len(keys)
}

// ranges is a set of blocks of a segment.
type ranges []segment.Range

// merged sorts the ranges, and joins those that touch. It reuses the memory of rs.
func (rs ranges) merged() ranges {
	slices.SortFunc(rs, func(a, b segment.Range) int { return cmp.Compare(a.Start, b.Start) })
	out := rs[:0]
	for _, r := range rs {
		if last := len(out) - 1; last >= 0 && r.Start <= out[last].End {
			out[last].End = max(out[last].End, r.End)
		} else {
			out = append(out, r)
		}
	}
	return out
}

// without returns the difference of two merged sets.
func (rs ranges) without(other ranges) (out ranges) {
	for _, r := range rs {
		for ; len(other) > 0 && other[0].Start < r.End; other = other[1:] {
			if other[0].Start > r.Start {
				out = append(out, segment.Range{Start: r.Start, End: other[0].Start})
			}
			if r.Start = max(r.Start, other[0].End); r.Start >= r.End {
				break
			}
		}
		if r.Start < r.End {
			out = append(out, r)
		}
	}
	return out
}

func (rs ranges) size() (bytes uint64) {
	for _, r := range rs {
		bytes += r.End - r.Start
	}
	return bytes
}

func (rs *ranges) append(b []byte) []byte {
	for _, r := range *rs {
		b = coding.AppendUints(b, r.Start/extent.BlockSize, (r.End-r.Start)/extent.BlockSize)
	}
	return b
}

// read appends to the set.
func (rs *ranges) read(r *coding.Reader) {
	const blocksMax = segment.SizeMax / extent.BlockSize
	for r.Len() > 0 {
		first := r.UintUpTo(blocksMax)
		*rs = append(*rs, segment.Range{Start: first * extent.BlockSize, End: (first + r.UintUpTo(blocksMax)) * extent.BlockSize})
	}
}
