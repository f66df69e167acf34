package store

import (
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
)

// Settle does all background work except a sweep.
func (s *Store) Settle() error {
	for {
		worked, err := s.clean()
		if err != nil {
			return err
		}
		if !worked {
			return s.exclusive(func() (err error) {
				for s.index.Degraded() && err == nil {
					err = s.index.RebuildStep()
				}
				return err
			})
		}
	}
}

// StartSweep starts a sweep, whether or not it is worth its cost.
func (s *Store) StartSweep() error {
	return s.exclusive(func() error {
		survey, err := s.cleaner.Survey()
		return errors.Join(err, s.cleaner.StartSweep(survey))
	})
}

// Degraded reports whether a copy of the index has failed.
func (s *Store) Degraded() bool { return s.index.Degraded() }

type blockAddress struct{ segment, offset uint64 }

// audit recounts everything from the extents.
type audit struct {
	*Store
	blocks map[blockAddress]bool
	live   map[uint64]uint64
}

// Audit settles the store, and checks that all counts are right, that no two extents share a block, and
// that the segments have no other blocks.
func (s *Store) Audit() error {
	if err := s.Settle(); err != nil {
		return err
	}
	return s.exclusive(func() error {
		a := audit{s, map[blockAddress]bool{}, map[uint64]uint64{}}
		groups, err := s.index.Groups()
		for serial, g := range groups {
			err = errors.Join(err, a.group(serial, g))
		}
		if root := s.index.Root(); root.DeadBytes != 0 || s.space.reserved != 0 || s.frames.unsyncedBytes() != 0 {
			err = errors.Join(err, fmt.Errorf("bytes remain: %d dead, %d reserved, %d unsynced", root.DeadBytes, s.space.reserved, s.frames.unsyncedBytes()))
		}
		return errors.Join(err, a.segments())
	})
}

func (a audit) group(serial uint64, g index.Group) error {
	bytes, stripes := uint64(0), map[string]uint64{}
	for id := ashlar.LayerID(0); ; id++ {
		var l *index.Layer
		var err error
		if id, l, err = a.index.NextLayer(index.LayerKey{Group: serial, ID: id}); err != nil {
			return err
		}
		if l == nil {
			break
		}
		list, err := a.index.ScanExtents(nil, l.Parts[0], 0, extent.Endless, index.NoLimit)
		want := index.Counts{Extents: uint64(len(list))}
		for i, e := range list {
			if e.Start < list[:i].End() || e.Kind == extent.Erased || e.InJournal() {
				return fmt.Errorf("layer %d has the extent %+v", id, e)
			}
			if e.HasSums() {
				a.live[e.Segment] += uint64(e.Blocks())
			}
			if e.Kind == extent.Cold {
				want.ColdBytes += e.Size()
				stripes[e.Stripe] += e.Size()
			}
			for at := e.Offset; e.Local() && at < e.Offset+e.Size(); at += extent.BlockSize {
				if a.blocks[blockAddress{e.Segment, at}] {
					return fmt.Errorf("the extent %+v shares a block", e)
				}
				a.blocks[blockAddress{e.Segment, at}], want.Bytes = true, want.Bytes+extent.BlockSize
			}
		}
		got, countErr := a.index.Counts(l.Parts[0])
		if bytes += want.Bytes; err != nil || got != want || len(l.Parts) != 1 {
			return errors.Join(err, countErr, fmt.Errorf("layer %d has %d parts and the counts %+v, expected %+v", id, len(l.Parts), got, want))
		}
	}
	got, err := a.index.Stripes(serial)
	if err != nil || g.Bytes != bytes || fmt.Sprint(got) != fmt.Sprint(stripes) {
		return errors.Join(err, fmt.Errorf("group %d has %d bytes and the stripes %v, expected %d and %v", g.ID, g.Bytes, got, bytes, stripes))
	}
	return nil
}

func (a audit) segments() error {
	var errs []error
	err := a.index.Segments(math.MaxUint64, func(number uint64, s index.Segment) {
		if s.Live != a.live[number] {
			errs = append(errs, fmt.Errorf("segment %x has %d live blocks, expected %d", number, s.Live, a.live[number]))
		}
	})
	names, listErr := a.fs.List(path.Join(a.dir, segmentsName))
	for _, name := range names {
		errs = append(errs, a.segment(name))
	}
	return errors.Join(append(errs, err, listErr)...)
}

func (a audit) segment(name string) error {
	number, _ := strconv.ParseUint(name, 16, 64)
	f, err := a.fs.Open(path.Join(a.dir, segmentsName, name))
	if err != nil {
		return err
	}
	defer f.Close()
	if a.live[number] == 0 && !slices.Contains(a.index.Root().OpenSegments, number) {
		return fmt.Errorf("the empty segment %s remains", name)
	}
	size, err := f.Size()
	for at := int64(segment.DataStart); at < size && err == nil; at += extent.BlockSize {
		var end int64
		if end, err = f.DataEnd(at); end > at && !a.blocks[blockAddress{number, uint64(at - segment.DataStart)}] {
			return fmt.Errorf("segment %s has a block at %d that nothing references", name, at-segment.DataStart)
		}
	}
	return err
}

// JournalEnd returns the end of the last record.
func (s *Store) JournalEnd() uint64 { return s.journal.End() }
