package store

import (
	"fmt"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
)

// Relabel durably gives the imported blocks in some spans a nonce, and thereby another identity. It reads and
// copies no data. The spans of a layer must be in ascending order. The change list records them under the mark.
func (s *Store) Relabel(id ashlar.PGID, mark extent.Version, spans []extent.Span, nonce uint64) error {
	ranges, listed := map[ashlar.LayerID]extent.List{}, map[index.Chunks]extent.Version{}
	for _, span := range spans {
		if span.Start < ranges[span.Layer].End() || !extent.WithinChunk(span.Start, span.End) {
			return ashlar.E("relabel blocks of", ashlar.Invalid, s.dir, fmt.Errorf("the span %+v is out of order, or not whole blocks of one chunk", span))
		}
		ranges[span.Layer] = append(ranges[span.Layer], extent.Extent{Start: span.Start, End: span.End})
		listed[chunkOf(span.Layer, span.Start)] = mark
	}
	return s.exclusive(func() error {
		// Later transactions hide what this changes in the index.
		if err := s.checkpoint(nil); err != nil {
			return err
		}
		b, serial := s.disk.Begin(), s.group(id).serial.Load()
		for _, layer := range slices.Sorted(maps.Keys(ranges)) {
			l, err := s.index.Layer(index.LayerKey{Group: serial, ID: layer})
			if b.Check(err); l == nil {
				continue
			}
			for _, p := range l.Parts {
				_, err := s.index.Overlaps(p, ranges[layer], index.NoLimit, func(run, old extent.List) {
					b.Replace(p, old, relabelled(old, run, nonce).Over(old))
				})
				b.Check(err)
			}
		}
		b.AddChanges(serial, sortedChanges(listed), extent.Version{})
		return s.commitUnjournaled(b)
	})
}

// relabelled returns the blocks of old within some ranges that get a nonce.
func relabelled(old, ranges extent.List, nonce uint64) (list extent.List) {
	for _, r := range ranges {
		for _, e := range old.Overlapping(r.Start, r.End) {
			if e.Kind != extent.Zero && e.Version.Imported() {
				e.Version.Nonce = nonce
				list = append(list, e.Slice(r.Start, r.End))
			}
		}
	}
	return list
}
