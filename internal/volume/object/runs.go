package object

import (
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Seek returns the first offset from off on, below size, at which the object
// has data, or with hole at which it has none; size if there is no such. Data
// is told by whole blocks. It fails as ReadAt does; what the layout does not
// cover is a hole.
func (s *Store) Seek(ctx context.Context, ref *Ref, off, size uint64, hole bool) (uint64, error) {
	return s.chunkMap(ref, nil).find(ctx, off, size, hole)
}

// find is Seek with what was learned before.
func (m *chunkMap) find(ctx context.Context, off, size uint64, hole bool) (uint64, error) {
	for off < size {
		e, err := m.ref.Layout.Locate(off, size-off)
		if errors.Is(err, ashlar.ErrBeyondLayout) {
			if hole {
				return off, nil
			}
			return size, nil
		} else if err != nil {
			return 0, err
		}
		at, err := m.seek(ctx, &e, hole)
		if err != nil {
			return 0, err
		}
		if at < e.Off+e.Len {
			return off + uint64(at-e.Off), nil
		}
		if off += uint64(e.Len); !hole {
			off = max(off, m.nothingBefore(e.Chunk))
		}
	}
	return size, nil
}

// nothingBefore returns the offset before which, from a chunk's stripe set on, no group
// of its segment is known to have data; 0 if that is not known of all. A file may be much
// longer than what there is of it.
func (m *chunkMap) nothingBefore(chunk uint32) uint64 {
	l := &m.ref.Layout
	k := len(l.Segments) - 1
	for k > 0 && l.Segments[k].First > chunk {
		k--
	}
	s, next := &l.Segments[k], ^uint32(0)
	if k+1 < len(l.Segments) {
		next = l.Segments[k+1].First
	}
	width := uint32(len(s.Groups))
	set := (chunk - s.First) / width
	for i, g := range s.Groups {
		x, ok := m.empty[g]
		if c := s.First + set*width + uint32(i); !ok || c < x.after || c >= x.next {
			return 0
		}
		next = min(next, x.next)
	}
	return uint64(s.First+(next-s.First)/width*width) * uint64(l.ChunkSize)
}

// Data returns the runs of data in [off, off+n), in order: start and end of
// each, in whole blocks but cut to the range.
func (s *Store) Data(ctx context.Context, ref *Ref, off, n uint64) (runs [][2]uint64, err error) {
	return s.chunkMap(ref, nil).all(ctx, off, off+n)
}

// Changed returns where in [off, off+n) the object may differ from another that it
// was cloned from or together with, as Data does: where one of them was written
// since. The other has the same layout.
func (s *Store) Changed(ctx context.Context, ref, than *Ref, off, n uint64) (runs [][2]uint64, err error) {
	return s.chunkMap(ref, than).all(ctx, off, off+n)
}

// all returns the runs in [off, end).
func (m *chunkMap) all(ctx context.Context, off, end uint64) (runs [][2]uint64, err error) {
	for off < end {
		start, err := m.find(ctx, off, end, false)
		if err != nil || start == end {
			return runs, err
		}
		if off, err = m.find(ctx, start, end, true); err != nil {
			return nil, err
		}
		runs = append(runs, [2]uint64{start, off})
	}
	return runs, nil
}

// span is a range of chunk indexes, ends excluded.
type span struct{ after, next uint32 }

// chunkMap is what one call has learned of where data is.
type chunkMap struct {
	store *Store
	ref   *Ref
	than  *Ref                       // of Changed
	runs  map[uint32]*wire.RunsReply // of chunks with data
	empty map[ashlar.PGID]span       // chunks that a group has nothing of
}

func (s *Store) chunkMap(ref, than *Ref) *chunkMap {
	return &chunkMap{store: s, ref: ref, than: than, runs: map[uint32]*wire.RunsReply{}, empty: map[ashlar.PGID]span{}}
}

// seek returns where in an extent, in bytes of its chunk, data or a hole
// begins, the extent's end if it does not.
func (m *chunkMap) seek(ctx context.Context, e *ashlar.Extent, hole bool) (uint32, error) {
	end := e.Off + e.Len
	nothing := func() (uint32, error) {
		if hole {
			return e.Off, nil
		}
		return end, nil
	}
	if x, ok := m.empty[e.Group]; ok && e.Chunk >= x.after && e.Chunk < x.next {
		return nothing()
	}
	r := m.runs[e.Chunk]
	if r == nil {
		q := &runsRequest{store: m.store, ref: m.ref, chunk: e.Chunk, len: m.ref.Layout.ChunkSize, than: m.than}
		if err := m.store.run(ctx, m.ref, e.Group, q); err != nil {
			return 0, err
		}
		if r = &q.reply; len(r.Starts) == 0 {
			m.empty[e.Group] = span{e.Chunk, r.Next}
			return nothing()
		}
		if len(m.runs) >= ashlar.StripeWidthMax { // those of one stripe set are met in turn
			clear(m.runs)
		}
		m.runs[e.Chunk] = r
	}
	i, inside := slices.BinarySearch(r.Ends, e.Off)
	if inside {
		i++ // one that ends there
	}
	at := e.Off
	switch {
	case i < len(r.Starts) && r.Starts[i] <= e.Off: // in data
		if hole {
			at = r.Ends[i]
		}
	case !hole && i < len(r.Starts):
		at = r.Starts[i]
	case !hole:
		at = end
	}
	return min(at, end), nil
}

type runsRequest struct {
	store *Store
	ref   *Ref
	chunk uint32
	len   uint32
	than  *Ref
	reply wire.RunsReply
}

func (r *runsRequest) prepare(ctx context.Context, k *known) (wire.Message, wire.Message, error) {
	session, _, err := r.store.masters.WaitSession(ctx)
	if err != nil {
		return nil, nil, err
	}
	r.reply = wire.RunsReply{}
	m := &wire.Runs{Address: address(r.ref, k, session, r.chunk), Len: r.len}
	if r.than != nil {
		m.Than, m.ThanGrant = r.than.Layer, r.than.Grant
	}
	return m, &r.reply, nil
}

func (r *runsRequest) failed(error) {}
func (r *runsRequest) done() error  { return nil }
