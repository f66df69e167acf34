package store

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/batch"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
)

// progressStep is the number of extents after which a checkpoint reports its progress.
const progressStep = 8

// checkpoint moves the frozen memtable into the segments and the index.
type checkpoint struct {
	*batch.Batch
	s *Store
	m *memtable

	done, total int             // extents
	overwritten map[uint64]bool // the segments that have not been written back
	blocks      []byte
}

// checkpoint makes all committed transactions durable in the index, and releases their records. It also
// frees dead blocks. s.workMu must be held.
//
// Nothing is overwritten or freed before the records that replace it are durable, and certain to be replayed.
func (s *Store) checkpoint(change func(*index.Root)) error {
	b := s.disk.Begin()
	spans, err := s.switchMemtables(&b.Root)
	if err == nil {
		_, err = s.syncAllFrames()
	}
	if err == nil {
		err = s.journal.Flush(s.journal.End())
	}
	if err != nil {
		return s.fail(err)
	}
	s.frames.forget(s.allGroups(), b.Root.JournalStart)
	if b.Root.Incomplete == "" {
		b.Check(s.cleaner.Free(b.Edit, s.space.scarce()))
	}
	(&checkpoint{Batch: b, s: s, m: s.frozen, overwritten: map[uint64]bool{}}).run()
	for _, span := range slices.Concat(spans, s.leftovers) {
		b.Grow(span)
	}
	if change != nil {
		change(&b.Root)
	}
	if err := b.Commit(); err != nil {
		return s.fail(err)
	}
	for _, w := range s.writers {
		w.Forget(spans)
	}
	for _, span := range spans {
		if span.Open && b.Segment(span.Segment).SumsEnd > segment.SumsLimit {
			for _, w := range s.writers {
				w.CloseSegment()
			}
		}
	}
	s.mu.Lock()
	placed := s.frozen.journalBytes
	s.frozen, s.leftovers = nil, nil
	s.mu.Unlock()
	s.journal.Release(b.Root.JournalStart)
	s.space.allocated(placed)
	s.space.measure()
	s.makeBallast()
	s.pace.finished()
	s.work.checkpointed = s.clock.Now()
	return nil
}

// commitUnjournaled commits a batch whose changes no replay repeats. The journal then names the commit, so
// that a start notices if the index has lost it.
func (s *Store) commitUnjournaled(b *batch.Batch) error {
	if err := b.Commit(); err != nil {
		return s.fail(err)
	}
	_, end, err := s.journal.Append(checkpointed{s.index.Commits()}.append(nil))
	if err == nil {
		err = s.journal.Flush(end)
	}
	return s.fail(err)
}

// switchMemtables freezes the active memtable between two transactions. It notes in the root where the
// next one starts, and returns how far the frozen one has filled the segments.
func (s *Store) switchMemtables(root *index.Root) (spans []segment.Span, err error) {
	s.pace.running.Lock()
	defer s.pace.running.Unlock()
	if root.JournalStart, _, err = s.journal.Append(checkpointed{s.index.Commits()}.append(nil)); err != nil {
		return nil, err
	}
	root.NextSerial, root.NextSegment = s.lastSerial.Load()+1, s.segments.Last()+1
	for _, w := range s.writers {
		spans = append(spans, w.Spans()...)
	}
	s.mu.Lock()
	s.active, s.frozen = newMemtable(), s.active
	s.mu.Unlock()
	s.pace.switched(root.JournalStart)
	return spans, nil
}

func (c *checkpoint) run() {
	m := c.m
	live := func(group uint64) bool { return !m.groups[group].deleted }
	for _, serial := range slices.Sorted(maps.Keys(m.groups)) {
		c.storeGroup(serial, m.groups[serial])
	}
	for _, key := range slices.SortedFunc(maps.Keys(m.layers), compareLayers) {
		if live(key.Group) {
			c.SetLayer(key, m.layers[key])
		}
	}
	for _, left := range m.left {
		if live(left.layer.Group) && m.layers[left.layer] != nil {
			c.AddToFamily(left.layer, left.family)
		}
	}
	for _, p := range m.deleted {
		c.DeletePart(p)
	}
	for _, number := range slices.Sorted(maps.Keys(m.adopted)) {
		c.AddChunkFile(number, m.adopted[number].Location, m.adopted[number].Extents)
	}
	for _, changes := range m.parts {
		c.total += changes.extents.Len()
	}
	for _, p := range slices.SortedFunc(maps.Keys(m.parts), compareParts) {
		if live(p.Home.Group) {
			c.storePart(p, m.parts[p])
		}
	}
	c.writeBack()
}

