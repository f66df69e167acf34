package store

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
)

// This file has the calls with which replicas compare and exchange versions.

// Scan returns a layer's own extents from the start of a span on. It stops at a block boundary after about
// limit extents, and returns that position, or else the end of the span.
func (s *Store) Scan(id ashlar.PGID, span extent.Span, limit int) (_ extent.List, end uint64, err error) {
	if err := s.Failed(); err != nil {
		return nil, 0, err
	}
	g := s.group(id)
	l, err := s.layer(index.LayerKey{Group: g.serial.Load(), ID: span.Layer})
	if l == nil {
		return nil, span.End, err
	}
	end = span.End
	for _, p := range l.Parts {
		rows, err := s.index.ScanExtents(nil, p, span.Start, end, limit)
		if err != nil {
			return nil, 0, err
		}
		if len(rows) == limit {
			end = min(end, extent.RoundUp(rows.End()))
		}
	}
	list, err := s.resolve(nil, g, span.Layer, span.Start, end, 1)
	if len(list) > limit {
		end = extent.RoundUp(list[limit-1].End)
		list = extent.List(nil).AppendClipped(list, span.Start, end)
	}
	return list, end, err
}

// Sums returns the checksums of an extent, or nil if it has none or they are damaged.
func (s *Store) Sums(e *extent.Extent) extent.Sums { return s.segments.Sums(e) }

// Fetch sets the Data of those blocks that a layer has intact in their version. It also sets their Hash, if
// that is unset and the layer knows it. It skips the blocks that have data already.
func (s *Store) Fetch(id ashlar.PGID, layer ashlar.LayerID, blocks []extent.Block) error {
	for len(blocks) > 0 {
		start, n := blocks[0].Position, 1
		for n < min(len(blocks), extent.DataMax/extent.BlockSize) && blocks[n].Position == start+uint64(n)*extent.BlockSize && extent.WithinChunk(start, blocks[n].Position+extent.BlockSize) {
			n++
		}
		if err := s.fetchAdjacent(s.group(id), layer, blocks[:n]); err != nil {
			return err
		}
		blocks = blocks[n:]
	}
	return nil
}

// fetchAdjacent repeats its reads until the addresses of the blocks that it still lacks stay the same.
func (s *Store) fetchAdjacent(g *group, layer ashlar.LayerID, blocks []extent.Block) error {
	start, size := blocks[0].Position, uint64(len(blocks))*extent.BlockSize
	if err := s.checkRange("fetch blocks from", start, start+size); err != nil {
		return err
	}
	var failed extent.List
	for {
		own, err := s.resolve(nil, g, layer, start, start+size, 1)
		wanted := wantedBlocks(own, blocks)
		if err != nil || len(wanted) == 0 || slices.EqualFunc(wanted, failed, sameBlocks) {
			return cmp.Or(err, s.Failed())
		}
		buf := make([]byte, size)
		s.segments.ReadExtents(wanted, buf, start)
		failed = failed[:0]
		for _, e := range wanted {
			b, data := &blocks[(e.Start-start)/extent.BlockSize], buf[e.Start-start:][:extent.BlockSize]
			sums := s.segments.Sums(&e)
			if sums != nil {
				b.Hash = cmp.Or(b.Hash, sums.BlockHash(0))
			}
			read := sums != nil && s.readElsewhere(&e, data) == nil
			if b.Unreachable = b.Unreachable || sums != nil && !read; read && sums.Matches(0, data) && (b.Hash == sums.BlockHash(0) || extent.HasHash(data, b.Hash)) {
				b.Data = data
			} else {
				failed = append(failed, e)
			}
		}
	}
}

// wantedBlocks returns one extent for each block without data that a list has in its version.
func wantedBlocks(own extent.List, blocks []extent.Block) (wanted extent.List) {
	for _, b := range blocks {
		at := own.Overlapping(b.Position, b.Position+1)
		if b.Data == nil && len(at) > 0 && at[0].Version == b.Version && (at[0].Kind == extent.Data || at[0].Kind == extent.Cold) {
			wanted = append(wanted, at[0].Slice(b.Position, b.Position+extent.BlockSize))
		}
	}
	return wanted
}

// Verify reads the blocks of short spans in the order of their addresses. It returns those that are missing
// or seem damaged, which a concurrent write can also cause. Of cold blocks it reads only the checksums, and checks
// that their stripe exists.
func (s *Store) Verify(id ashlar.PGID, spans []extent.Span) (suspects []extent.Block, err error) {
	type located struct {
		extent.Extent
		layer, family ashlar.LayerID
	}
	var all []located
	stripes := map[string]error{}
	for _, span := range spans {
		r, _, layerErr := s.Layer(id, span.Layer)
		list, err := s.resolve(nil, s.group(id), span.Layer, span.Start, span.End, 1)
		if err = cmp.Or(s.Failed(), layerErr, err); err != nil {
			return nil, err
		}
		for _, e := range list {
			if _, checked := stripes[e.Stripe]; e.Kind == extent.Cold && !checked && s.stripes != nil {
				stripes[e.Stripe] = s.stripes.ReadStripe(e.Stripe, e.Start, nil)
			}
			if err := stripes[e.Stripe]; err != nil && !lost(err) {
				return nil, err
			}
			if e.Kind != extent.Zero && (e.Kind != extent.Cold || s.segments.Sums(&e) == nil || stripes[e.Stripe] != nil) {
				all = append(all, located{e, span.Layer, r.Family})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b located) int {
		return cmp.Or(cmp.Compare(a.Segment, b.Segment), cmp.Compare(a.Offset, b.Offset))
	})
	var buf []byte
	for _, e := range all {
		var sums extent.Sums
		if e.Kind == extent.Data {
			sums, buf = s.segments.Sums(&e.Extent), slices.Grow(buf[:0], int(e.Size()))[:e.Size()]
			s.segments.ReadExtents(extent.List{e.Extent}, buf, e.Start)
			_ = s.readElsewhere(&e.Extent, buf) // only cold blocks fail
		}
		for b := range e.Blocks() {
			if sums == nil || !sums.Matches(b, buf) {
				suspects = append(suspects, extent.Block{Layer: e.layer, Family: e.family, Position: e.Start + uint64(b)*extent.BlockSize, Version: e.Version})
			}
		}
	}
	return suspects, s.Failed()
}

// Family returns the layers that are or were in a family, in ascending order. A layer that has left it can still have its blocks.
func (s *Store) Family(id ashlar.PGID, family ashlar.LayerID) (members []ashlar.LayerID, err error) {
	serial, candidates := s.group(id).serial.Load(), []ashlar.LayerID{family}
	s.memtables(func(m *memtable) {
		for key, l := range m.layers {
			if key.Group == serial && l != nil && l.Family == family {
				candidates = append(candidates, key.ID)
			}
		}
		for _, left := range m.left {
			if left.layer.Group == serial && left.family == family {
				candidates = append(candidates, left.layer.ID)
			}
		}
	})
	if candidates, err = s.index.AppendFamily(candidates, serial, family); err != nil {
		return nil, err
	}
	slices.Sort(candidates)
	for _, layer := range slices.Compact(candidates) {
		_, ok, err := s.Layer(id, layer)
		if err != nil {
			return nil, err
		}
		if ok {
			members = append(members, layer)
		}
	}
	return members, nil
}
