package reconcile

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// visible returns the chunks that show in a top layer, with its own chunks first. The end of each is
// that of the data that shows, and its layer is the layer that has this end.
func (r *Run) visible(top ashlar.LayerID) (out []chunk) {
	type view struct {
		layer  ashlar.LayerID // the next that shows in the group
		hidden uint32
	}
	views := map[ashlar.PGID]view{}
	for _, g := range r.layer(top).groups() {
		views[g] = view{top, wire.HiddenNone}
	}
	at := map[uint32]int{} // place in out, by chunk index
	for id := top; id != 0; {
		for _, c := range r.chunks(id) {
			if v := views[c.group]; v.layer != id || c.Index >= v.hidden {
				continue
			}
			if i, ok := at[c.Index]; !ok {
				at[c.Index], out = len(out), append(out, c)
			} else if upper := &out[i]; upper.hasEnd() {
				if min(c.End, upper.Cover) > upper.End {
					upper.Layer = c.Layer
				}
				upper.End, upper.Cover = max(upper.End, min(c.End, upper.Cover)), min(upper.Cover, c.Cover)
			}
		}
		l, next := r.layer(id), ashlar.LayerID(0)
		for g, v := range views {
			if p := l.in(g); v.layer == id {
				v = view{p.parent, min(v.hidden, p.hidden)}
			}
			if views[g] = v; v.layer < id {
				next = max(next, v.layer)
			}
		}
		id = next
	}
	return out
}

// layoutOf returns a layout under which every chunk is found. It keeps the old layout if that is one.
// Positions of a stripe without a chunk get one of the given groups, or another group of their pool.
func (r *Run) layoutOf(chunks []chunk, old ashlar.Layout, groups []ashlar.PGID) ashlar.Layout {
	if !slices.ContainsFunc(chunks, func(c chunk) bool { return !locates(&old, &c) }) {
		return old
	}
	pool := r.groups[chunks[0].group].Pool.ID
	if !slices.ContainsFunc(old.AllGroups(), func(g ashlar.PGID) bool { return r.groups[g] == nil || r.groups[g].Pool.ID == pool }) {
		old = ashlar.Layout{ChunkSize: old.ChunkSize} // the data of the old layout was replaced by data in another pool
	}
	out := ashlar.Layout{ChunkSize: old.ChunkSize}
	for _, c := range chunks {
		out.ChunkSize = cmp.Or(c.Size, out.ChunkSize)
	}
	segments := map[uint32]*ashlar.Segment{0: nil}
	for _, c := range chunks {
		if o := &c.Origin; o.Width > 0 && o.Width <= ashlar.StripeWidthMax && o.Unit > 0 && o.First <= c.Index && segments[o.First] == nil {
			segments[o.First] = &ashlar.Segment{First: o.First, StripeUnit: min(o.Unit, out.ChunkSize), Groups: make([]ashlar.PGID, o.Width)}
		}
	}
	if segments[0] == nil {
		segments[0] = &ashlar.Segment{StripeUnit: out.ChunkSize, Groups: make([]ashlar.PGID, 1)}
	}
	if old.ChunkSize == out.ChunkSize {
		keepSegments(segments, old.Segments, chunks)
	}
	for _, first := range slices.Sorted(maps.Keys(segments)) {
		out.Segments = append(endStripeSets(out.Segments, first, out.ChunkSize), *segments[first])
	}
	for _, c := range chunks {
		s, _ := out.SegmentOf(c.Index)
		if lane := &s.Groups[(c.Index-s.First)%uint32(len(s.Groups))]; *lane == 0 || c.Size != 0 {
			*lane = c.group
		}
	}
	r.fillLanes(&out, &old, slices.Concat(groups, r.pools[pool]))
	if len(out.Segments) == 1 && len(out.Segments[0].Groups) == 1 && !slices.ContainsFunc(chunks, func(c chunk) bool { return c.Index > 0 }) {
		out.Limit = 1 // the file gets a wider stripe when it grows
	}
	return out
}

