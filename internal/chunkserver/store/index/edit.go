package index

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
)

// rangeDeletionMin is the number of adjacent rows from which one range deletion replaces single ones.
// Scans would step over each single deletion, but many range deletions slow down all lookups.
const rangeDeletionMin = 32

// Edit collects the changes of one commit. It maintains all counts, and finds the blocks that die.
// Lookups do not see an edit before its commit, so an edit must change each extent at most once.
type Edit struct {
	// Root is committed with the edit.
	Root Root

	x      *Index
	commit commit
	ops    []sorted.Op
	err    error
	sealed bool

	stamps   [1 << stampBits]bool
	moving   map[Part]extent.List
	groups   map[uint64]*Group // nil if the group does not exist
	parts    map[Part]*Counts
	stripes  map[string]*counter // by key
	segments map[uint64]*segmentChange
}

// NewEdit starts an edit of the last commit.
func (x *Index) NewEdit() *Edit {
	e := &Edit{
		Root: *x.Root(), x: x, commit: x.rows.next(),
		groups: map[uint64]*Group{}, parts: map[Part]*Counts{}, stripes: map[string]*counter{}, segments: map[uint64]*segmentChange{},
	}
	e.Root.OpenSegments = slices.Clone(e.Root.OpenSegments)
	return e
}

// Len returns the number of rows that the edit changes so far, without the counts.
func (e *Edit) Len() int { return len(e.ops) }

// Err returns the first error of a lookup. Commit returns it too.
func (e *Edit) Err() error { return e.err }

func (e *Edit) check(err error) { e.err = cmp.Or(e.err, err) }

func (e *Edit) load(key []byte, into row) bool {
	ok, err := e.x.get(key, into)
	e.check(err)
	return ok
}

func (e *Edit) set(key, value []byte) { e.ops = append(e.ops, sorted.Op{Key: key, Value: value}) }
func (e *Edit) delete(key []byte)     { e.ops = append(e.ops, sorted.Op{Key: key, Delete: true}) }

// deleteAdjacent deletes rows between which the index has no others.
func (e *Edit) deleteAdjacent(keys [][]byte) {
	if len(keys) >= rangeDeletionMin {
		e.ops = append(e.ops, sorted.Op{Key: keys[0], End: after(keys[len(keys)-1]), Delete: true})
		return
	}
	for _, key := range keys {
		e.delete(key)
	}
}

// group returns the row of a group for changing, or nil.
func (e *Edit) group(serial uint64) *Group {
	g, ok := e.groups[serial]
	if !ok {
		if g = new(Group); !e.load(numberKey(tableGroups, serial), g) {
			g = nil
		}
		e.groups[serial] = g
	}
	return g
}

// HasGroup reports whether a group exists.
func (e *Edit) HasGroup(serial uint64) bool { return e.group(serial) != nil }

// CreateGroup adds a group.
func (e *Edit) CreateGroup(serial uint64, id ashlar.PGID) { e.groups[serial] = &Group{ID: id} }

// DeleteGroup deletes a group, and leaves its contents to CollectGarbage.
func (e *Edit) DeleteGroup(serial uint64) {
	e.groups[serial] = nil
	e.delete(numberKey(tableGroups, serial))
	e.addGarbage(numberKey(tableContents, serial))
}

// SetValue sets an opaque value of a group. An empty value deletes it.
func (e *Edit) SetValue(group uint64, name, value string) {
	e.ops = append(e.ops, sorted.Op{Key: append(contentKey(group, contentValues), name...), Value: []byte(value), Delete: value == ""})
}

// SetLayer stores a layer, or deletes its row if l is nil.
func (e *Edit) SetLayer(k LayerKey, l *Layer) {
	e.stamps[k.stamp()] = true
	if l == nil {
		if old := new(Layer); e.load(k.key(), old) && old.Family != k.ID {
			e.delete(k.familyKey(old.Family))
		}
		e.delete(k.key())
		return
	}
	e.AddToFamily(k, l.Family)
	if e.set(k.key(), l.append(nil)); len(l.Parts) > 1 {
		e.set(k.foldKey(), nil)
	}
}

// AddToFamily records that a layer is or was in a family.
func (e *Edit) AddToFamily(k LayerKey, family ashlar.LayerID) {
	if family != k.ID {
		e.set(k.familyKey(family), nil)
	}
}

// FinishFold removes a layer from those that Folds returns.
func (e *Edit) FinishFold(k LayerKey) { e.delete(k.foldKey()) }

