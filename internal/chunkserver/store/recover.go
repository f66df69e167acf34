package store

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"syscall"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/journal"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
)

// recovery replays the journal at a start. Each group recovers a prefix of its transactions that includes its last sync.
type recovery struct {
	s       *Store
	journal *journal.Recovery

	frames  []frame
	synced  map[uint64]uint64 // by segment: the frames of the records before this offset are durable
	dropped map[ashlar.PGID][]span
	commit  uint64 // the last commit of the index that the journal names
	cost    int
}

// frame is a large write, and the offset of its record.
type frame struct {
	group  ashlar.PGID
	record uint64
	extent.Extent
}

// span is a range of offsets in the journal.
type span struct{ from, to uint64 }

func (r *recovery) isDropped(group ashlar.PGID, offset uint64) bool {
	return slices.ContainsFunc(r.dropped[group], func(s span) bool { return s.from <= offset && offset < s.to })
}

// recover opens the journal, and fills the active memtable from it. existing has the numbers of the segments.
func (s *Store) recover(existing []uint64, memory []byte) (err error) {
	root := s.index.Root()
	r := &recovery{s: s, synced: map[uint64]uint64{}, dropped: map[ashlar.PGID][]span{}}
	config := journal.Config{Size: root.JournalSize, Seed: root.JournalSeed, LastEnd: memory}
	if r.journal, err = journal.Recover(s.fs, path.Join(s.dir, journalName), config, root.JournalStart); err != nil {
		return err
	}
	defer func() {
		if s.journal == nil {
			r.journal.Close()
		}
	}()
	if err := r.replay(r.survey); err != nil {
		return err
	}
	// Each start adds records that only a checkpoint releases.
	if r.journal.Room() < root.JournalSize/6 && s.space.scarce() {
		return fmt.Errorf("the journal needs a checkpoint: %w", syscall.ENOSPC)
	}
	if loss := r.loss(); loss != nil {
		s.log.Error("the disk may have lost durable changes, and must be compared with other replicas", "cause", loss)
		if err := s.changeRoot(func(root *index.Root) { root.Incomplete = loss.Error() }); err != nil {
			return err
		}
	}
	start, kept, err := r.checkFrames()
	if err == nil && (len(start.dropped) > 0 || r.journal.Rewound(root.Clean)) {
		err = s.changeRoot(func(root *index.Root) { root.Life = index.NewLife(s.random) })
	}
	if err == nil {
		err = r.findLeftovers(existing)
	}
	if err == nil {
		err = r.replay(r.apply)
	}
	if err == nil {
		s.journal, err = r.journal.Resume()
	}
	if err != nil {
		return err
	}
	return r.finish(start, kept)
}

func (r *recovery) replay(f func(offset uint64, rec record) error) error {
	return r.journal.Replay(func(offset uint64, payload []byte) error {
		rec, err := decodeRecord(payload)
		if err == nil {
			err = f(offset, rec)
		}
		if err != nil {
			return fmt.Errorf("replay the record at offset %d of the journal: %w", offset, err)
		}
		return nil
	})
}

// survey is the first pass. It finds out which transactions count.
func (r *recovery) survey(offset uint64, rec record) error {
	switch rec := rec.(type) {
	case *Txn:
		rec.frames(func(e *extent.Extent) { r.frames = append(r.frames, frame{rec.Group, offset, *e}) })
	case synced:
		r.synced[rec.segment] = max(r.synced[rec.segment], rec.before)
	case checkpointed:
		r.commit = rec.commit
	case started:
		for _, d := range rec.dropped {
			r.dropped[d.group] = append(r.dropped[d.group], span{d.from, offset})
		}
	}
	return nil
}

// loss returns the evidence that durable changes are gone, or nil.
func (r *recovery) loss() error {
	switch x := r.s.index; {
	case !r.journal.Found() && !x.Root().Clean:
		return errors.Join(errors.New("the journal lacks the records since the last checkpoint"), r.journal.Loss())
	case r.commit > x.Commits():
		return errors.Join(fmt.Errorf("the index ends at commit %d, but the journal names commit %d", x.Commits(), r.commit), r.journal.Loss())
	}
	return r.journal.Loss()
}

