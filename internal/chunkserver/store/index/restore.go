package index

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
)

const (
	// dumpBytesMin is the least that a commit adds to a running dump.
	dumpBytesMin = 256 << 10
	// restoreOps is the number of operations that a restore applies at once.
	restoreOps = 100_000
	// suspectName is a file in the archive's directory. It says that the last copy has failed to read.
	suspectName = "suspect"
)

// archiveCommit adds a commit to the archive, with the next rows of a running dump. It starts a dump when
// the file has grown by half. If the archive cannot be written, it is removed, and the next commit rebuilds it.
func (m *mirror) archiveCommit(c *commit, ops []sorted.Op) error {
	at := &c.archive
	*at = m.commit.archive
	if at.start, at.end = at.end, 0; at.file == 0 || at.cursor == "" && at.start > at.dumpSize*3/2+m.archiveSlack {
		*at = archiveState{file: m.archive.fileAfter(at.file), cursor: string(firstKey)}
	}
	dumping := at.cursor != ""
	if dumping {
		rows, next, err := m.rowsFrom([]byte(at.cursor), max(dumpBytesMin, 4*size(ops)))
		if err != nil {
			return err
		}
		ops, at.cursor = append(rows, ops...), string(next)
	}
	err := m.archive.append(c, ops)
	if dumping && at.cursor == "" && err == nil {
		err = m.archive.removeBefore(at.file)
	}
	if err != nil {
		if m.commit.archive.file != 0 {
			m.log.Warn("cannot write the archive of the index; it is removed, and later commits rebuild it", "dir", m.archive.Dir, "error", err)
		}
		*at = archiveState{}
		_ = m.archive.removeBefore(math.MaxUint64) // a restore notices the gap in any case
	}
	return nil
}

func size(ops []sorted.Op) (bytes int) {
	for _, op := range ops {
		bytes += len(op.Key) + len(op.Value)
	}
	return bytes
}

// markSuspect makes the next start verify the copies.
func (m *mirror) markSuspect() {
	if f, err := m.archive.FS.Create(path.Join(m.archive.Dir, suspectName)); err == nil {
		f.Close()
	}
}

func (m *mirror) isSuspect() bool {
	_, err := m.archive.FS.Stat(path.Join(m.archive.Dir, suspectName))
	return !errors.Is(err, fs.ErrNotExist)
}

// restore fills a copy from the archive. It returns false if the archive lacks commits or rows. The copy
// becomes usable with the next commit.
func (m *mirror) restore(to *mirrorCopy) (exact bool, err error) {
	var ops []sorted.Op
	var last *commit
	exact = true
	dumped := false // the rows from before the first section are known
	err = m.archive.replay(func(s *section) (err error) {
		if last == nil {
			exact, err = s.commit.archive.start == 0, m.reset(to)
		} else if s.commit.previousID != last.id {
			exact = false
		}
		dumped, last = dumped || s.commit.archive.cursor == "", &s.commit
		if ops = append(ops, s.ops...); len(ops) > restoreOps && err == nil {
			ops, err = nil, to.store.Apply(ops)
		}
		return err
	})
	if err == nil && last == nil {
		err = errors.New("the archive has no intact commit")
	}
	if err == nil {
		err = to.store.Apply(ops)
	}
	if err != nil {
		return false, fmt.Errorf("restore %s from %s: %w", to.Dir, m.archive.Dir, err)
	}
	to.setComplete()
	m.commit, m.commit.archive = *last, archiveState{}
	return exact && dumped, nil
}

// restore replaces a copy of a lost index by what the archive has.
func (x *Index) restore(to *mirrorCopy) error {
	exact, err := x.rows.restore(to)
	if err == nil {
		err = x.loadRoot()
	}
	if err != nil {
		return err
	}
	x.rows.log.Warn("both copies of the index were lost, and one was restored from the archive", "dir", to.Dir, "exact", exact)
	// The number stays, so that the journal can tell if the archive lacks the last commits.
	e := x.NewEdit()
	e.commit.number--
	// The archive may lack the commit of the last start, and only the journal could show that.
	e.Root.Clean, e.Root.Life = false, NewLife(x.rows.random)
	if !exact {
		e.Root.Incomplete, e.Root.DeadBytes = "both copies of the index were lost, and its archive lacks commits", 0
		if err := (&recount{Edit: e, to: to.store}).run(); err != nil {
			return err
		}
	}
	if err := e.Commit(); err != nil {
		return err
	}
	// The other copy must not be opened again. It is kept, because it may have commits after the archive's last.
	other := &x.rows.copies[coding.Flag(to == &x.rows.copies[0])]
	other.close()
	kept := fmt.Sprintf("%s.damaged-%x", other.Dir, e.commit.id)
	if err := other.FS.Rename(other.Dir, kept); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	x.rows.log.Warn("a damaged copy of the index was kept; remove it when the disk is in sync again", "dir", kept)
	return other.FS.SyncDir(path.Dir(kept))
}

// recount makes an index consistent that lacks some commits. It derives all counts from the extents, and
// forgets the dead space, because it cannot be sure of that.
type recount struct {
	*Edit
	to sorted.Store

	owners      map[Part]owner
	ownersGroup uint64

	part   Part
	counts Counts
	last   extent.Extent
	fixes  []sorted.Op
}

