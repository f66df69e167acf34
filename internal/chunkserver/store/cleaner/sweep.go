package cleaner

import (
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/batch"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
)

const (
	// windowSize is the range of a layer that is rewritten as a whole.
	windowSize = 1 << 20
	// sparseRatio makes a segment sparse if it has received that many times its live blocks.
	sparseRatio = 4
)

// sweep is one pass over all extents in the order of the index. That order needs no map from blocks to
// extents, reads the index sequentially, and leaves the rewritten data in the order of its layer.
type sweep struct {
	sparse map[uint64]bool // the segments to empty
	groups []uint64        // the serial numbers of the groups that remain

	// The next extent is in the first group, from this layer and position on.
	layer    index.LayerKey
	position uint64
	buffer   []byte
}

// Survey is what a sweep could gain.
type Survey struct {
	// WastedBytes is the size of the checksums and inodes of the sparse segments, which are nearly empty.
	WastedBytes uint64
	// LiveBlocks is the number of blocks in all segments, which bounds the work.
	LiveBlocks uint64

	sparse map[uint64]bool
}

// Survey reads the rows of all groups and segments. It skips adopted files, of which there can be millions.
func (c *Cleaner) Survey() (Survey, error) {
	survey, open := Survey{sparse: map[uint64]bool{}}, c.disk.Index.Root().OpenSegments
	groups, err := c.disk.Index.Groups()
	if err != nil {
		return survey, err
	}
	for _, g := range groups {
		survey.LiveBlocks += g.Bytes / extent.BlockSize
	}
	err = c.disk.Index.Segments(segment.FirstAdopted, func(number uint64, s index.Segment) {
		if s.Live > 0 && s.Live*sparseRatio <= s.Total && !slices.Contains(open, number) {
			survey.sparse[number] = true
			survey.WastedBytes += 2*s.SumsEnd + extent.BlockSize
		}
	})
	return survey, err
}

// StartSweep starts a sweep, which empties the sparse segments of a survey and rewrites scattered data.
func (c *Cleaner) StartSweep(survey Survey) error {
	groups, err := c.disk.Index.Groups()
	if err == nil {
		c.sweep = &sweep{sparse: survey.sparse, groups: slices.Sorted(maps.Keys(groups))}
	}
	return err
}

// Sweeping reports whether a sweep is unfinished.
func (c *Cleaner) Sweeping() bool { return c.sweep != nil }

// Sweep makes one step of the sweep. It writes about room bytes at most.
func (c *Cleaner) Sweep(room uint64) error {
	s, b, inTime := c.sweep, c.disk.Begin(), c.timer()
	written := uint64(0)
	more := func() bool { return b.Len() < c.StepRows && written < room && b.Err() == nil && inTime() }
	for first := true; len(s.groups) > 0 && (first || more()); first = false {
		part, ok := s.nextLayer(b, c.disk.Index)
		if !ok {
			continue
		}
		list, end, err := c.disk.Index.ScanBlocks(nil, part, s.position, extent.Endless, max(c.StepRows, 2*windowSize/extent.BlockSize))
		b.Check(err)
		// Only whole windows are judged, unless one has more extents than a scan returns.
		if whole := end / windowSize * windowSize; whole > s.position {
			list, end = list.Overlapping(0, whole), whole
		}
		for len(list) > 0 {
			window := list.Overlapping(0, (list[0].Start/windowSize+1)*windowSize)
			written += c.rewrite(b, part, window)
			if list, s.position = list[len(window):], window.End(); !more() {
				break
			}
		}
		if len(list) == 0 {
			s.position = max(s.position, end)
		}
		if s.position == extent.Endless {
			s.skipLayer()
		}
	}
	if len(s.groups) == 0 {
		c.sweep = nil
	}
	if b.Len() == 0 {
		return b.Err()
	}
	return b.Commit()
}

// nextLayer returns the target of the layer that the sweep is at. It moves on to the next group if there is none.
func (s *sweep) nextLayer(b *batch.Batch, x *index.Index) (target index.Part, ok bool) {
	s.layer.Group = s.groups[0]
	_, exists, err := x.Group(s.layer.Group)
	b.Check(err)
	id, l, err := x.NextLayer(s.layer)
	if b.Check(err); !exists || l == nil {
		s.nextGroup()
		return target, false
	}
	if id != s.layer.ID {
		s.layer.ID, s.position = id, 0
	}
	return l.Parts[l.Target], true
}

func (s *sweep) nextGroup() { s.groups, s.layer.ID, s.position = s.groups[1:], 0, 0 }

func (s *sweep) skipLayer() {
	if s.layer.ID, s.position = s.layer.ID+1, 0; s.layer.ID == 0 {
		s.nextGroup()
	}
}

// rewrite moves the extents of a window that are in sparse segments, or all of them if they are scattered.
// It returns the number of bytes.
func (c *Cleaner) rewrite(b *batch.Batch, part index.Part, window extent.List) (bytes uint64) {
	s, scattered := c.sweep, c.PiecesMax > 0 && pieces(window) > c.PiecesMax
	var chosen extent.List
	for _, e := range window {
		if e.HasSums() && s.sparse[e.Segment] || e.Local() && scattered {
			chosen = append(chosen, e)
		}
	}
	if len(chosen) == 0 {
		return 0
	}
	start := chosen[0].Start
	s.buffer = slices.Grow(s.buffer[:0], int(extent.RoundUp(chosen.End())-start))
	data := s.buffer[:cap(s.buffer)]
	c.disk.Segments.ReadExtents(chosen, data, start)
	for i, e := range chosen {
		var blocks []byte
		e.Sums, e.Ref = c.disk.Segments.Sums(&e), extent.Ref{}
		if e.Kind != extent.Cold {
			blocks = data[e.Start-start:][:e.Size()]
		}
		// A damaged extent stays, because the read error may pass.
		if e.Sums != nil && (blocks == nil || e.Sums.MatchAll(blocks)) {
			b.Append(&e, blocks)
			b.Replace(part, chosen[i:i+1], extent.List{e})
			bytes += uint64(len(blocks))
		}
	}
	return bytes
}

// pieces returns the number of seeks that a hard disk needs to read the extents.
func pieces(list extent.List) (n int) {
	var previous *extent.Extent
	for i := range list {
		if e := &list[i]; e.Local() {
			if previous == nil || !e.Continues(previous) {
				n++
			}
			previous = e
		}
	}
	return n
}