// keepSegments adds the old segments that no chunk describes, unless a chunk contradicts them. Their
// chunks may be on a missing disk, or not written yet.
func keepSegments(segments map[uint32]*ashlar.Segment, old []ashlar.Segment, chunks []chunk) {
	used := map[uint32]uint32{} // the end of the last stripe set with a chunk, by the first chunk of its segment
	for _, c := range chunks {
		if o, width := &c.Origin, uint32(c.Origin.Width); width > 0 && o.First <= c.Index {
			used[o.First] = max(used[o.First], c.Index-(c.Index-o.First)%width+width)
		}
	}
	described := slices.Sorted(maps.Keys(segments))
	for _, s := range old {
		i, found := slices.BinarySearch(described, s.First)
		if !found && used[described[i-1]] <= s.First {
			segments[s.First] = &ashlar.Segment{First: s.First, StripeUnit: s.StripeUnit, Groups: make([]ashlar.PGID, len(s.Groups))}
		}
	}
}

// endStripeSets prepares segments for another one that begins at chunk next. If the segment before that
// one is unknown, the last stripe set can be incomplete. A segment of one group then replaces that set.
func endStripeSets(segments []ashlar.Segment, next, chunkSize uint32) []ashlar.Segment {
	if len(segments) == 0 {
		return segments
	}
	s := &segments[len(segments)-1]
	rest := (next - s.First) % uint32(len(s.Groups))
	if rest == 0 {
		return segments
	}
	filler := ashlar.Segment{First: next - rest, StripeUnit: chunkSize, Groups: make([]ashlar.PGID, 1)}
	if filler.First == s.First {
		segments = segments[:len(segments)-1]
	}
	return append(segments, filler)
}

// fillLanes gives a group to each position of a stripe that has none. The old layout comes first,
// because the chunks of that position may be in a lower layer or on a missing disk.
func (r *Run) fillLanes(l, old *ashlar.Layout, spare []ashlar.PGID) {
	used := l.AllGroups()
	spare = slices.DeleteFunc(spare, func(g ashlar.PGID) bool { return r.groups[g] == nil })
	for _, s := range l.Segments {
		for lane := range s.Groups {
			if s.Groups[lane] != 0 {
				continue
			}
			index := s.First + uint32(lane)
			g, ok := old.Group(index)
			if !ok || old.Limit > 0 && index >= old.Limit {
				g = spare[max(slices.IndexFunc(spare, func(g ashlar.PGID) bool { return !slices.Contains(used, g) }), 0)]
			}
			s.Groups[lane], used = g, append(used, g)
		}
	}
}

// locates reports whether a layout leads to a chunk.
func locates(l *ashlar.Layout, c *chunk) bool {
	g, ok := l.Group(c.Index)
	if !ok || g != c.group || l.Limit > 0 && c.Index >= l.Limit {
		return false
	}
	s, _ := l.SegmentOf(c.Index)
	o := &c.Origin
	return c.Size == 0 || c.Size == l.ChunkSize &&
		(o.Width == 0 || o.First == s.First && int(o.Width) == len(s.Groups) && (o.Width == 1 || o.Unit == s.StripeUnit))
}

func sameLayout(a, b *ashlar.Layout) bool {
	return a.ChunkSize == b.ChunkSize && a.Limit == b.Limit && slices.EqualFunc(a.Segments, b.Segments, ashlar.Segment.Equal)
}

// dataEnd returns the offset in a file after its last written byte. A chunk with an unknown end
// counts as full, but only up to limit.
func dataEnd(l *ashlar.Layout, chunks []chunk, limit uint64) (end uint64) {
	for _, c := range chunks {
		last, bound := uint64(c.End), uint64(math.MaxUint64)
		if !c.hasEnd() {
			last, bound = uint64(l.ChunkSize), limit
		}
		s, ok := l.SegmentOf(c.Index)
		if last == 0 || !ok {
			continue
		}
		last--
		size, unit, width, n := uint64(l.ChunkSize), uint64(s.StripeUnit), uint64(len(s.Groups)), uint64(c.Index-s.First)
		set := (uint64(s.First) + n/width*width) * size // where the stripe set begins
		end = max(end, min(set+(last/unit*width+n%width)*unit+last%unit+1, bound))
	}
	return end
}

// grownSize returns the size of a file that had size bytes. The file grows only if a chunk has a byte
// beyond that size that is not zero, because the stored end of a chunk can be too high.
func (r *Run) grownSize(l *ashlar.Layout, chunks []chunk, size uint64) uint64 {
	for _, c := range chunks {
		if dataEnd(l, []chunk{c}, size) <= size || r.err != nil {
			continue
		}
		end, err := r.ContentEnd(r.groups[c.group], &c.ChunkSummary)
		r.check(err)
		if c.End = min(c.End, end); dataEnd(l, []chunk{c}, size) > size {
			return dataEnd(l, chunks, size)
		}
	}
	return size
}