// owner is a layer that names a part.
type owner struct {
	key LayerKey
	*Layer
}

func (r *recount) run() error {
	groups, err := r.x.Groups()
	for serial, g := range groups {
		g.Bytes, g.Changes = 0, 0
		r.groups[serial] = &g
	}
	r.check(err)
	r.check(r.x.Segments(math.MaxUint64, func(number uint64, s Segment) {
		s.Live = 0
		r.segments[number] = &segmentChange{Segment: s}
	}))
	r.fixes = append(r.fixes, sorted.Op{Key: []byte{tableDead}, End: []byte{tableDead + 1}, Delete: true})
	for from := []byte{tableContents}; from != nil && r.err == nil; r.fixes = nil {
		var rows []sorted.Op
		rows, from, err = r.x.rows.rowsFrom(from, copyStepBytes)
		r.check(err)
		for _, row := range rows {
			if row.Key[0] == tableContents {
				r.visit(row.Key, row.Value)
			}
		}
		if from == nil {
			r.finishPart()
		}
		r.check(r.to.Apply(r.fixes))
	}
	return r.err
}

func (r *recount) visit(key, value []byte) {
	group := be.Uint64(key[1:])
	switch content := key[groupKeySize]; {
	case content == contentChanges && r.group(group) != nil:
		var changes changeRow
		r.check(decode(key, value, &changes))
		r.group(group).Changes += uint64(len(changes))
	case content == contentStripes, content == contentLayers && len(key) == partKeySize:
		r.fixes = append(r.fixes, sorted.Op{Key: key, Delete: true})
	case content == contentLayers && len(key) == layerKeySize:
		l := owner{LayerKey{group, ashlar.LayerID(be.Uint64(key[groupKeySize+1:]))}, new(Layer)}
		r.check(decode(key, value, l.Layer))
		r.claimParts(l)
	case content == contentLayers && len(key) == extentKeySize:
		if !bytes.HasPrefix(key, r.part.key()) {
			r.finishPart()
			r.part = partOf(key)
		}
		e, err := decodeExtent(key, value)
		// Extents overlap if a commit is lost that removed one of them. The earlier one stays whole.
		if r.check(err); e.Start < r.last.End {
			from := extent.RoundUp(r.last.End)
			if from >= e.End {
				r.fixes = append(r.fixes, sorted.Op{Key: key, Delete: true})
				return
			}
			e = e.Slice(from, e.End)
			r.fixes = append(r.fixes, sorted.Op{Key: key, Value: e.Append(nil)})
		}
		r.completeBlock(e.Start)
		r.add(group, e)
	}
}

// completeBlock adds zeros if the last extent ends inside a block, and a lost commit has left a gap there before the next one.
func (r *recount) completeBlock(next uint64) {
	zeros := extent.Extent{Start: r.last.End, End: min(next, extent.RoundUp(r.last.End)), Version: r.last.Version, Time: r.last.Time, Kind: extent.Zero}
	if zeros.Start < zeros.End {
		r.fixes = append(r.fixes, sorted.Op{Key: r.part.extentKey(zeros.End), Value: zeros.Append(nil)})
		r.add(r.part.Home.Group, zeros)
	}
}

// claimParts gives each part to one layer. If a merge is lost, the layer that it deleted still names parts of
// the survivor, whose version is later. Deleting that layer again would delete the survivor's extents. If the
// survivor was deleted since, the cleaner is about to remove them.
func (r *recount) claimParts(l owner) {
	if r.owners == nil || r.ownersGroup != l.key.Group {
		r.owners, r.ownersGroup = map[Part]owner{}, l.key.Group
	}
	for _, p := range slices.Clone(l.Parts) {
		_, deleted, err := r.to.Get(garbageKey(p.key()))
		r.check(err)
		loser, shared := r.owners[p]
		if deleted || shared && loser.Version.Compare(l.Version) > 0 {
			loser = l
		} else {
			r.owners[p] = l
		}
		if shared || deleted {
			loser.Parts, loser.Target = slices.DeleteFunc(loser.Parts, func(q Part) bool { return q == p }), 0
			r.fixes = append(r.fixes, sorted.Op{Key: loser.key.key(), Value: loser.append(nil), Delete: len(loser.Parts) == 0})
		}
	}
}

func (r *recount) add(group uint64, e extent.Extent) {
	if e.Kind == extent.Cold {
		if key := string(append(contentKey(group, contentStripes), e.Stripe...)); r.stripes[key] == nil {
			r.stripes[key] = new(counter)
		}
	}
	if r.count(group, &r.counts, &e, added); e.Local() {
		s := r.segment(e.Segment)
		s.End, s.referenced = max(s.End, e.Offset+e.Size()), nil
	}
	r.last = e
}

func (r *recount) finishPart() {
	if r.completeBlock(extent.Endless); r.counts.Extents > 0 {
		r.fixes = append(r.fixes, sorted.Op{Key: r.part.key(), Value: r.counts.append(nil)})
	}
	r.counts, r.last = Counts{}, extent.Extent{}
}