// checkFrames verifies the unsynced frames. A bad one drops its transaction and the later ones of its group.
// It makes the others durable, and returns their segments.
//
// It writes them again, because Linux marks pages as clean after a failed sync.
func (r *recovery) checkFrames() (start started, kept []uint64, err error) {
	const open = ^uint64(0)
	start.nonce = r.s.random()
	blocks, segments := []byte(nil), map[uint64]bool{}
	for _, f := range r.frames {
		if f.record < r.synced[f.Segment] || r.isDropped(f.group, f.record) {
			continue
		}
		blocks = slices.Grow(blocks[:0], int(f.Size()))[:f.Size()]
		if !r.s.segments.Read(f.Segment, blocks, f.Offset) || !f.Sums.MatchAll(blocks) {
			start.dropped = append(start.dropped, drop{f.group, f.record})
			r.dropped[f.group] = append(r.dropped[f.group], span{f.record, open})
			continue
		}
		if err := r.s.segments.Overwrite(f.Segment, blocks, f.Offset); err != nil {
			return start, nil, err
		}
		segments[f.Segment] = true
	}
	kept = slices.Sorted(maps.Keys(segments))
	for _, number := range kept {
		err = cmp.Or(err, r.s.segments.Sync(number))
	}
	return start, kept, err
}

// findLeftovers notes the segments that have grown since the last checkpoint. The next one closes them,
// and thereby frees their blocks that no extent references.
func (r *recovery) findLeftovers(existing []uint64) error {
	s, root := r.s, r.s.index.Root()
	ends := map[uint64]uint64{}
	for _, number := range root.OpenSegments {
		ends[number] = 0
	}
	for _, number := range existing {
		if _, open := ends[number]; open || number >= root.NextSegment {
			size, err := s.segments.Size(number)
			if err != nil {
				return err
			}
			ends[number] = min(size, segment.SizeMax)
		}
	}
	for _, f := range r.frames {
		ends[f.Segment] = max(ends[f.Segment], f.Offset+f.Size())
	}
	s.segments.Reserve(root.NextSegment - 1)
	for _, number := range slices.Sorted(maps.Keys(ends)) {
		s.segments.Reserve(number)
		s.leftovers = append(s.leftovers, segment.Span{Segment: number, End: ends[number]})
	}
	return nil
}

// apply is the second pass.
func (r *recovery) apply(offset uint64, rec record) error {
	t, ok := rec.(*Txn)
	if !ok || r.isDropped(t.Group, offset) {
		return nil
	}
	g := r.s.group(t.Group)
	p, err := r.s.plan(g, t)
	switch {
	case err == nil:
		p.apply(g, offset+journal.HeaderSize)
		r.cost += t.cost() + p.cost
	case r.s.Incomplete() != "" && (errors.Is(err, ashlar.Invalid) || errors.Is(err, ashlar.NotExist)):
		return nil // it depends on a lost change
	}
	return err
}

// finish durably records the decisions, so that a later start makes the same ones.
func (r *recovery) finish(start started, kept []uint64) error {
	s := r.s
	first, end, err := s.journal.Append(start.append(nil))
	for _, number := range kept {
		if err == nil {
			_, end, err = s.journal.Append(synced{number, first}.append(nil))
		}
	}
	if err == nil {
		err = s.journal.Flush(end)
	}
	if err == nil && (s.index.Root().Clean || !r.journal.Found()) {
		err = s.changeRoot(func(root *index.Root) {
			if root.Clean = false; !r.journal.Found() {
				root.JournalStart = first
			}
		})
	}
	s.pace.init(s)
	s.pace.charge(r.cost)
	s.space.reserved = s.active.journalBytes
	s.space.measure()
	return err
}

// changeRoot commits a change of the root alone.
func (s *Store) changeRoot(change func(*index.Root)) error {
	b := s.disk.Begin()
	change(&b.Root)
	return b.Commit()
}