func compareLayers(a, b index.LayerKey) int {
	return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.ID, b.ID))
}

func compareParts(a, b index.Part) int {
	return cmp.Or(compareLayers(a.Home, b.Home), cmp.Compare(a.Serial, b.Serial))
}

func (c *checkpoint) storeGroup(serial uint64, g *groupChanges) {
	if g.deleted {
		c.DeleteGroup(serial)
		return
	}
	if g.created {
		c.CreateGroup(serial, g.id)
	}
	for _, name := range slices.Sorted(maps.Keys(g.values)) {
		c.SetValue(serial, name, g.values[name])
	}
	c.AddChanges(serial, sortedChanges(g.changes), g.forget)
}

func sortedChanges(marks map[index.Chunks]extent.Version) []index.Change {
	changes := make([]index.Change, 0, len(marks))
	for chunks, mark := range marks {
		changes = append(changes, index.Change{Chunks: chunks, Mark: mark})
	}
	slices.SortFunc(changes, func(a, b index.Change) int {
		return cmp.Or(cmp.Compare(a.Layer, b.Layer), cmp.Compare(a.First, b.First), cmp.Compare(a.End, b.End))
	})
	return changes
}

func (c *checkpoint) storePart(p index.Part, changes *partChanges) {
	_, err := c.s.index.Overlaps(p, changes.overlapping(0, extent.Endless), index.NoLimit, func(run, old extent.List) {
		for i := range run {
			switch e := &run[i]; {
			case e.Segment >= segment.FirstAdopted:
			case e.InJournal():
				c.place(e, old.Overlapping(e.Start, e.End))
			case e.Kind == extent.Cold:
				c.Append(e, nil)
			case e.HasSums():
				c.Adopt(e)
			}
			if c.done++; c.done%progressStep == 0 {
				c.writeBack()
				c.s.pace.progress(float64(c.done) / float64(c.total))
			}
		}
		c.Replace(p, old, run.Over(old).WithoutErased())
	})
	c.Check(err)
}

// place moves the blocks of a small write from the journal into a segment. They take the place of the
// blocks that they replace, if those are contiguous. The journal protects that overwrite.
func (c *checkpoint) place(e *extent.Extent, old extent.List) {
	c.blocks = slices.Grow(c.blocks[:0], int(e.Size()))[:e.Size()]
	if c.s.readJournal(e, c.blocks) && contiguous(old, e.Start, e.End) {
		e.Segment, e.Offset = old[0].Segment, old[0].Offset+(e.Start-old[0].Start)
		if c.Overwrite(e, c.blocks) {
			c.overwritten[e.Segment] = true
			return
		}
	}
	c.Append(e, c.blocks)
	c.s.work.appended++
}

// contiguous reports whether the extents have adjacent blocks for all of [start, end).
func contiguous(list extent.List, start, end uint64) bool {
	for i := range list {
		if !list[i].Local() || i > 0 && (list[i].Start != list[i-1].End || !list[i].Continues(&list[i-1])) {
			return false
		}
	}
	return len(list) > 0 && list[0].Start <= start && extent.RoundUp(list.End()) >= end
}

// writeBack waits for the overwrites so far on a hard disk. Otherwise the sync at the end would take
// many seconds without progress.
func (c *checkpoint) writeBack() {
	if c.s.rotational {
		for _, number := range slices.Sorted(maps.Keys(c.overwritten)) {
			c.Check(c.s.segments.WriteBack(number))
		}
	}
	clear(c.overwritten)
}
