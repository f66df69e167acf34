package store

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
)

// Release durably makes extents cold, and frees their blocks (I-18). It changes only those that still have
// the named version, and gives them no new one. A cold extent moves to the new stripe. Each layer may be named once.
// The change list records all named chunks under the mark.
//
// A block that zeros have cut stays where it is, because the caller has not read what its checksums cover.
func (s *Store) Release(id ashlar.PGID, mark extent.Version, releases []extent.Release) error {
	if err := extent.CheckReleases(releases); err != nil {
		return err
	}
	return s.exclusive(func() error {
		// Later transactions hide what this changes in the index.
		if err := s.checkpoint(nil); err != nil {
			return err
		}
		b, serial := s.disk.Begin(), s.group(id).serial.Load()
		listed := map[index.Chunks]extent.Version{}
		for _, r := range releases {
			for _, e := range r.Extents {
				listed[chunkOf(r.Layer, e.Start)] = mark
			}
			l, err := s.index.Layer(index.LayerKey{Group: serial, ID: r.Layer})
			if b.Check(err); l == nil {
				continue
			}
			uncut, err := s.uncutBlocks(id, r)
			b.Check(err)
			for _, p := range l.Parts {
				_, err := s.index.Overlaps(p, uncut, index.NoLimit, func(run, old extent.List) {
					if cold := coldParts(old, run, r.Stripe); len(cold) > 0 {
						b.Replace(p, old, cold.Over(old))
					}
				})
				b.Check(err)
			}
		}
		b.AddChanges(serial, sortedChanges(listed), extent.Version{})
		return s.commitUnjournaled(b)
	})
}

// uncutBlocks returns the extents of a release without the blocks in which a Zero extent starts.
func (s *Store) uncutBlocks(id ashlar.PGID, r extent.Release) (uncut extent.List, err error) {
	for _, e := range r.Extents {
		own, err := s.resolve(nil, s.group(id), r.Layer, e.Start, e.End, 1)
		if err != nil {
			return nil, err
		}
		from := e.Start
		for i := range own {
			if start := own[i].Start; start%extent.BlockSize != 0 {
				uncut, from = uncut.AppendClipped(extent.List{e}, from, extent.RoundDown(start)), extent.RoundUp(start)
			}
		}
		uncut = uncut.AppendClipped(extent.List{e}, from, e.End)
	}
	return uncut, nil
}

// coldParts returns the parts of old that have the version of a released extent, as cold extents.
func coldParts(old, released extent.List, stripe string) (cold extent.List) {
	for _, r := range released {
		for _, e := range old.Overlapping(r.Start, r.End) {
			if e.Version == r.Version && (e.Kind == extent.Data || e.Kind == extent.Cold) {
				e.Kind, e.Stripe, e.Offset = extent.Cold, stripe, 0
				cold = append(cold, e.Slice(r.Start, r.End))
			}
		}
	}
	return cold
}

// Stripes returns the bytes that a group references in each stripe. No crash brings back a stripe that it omits.
func (s *Store) Stripes(id ashlar.PGID) (map[string]uint64, error) {
	var stripes map[string]uint64
	// The checkpoint follows, because the group may have just been deleted.
	serial := s.group(id).serial.Load()
	err := s.exclusive(func() (err error) {
		if err = s.checkpoint(nil); err == nil {
			stripes, err = s.index.Stripes(serial)
		}
		return err
	})
	return stripes, err
}
