package ashlar

import (
	"errors"
	"fmt"
	"slices"
	"sort"
)

// Layout maps the bytes of an object (a file or image) to chunks and placement groups. The object
// is divided into chunks of ChunkSize bytes. Each [Segment] assigns a run of chunks to placement
// groups: chunk i is stored in Groups[(i-First) mod len(Groups)].
//
// In a segment with W groups (the stripe width) and stripe unit U, each run of W chunks is a stripe
// set. The data of a stripe set is distributed round-robin over its chunks, U bytes at a time. In
// this example, C is the chunk size:
//
//	W=2, U=C/4:   byte ->  | u0 u1 u2 u3 u4 u5 u6 u7 | next set ...
//	              chunk 0  | u0 u2 u4 u6             |
//	              chunk 1  | u1 u3 u5 u7             |
//
// If U equals ChunkSize or W is 1, chunk i holds the bytes [i*ChunkSize, (i+1)*ChunkSize). A new
// segment starts only at the end of a stripe set of the previous segment.
type Layout struct {
	ChunkSize uint32 // in bytes; a power of two
	// Limit is the number of chunks that the segments cover, or 0 for no limit. Before a client
	// writes beyond the limit, it asks the masters to extend the layout.
	Limit    uint32
	Segments []Segment // in ascending order of First
}

// Segment is a run of chunks that are striped over the same placement groups.
type Segment struct {
	First      uint32 // index of the first chunk
	StripeUnit uint32 // in bytes; a power of two, at most the chunk size
	Groups     []PGID // placement groups in striping order
}

// Equal reports whether two segments place their chunks in the same way.
func (s Segment) Equal(other Segment) bool {
	return s.First == other.First && s.StripeUnit == other.StripeUnit && slices.Equal(s.Groups, other.Groups)
}

// Policy determines the layout of new files in a volume.
type Policy struct {
	ChunkSize   uint32 // in bytes
	StripeWidth uint8  // placement groups per segment after the first chunk
	StripeUnit  uint32 // in bytes; equal to ChunkSize to stripe whole chunks
}

// DefaultPolicy is the policy of a volume that does not set its own. It stores the first chunk of a
// file in one placement group and stripes later chunks over four groups.
var DefaultPolicy = Policy{ChunkSize: ChunkSizeFile, StripeWidth: 4, StripeUnit: ChunkSizeFile}

// Validate returns an error if a field of p is out of range.
func (p Policy) Validate() error {
	switch {
	case p.ChunkSize < ChunkSizeMin || p.ChunkSize > ChunkSizeMax || p.ChunkSize&(p.ChunkSize-1) != 0:
		return fmt.Errorf("invalid chunk size %d: must be a power of two from %d to %d", p.ChunkSize, ChunkSizeMin, ChunkSizeMax)
	case p.StripeWidth < 1 || p.StripeWidth > StripeWidthMax:
		return fmt.Errorf("invalid stripe width %d: must be between 1 and %d", p.StripeWidth, StripeWidthMax)
	case p.StripeUnit < RegionSize || p.StripeUnit > p.ChunkSize || p.StripeUnit&(p.StripeUnit-1) != 0:
		return fmt.Errorf("invalid stripe unit %d: must be a power of two from %d to the chunk size", p.StripeUnit, RegionSize)
	}
	return nil
}

// Extent is a contiguous byte range of an object that lies within one chunk.
type Extent struct {
	Chunk  uint32 // index of the chunk
	Off    uint32 // offset in the chunk
	Len    uint32 // length in bytes
	Group  PGID   // placement group that stores the chunk
	Object uint64 // offset in the object
}

// ErrBeyondLayout is returned by [Layout.Locate] for an offset that no segment covers. The caller
// must ask the masters to extend the layout.
var ErrBeyondLayout = errors.New("the offset is beyond the end of the file's layout (its map of data locations)")

// segmentIndex returns the index of the segment that contains a chunk, or -1 if there is none.
func (l *Layout) segmentIndex(chunk uint64) int {
	return sort.Search(len(l.Segments), func(i int) bool { return uint64(l.Segments[i].First) > chunk }) - 1
}