// Replace replaces adjacent extents of a part, as ScanExtents has returned them.
func (e *Edit) Replace(p Part, old, with extent.List) {
	counts := e.parts[p]
	if counts == nil {
		c, err := e.x.Counts(p)
		e.check(err)
		counts, e.parts[p], e.stamps[p.stamp()] = &c, &c, true
	}
	var deleted [][]byte
	for i := range old {
		e.count(p.Home.Group, counts, &old[i], removed)
		overwritten := len(old) < rangeDeletionMin && with.Overlapping(old[i].End-1, old[i].End).End() == old[i].End
		if !overwritten {
			deleted = append(deleted, p.extentKey(old[i].End))
		}
	}
	e.deleteAdjacent(deleted)
	for i := range with {
		e.count(p.Home.Group, counts, &with[i], added)
		e.set(p.extentKey(with[i].End), with[i].Append(make([]byte, 0, 48+len(with[i].Sums))))
	}
}

// Move is Replace for extents that move between parts. Lookups see the result as soon as the commit
// starts, in all parts at once. The calls for a part must be in ascending order.
func (e *Edit) Move(p Part, old, with extent.List) {
	e.Replace(p, old, with)
	if len(old) > 0 {
		with = with.Over(extent.List{{Start: old[0].Start, End: old.End(), Kind: extent.Erased}})
	}
	if e.moving == nil {
		e.moving = map[Part]extent.List{}
	}
	e.moving[p] = append(e.moving[p], with...)
}

// The signs of count. Unsigned arithmetic wraps, so a multiplication with removed negates.
const (
	added   = 1
	removed = ^uint64(0)
)

// count adds an extent to all counts, or removes it.
func (e *Edit) count(group uint64, part *Counts, x *extent.Extent, sign uint64) {
	part.Extents += sign
	if !x.HasSums() {
		return
	}
	g, bytes := e.group(group), sign*x.Size()
	s := e.segment(x.Segment)
	s.Live += sign * uint64(x.Blocks())
	if x.Kind == extent.Cold {
		if part.ColdBytes += bytes; g != nil {
			*e.stripe(group, x.Stripe) += counter(bytes)
		}
		return
	}
	if part.Bytes += bytes; g != nil {
		g.Bytes += bytes
	}
	blocks := segment.Range{Start: x.Offset, End: x.Offset + x.Size()}
	if sign == added {
		s.referenced = append(s.referenced, blocks)
	} else {
		s.unreferenced = append(s.unreferenced, blocks)
	}
}

func (e *Edit) stripe(group uint64, name string) *counter {
	key := append(contentKey(group, contentStripes), name...)
	if e.stripes[string(key)] == nil {
		e.stripes[string(key)] = new(counter)
		e.load(key, e.stripes[string(key)])
	}
	return e.stripes[string(key)]
}

// setOrDelete stores a row, or deletes it if it is not needed.
func (e *Edit) setOrDelete(key []byte, value row, needed bool) {
	e.ops = append(e.ops, sorted.Op{Key: key, Value: value.append(nil), Delete: !needed})
}

// seal adds the counts and the root.
func (e *Edit) seal() {
	e.sealed = true
	first := len(e.ops)
	for p, c := range e.parts {
		e.setOrDelete(p.key(), c, c.Extents > 0)
	}
	for key, c := range e.stripes {
		e.setOrDelete([]byte(key), c, *c > 0)
	}
	for serial, g := range e.groups {
		if g != nil {
			e.set(numberKey(tableGroups, serial), g.append(nil))
		}
	}
	// The same edit always gives the same bytes.
	slices.SortFunc(e.ops[first:], func(a, b sorted.Op) int { return bytes.Compare(a.Key, b.Key) })
	for _, number := range slices.Sorted(maps.Keys(e.segments)) {
		e.sealSegment(number)
	}
	e.set([]byte{tableRoot}, e.Root.append(nil))
}

// Commit applies the edit. If the disk is full, it must be called again, before any other edit. After
// another error the index accepts no more commits.
func (e *Edit) Commit() error {
	if e.err != nil {
		return e.err
	}
	x := e.x
	if !e.sealed {
		e.seal()
		if e.check(x.rows.archiveCommit(&e.commit, e.ops)); e.err != nil {
			return e.err
		}
		e.advanceStamps()
		if e.moving != nil {
			x.moves.Store(&moves{e.commit.number, e.moving})
		}
	}
	if err := x.rows.apply(e.commit, e.ops); err != nil {
		return err
	}
	root := e.Root
	x.root.Store(&root)
	x.moves.Store(&moves{commit: x.Moves()})
	e.advanceStamps()
	return nil
}

func (e *Edit) advanceStamps() {
	for i, changed := range e.stamps {
		if changed {
			e.x.cache.stamps[i].Add(1)
		}
	}
}
