package namespace

import (
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// MergeMethod says how a frozen layer is merged with its only child. The numbers are stored.
type MergeMethod uint8

// The methods. See docs/internals/protocol/layers.md.
const (
	MergeUp        MergeMethod = iota // the layer moves into its child
	MergeUndecided                    // no disk has been changed yet
	MergeDown                         // the frozen child moves into the layer
	MergePrune                        // the layer loses its unused blocks, and becomes a base layer
)

// mergeRecord is a pending merge.
type mergeRecord struct {
	Method MergeMethod
	// Sibling is the layer's deleted child. The layer must not change while a disk can still serve that child.
	Sibling ashlar.LayerID
}

// Fields implements key.Record. Version 1 is a mark, and means MergeUp.
func (r *mergeRecord) Fields(c *wire.Codec) {
	if key.VersionSince(c, 1, 2) == 2 {
		wire.U8(c, &r.Method)
		wire.U64(c, &r.Sibling)
	}
	if r.Method > MergePrune {
		c.Fail("the merge has the unknown method %d", r.Method)
	}
}

// loadMerge returns the pending merge of a layer. Without one, the method is MergeUndecided.
func loadMerge(tx key.Tx, id ashlar.LayerID) (r mergeRecord, ok bool, err error) {
	if ok, err = key.Load(tx, key.Merge(id), &r); !ok {
		r.Method = MergeUndecided
	}
	return r, ok, err
}

// Merging is a frozen layer with only one child.
type Merging struct {
	Layer, Child ashlar.LayerID
	Method       MergeMethod
	Groups       []ashlar.PGID // of Layer
	// AllGroups also has the groups of a frozen child.
	AllGroups []ashlar.PGID
	// Writable says that the child is the top layer of a file, which Origin describes.
	Writable bool
	Origin   wire.Origin
	// Coverage is the child's wire.LayerSize.Coverage when the layer was pruned.
	Coverage uint64

	parent, sibling ashlar.LayerID
}

// Same reports whether two merges require the same work.
func (m *Merging) Same(other *Merging) bool {
	return m.Child == other.Child && m.Method == other.Method && slices.Equal(m.Groups, other.Groups)
}

// waits reports whether other work must end first. No layer takes part in two merges at a time.
func (m *Merging) waits(tx key.Tx) (bool, error) {
	below, _, belowErr := loadMerge(tx, m.parent)
	above, _, aboveErr := loadMerge(tx, m.Child)
	err := errors.Join(belowErr, aboveErr)
	switch m.Method {
	case MergeUndecided:
		_, deleting := tx.Get(key.Deletion(m.sibling))
		return deleting || below.Method != MergeUndecided || above.Method != MergeUndecided, err
	case MergeUp: // it may have been queued without a look at its neighbors
		return below.Method == MergeDown || above.Method != MergeUndecided, err
	}
	return false, err
}

// scanLayers returns the layers of up to limit keys of one kind. next is 0 after the last page.
func scanLayers(tx key.Tx, first []byte, limit int) (ids []ashlar.LayerID, next ashlar.LayerID) {
	_, hi := key.Range(key.VolumePartition, key.KindOf(first))
	tx.Scan(first, hi, func(k, _ []byte) bool {
		ids = append(ids, ashlar.LayerID(key.Tail64(k, 0)))
		return len(ids) < limit
	})
	if len(ids) == limit {
		next = ids[limit-1] + 1
	}
	return ids, next
}

// Merges returns a page of the merges that can run now. next is 0 after the last page.
func Merges(tx key.Tx, from ashlar.LayerID, limit int) (out []Merging, next ashlar.LayerID, err error) {
	ids, next := scanLayers(tx, key.Merge(inPartition(from)), limit)
	for _, id := range ids {
		m, ok, err := MergeOf(tx, id)
		if err != nil {
			return nil, 0, err
		}
		if waits, err := m.waits(tx); err != nil {
			return nil, 0, err
		} else if ok && !waits {
			out = append(out, m)
		}
	}
	return out, next, nil
}

// CountMerges returns how many layers are to be merged, up to limit.
func CountMerges(tx key.Tx, limit int) (n int) {
	lo, hi := key.Range(key.VolumePartition, key.KindMerge)
	tx.Scan(lo, hi, func(_, _ []byte) bool { n++; return n < limit })
	return n
}

// MergeOf describes a layer and its only child. It returns false for any other layer.
func MergeOf(tx key.Tx, id ashlar.LayerID) (Merging, bool, error) {
	o := &Op{Tx: tx, Name: "merge"}
	l, ok, err := o.layer(id)
	if err != nil || !ok || len(l.Children) != 1 {
		return Merging{}, false, err
	}
	r, _, recordErr := loadMerge(tx, id)
	child, _, err := o.layer(l.Children[0])
	m := Merging{
		Layer: id, Child: l.Children[0], Method: r.Method, Groups: l.Groups, AllGroups: union(l.Groups, child.Groups),
		Writable: len(child.Children) == 0, parent: l.Parent, sibling: r.Sibling,
	}
	if child.Inode != 0 {
		m.Origin, _ = Origin(tx, child.Inode) // a file without a name has none
	}
	err = errors.Join(err, recordErr)
	return m, err == nil, err
}

// MayHaveMergedUp reports whether an upward merge of a layer into a child may have begun. It is true if the
// masters do not know that child, because the merge may have ended.
func MayHaveMergedUp(tx key.Tx, id, child ashlar.LayerID) (bool, error) {
	var l Layer
	if _, err := key.Load(tx, key.Layer(id), &l); err != nil || !slices.Contains(l.Children, child) {
		return true, err
	}
	r, _, err := loadMerge(tx, id)
	return r.Method == MergeUp, err
}

// BeginMerge records the method of a merge, and updates m. It returns false if the merge has changed
// since m was read, or has to wait.
func BeginMerge(tx key.Tx, m *Merging, method MergeMethod) (bool, error) {
	now, ok, err := MergeOf(tx, m.Layer)
	if !ok || !now.Same(m) || now.Writable != m.Writable {
		return false, err
	}
	if waits, err := now.waits(tx); waits || err != nil {
		return false, err
	}
	if method == MergeDown {
		var l Layer
		if _, err := key.Load(tx, key.Layer(m.Layer), &l); err != nil {
			return false, err
		}
		l.Groups, m.Groups = now.AllGroups, now.AllGroups
		key.Store(tx, key.Layer(m.Layer), &l)
	}
	m.Method = method
	key.Store(tx, key.Merge(m.Layer), &mergeRecord{Method: method})
	return true, nil
}

// MergeDone records that every group has made a merge. lags reports whether a group has a replica
// that is out of sync.
func MergeDone(tx key.Tx, m *Merging, lags func(ashlar.PGID) bool) error {
	now, ok, err := MergeOf(tx, m.Layer)
	if !ok || !now.Same(m) {
		return err // the file was deleted meanwhile, or RepeatMerge has added work
	}
	tx.Delete(key.Merge(m.Layer))
	if m.Method == MergePrune {
		if key.StoreNumber(tx, key.Base(m.Layer), m.Coverage); !now.Writable {
			RequeueBase(tx, m.Layer)
		}
		return nil
	}
	o := &Op{Tx: tx, Name: "merge"}
	child, _, err := o.layer(m.Child)
	if err != nil {
		return err
	}
	RequeueBase(tx, m.Child) // it has new blocks to prune
	stays, goes, end := m.Child, m.Layer, now.endUp
	if m.Method == MergeDown {
		stays, goes, end = m.Layer, m.Child, now.endDown
	}
	if err := end(o, &child); err != nil {
		return err
	}
	tx.Delete(key.Layer(goes))
	key.Store(tx, key.Deletion(goes), &Deletion{Groups: m.Groups})
	return recordMerge(tx, m, stays, goes, child.Inode, lags)
}

// endUp puts the child in the place of the layer.
func (m *Merging) endUp(o *Op, child *Layer) error {
	if child.Parent = m.parent; m.parent == 0 && m.Writable {
		o.Tx.Delete(key.Layer(m.Child)) // a file with one layer again
	} else {
		key.Store(o.Tx, key.Layer(m.Child), child)
	}
	return o.replaceChild(m.parent, m.Layer, m.Child)
}

// endDown gives the layer the children and the pending merge of its child.
func (m *Merging) endDown(o *Op, child *Layer) error {
	key.Store(o.Tx, key.Layer(m.Layer), &Layer{Parent: m.parent, Children: child.Children, Groups: m.Groups})
	for _, id := range child.Children {
		l, _, err := o.layer(id)
		if err != nil {
			return err
		}
		l.Parent = m.Layer
		key.Store(o.Tx, key.Layer(id), &l)
	}
	r, pending, err := loadMerge(o.Tx, m.Child)
	if pending {
		o.Tx.Delete(key.Merge(m.Child))
		key.Store(o.Tx, key.Merge(m.Layer), &r)
	}
	return err
}

// Bases returns a page of the base layers. next is 0 after the last page.
func Bases(tx key.Tx, from ashlar.LayerID, limit int) (out []Merging, next ashlar.LayerID, err error) {
	ids, next := scanLayers(tx, key.Base(inPartition(from)), limit)
	for _, id := range ids {
		m, ok, err := MergeOf(tx, id)
		if ok {
			m.Coverage, _, err = key.LoadNumber(tx, key.Base(id))
			out = append(out, m)
		}
		if err != nil {
			return nil, 0, err
		}
	}
	return out, next, nil
}

// RequeueBase queues a base layer for another merge. It ignores other layers.
func RequeueBase(tx key.Tx, id ashlar.LayerID) {
	if dropBase(tx, id) {
		key.Store(tx, key.Merge(id), &mergeRecord{Method: MergeUndecided})
	}
}

// dropBase deletes the record of a base layer, and reports whether there was one.
func dropBase(tx key.Tx, id ashlar.LayerID) bool {
	_, ok := tx.Get(key.Base(id))
	if ok {
		tx.Delete(key.Base(id))
	}
	return ok
}