// segment returns the segment of the byte at off, the index of the first
// chunk after it (the limit, or ^0, for the last) and the byte where it starts.
func (l *Layout) segment(off uint64) (s *Segment, end uint32, start uint64) {
	if len(l.Segments) == 0 {
		return nil, 0, 0
	}
	i := max(0, l.segmentIndex(off/uint64(l.ChunkSize)))
	s, end = &l.Segments[i], ^uint32(0)
	if i+1 < len(l.Segments) {
		end = l.Segments[i+1].First
	} else if l.Limit > 0 {
		end = l.Limit
	}
	return s, end, uint64(s.First) * uint64(l.ChunkSize)
}

// Locate returns the extent that starts at offset off of the object. The extent is at most n bytes
// long.
func (l *Layout) Locate(off, n uint64) (Extent, error) {
	s, end, start := l.segment(off)
	if s == nil {
		return Extent{}, ErrBeyondLayout
	}
	c, u, w := uint64(l.ChunkSize), uint64(s.StripeUnit), uint64(len(s.Groups))
	rel := off - start
	var index, in, run uint64
	if u == c || w == 1 {
		index, in = rel/c, rel%c
		run = c - in
	} else {
		set, inSet := rel/(c*w), rel%(c*w)
		unit := inSet / u
		index = set*w + unit%w
		in = unit/w*u + inSet%u
		run = u - inSet%u
	}
	chunk := uint64(s.First) + index
	if chunk >= uint64(end) {
		return Extent{}, ErrBeyondLayout
	}
	return Extent{
		Chunk: uint32(chunk), Off: uint32(in), Len: uint32(min(run, n)),
		Group: s.Groups[index%w], Object: off,
	}, nil
}

// SegmentOf returns the segment that contains a chunk, and reports whether there is one.
func (l *Layout) SegmentOf(chunk uint32) (s Segment, ok bool) {
	i := l.segmentIndex(uint64(chunk))
	if i < 0 {
		return Segment{}, false
	}
	return l.Segments[i], true
}

// Group returns the placement group that stores a chunk, and reports whether there is one.
func (l *Layout) Group(chunk uint32) (PGID, bool) {
	s, ok := l.SegmentOf(chunk)
	if !ok {
		return 0, false
	}
	return s.Groups[(chunk-s.First)%uint32(len(s.Groups))], true
}

// ChunkLen returns the number of bytes that an object of the given size uses in a chunk. It returns
// 0 if the chunk lies beyond the end of the object.
func (l *Layout) ChunkLen(chunk uint32, size uint64) uint32 {
	s, ok := l.SegmentOf(chunk)
	if !ok {
		return 0
	}
	c, u, w := uint64(l.ChunkSize), uint64(s.StripeUnit), uint64(len(s.Groups))
	start := uint64(s.First) * c
	if size <= start {
		return 0
	}
	rel, index := size-start, uint64(chunk-s.First)
	if u == c || w == 1 {
		if rel <= index*c {
			return 0
		}
		return uint32(min(rel-index*c, c))
	}
	set := index / w
	if rel <= set*c*w {
		return 0
	}
	in := min(rel-set*c*w, c*w) // bytes of this stripe set
	full, rest := in/(u*w), in%(u*w)
	n, lane := full*u, index%w
	if rest > lane*u {
		n += min(rest-lane*u, u)
	}
	return uint32(n)
}

// Chunks returns the number of chunks that an object of the given size can use. All chunks with
// that index or a higher one are empty.
func (l *Layout) Chunks(size uint64) uint32 {
	if size == 0 || len(l.Segments) == 0 {
		return 0
	}
	s, _, start := l.segment(size - 1)
	c, w := uint64(l.ChunkSize), uint64(len(s.Groups))
	rel := size - start
	if uint64(s.StripeUnit) == c || w == 1 {
		return s.First + uint32((rel+c-1)/c)
	}
	return s.First + uint32((rel+c*w-1)/(c*w)*w)
}

// AllGroups returns the placement groups of the layout without duplicates, in order of first use.
func (l *Layout) AllGroups() []PGID {
	var out []PGID
	seen := map[PGID]bool{}
	for _, s := range l.Segments {
		for _, g := range s.Groups {
			if !seen[g] {
				seen[g] = true
				out = append(out, g)
			}
		}
	}
	return out
}
