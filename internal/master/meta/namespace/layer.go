package namespace

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Layer is the record of a layer that lies in a stack with others. One without
// children is the head of a file; the others are frozen, and no inode names
// them. A file whose data was never cloned has one layer and no such record.
type Layer struct {
	Parent   ashlar.LayerID // below it; 0 for none
	Children []ashlar.LayerID
	Groups   []ashlar.PGID // that hold chunks of a frozen layer
	Inode    ashlar.Inode  // whose head it is, 0 of a frozen one
}

// Fields implements key.Record.
func (l *Layer) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &l.Parent)
	wire.U64s(c, &l.Children, wire.HeadsMax)
	wire.U32s(c, &l.Groups, groupsMax)
	wire.U64(c, &l.Inode)
}

// layer reads the record of a layer; one that is not in a stack has none.
func (o *op) layer(id ashlar.LayerID) (l Layer, ok bool, err error) {
	ok, err = key.Load(o.tx, key.Layer(id), &l)
	return l, ok, err
}

// stack puts heads over the layer of a file, which is frozen: the first is the
// file's, the second another's.
func (o *op) stack(i *Inode, heads []ashlar.LayerID, other ashlar.Inode) error {
	id := i.Object.Layer
	l, _, err := o.layer(id)
	if err != nil {
		return err
	}
	l.Children, l.Groups, l.Inode = heads, i.Object.Layout.AllGroups(), 0
	key.Store(o.tx, key.Layer(id), &l)
	key.Store(o.tx, key.Layer(heads[0]), &Layer{Parent: id, Inode: i.Attr.Inode})
	key.Store(o.tx, key.Layer(heads[1]), &Layer{Parent: id, Inode: other})
	return nil
}

// drop puts a layer that no file has any more into the delete queue, and the
// layers below it that show nowhere else. One that shows in a single layer from
// now on is to be merged into that.
func (o *op) drop(id ashlar.LayerID, groups []ashlar.PGID) error {
	for {
		if len(groups) > 0 {
			key.Store(o.tx, key.Deletion(id), &Deletion{Groups: groups})
		}
		if _, err := takeHistory(o.tx, id); err != nil {
			return err
		}
		l, ok, err := o.layer(id)
		if err != nil || !ok {
			return err
		}
		o.tx.Delete(key.Layer(id))
		o.tx.Delete(key.Merge(id))
		if l.Parent == 0 {
			return nil
		}
		p, ok, err := o.layer(l.Parent)
		if err != nil || !ok {
			return err
		}
		p.Children = slices.DeleteFunc(p.Children, func(c ashlar.LayerID) bool { return c == id })
		if len(p.Children) > 0 {
			key.Store(o.tx, key.Layer(l.Parent), &p)
			key.StoreMark(o.tx, key.Merge(l.Parent))
			return nil
		}
		id, groups = l.Parent, p.Groups
	}
}

// discard passes a file's layer to the snapshots that share it, or else puts it into the delete queue.
func (o *op) discard(i *Inode) {
	if i.Attr.Type != ashlar.TypeFile || len(i.Object.Layout.Segments) == 0 {
		return
	}
	passed, err := o.snapshots().passToHolder(i, i.Object)
	if !passed && err == nil {
		err = o.drop(i.Object.Layer, i.Object.Layout.AllGroups())
	}
	if err != nil {
		o.damage = err
	}
}

// Merging is a frozen layer that shows in one other alone, and is to be merged
// into that.
type Merging struct {
	Layer  ashlar.LayerID
	Into   ashlar.LayerID
	Groups []ashlar.PGID
	// Origin is what chunks are to note of the file whose head Into is, if it is one.
	Origin wire.Origin
}

// Merges returns up to limit layers that are to be merged, from one on. One whose
// upper layer is to be merged itself waits for that, so that no layer takes part
// in two merges. next is where to go on, 0 at the end.
func Merges(tx key.Tx, from ashlar.LayerID, limit int) (out []Merging, next ashlar.LayerID, err error) {
	var ids []ashlar.LayerID
	_, hi := key.Range(partitionFrom(from), key.KindMerge)
	tx.Scan(key.Merge(inPartition(from)), hi, func(k, _ []byte) bool {
		ids = append(ids, ashlar.LayerID(key.Tail64(k, 0)))
		return len(ids) < limit
	})
	if len(ids) == limit {
		next = ids[limit-1] + 1
	}
	for _, id := range ids {
		m, ok, err := MergeOf(tx, id)
		if err != nil {
			return nil, 0, err
		}
		if _, waits := tx.Get(key.Merge(m.Into)); ok && !waits {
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

// MergeOf returns the merge of a layer; false if it is not to be merged any more.
func MergeOf(tx key.Tx, id ashlar.LayerID) (Merging, bool, error) {
	o := &op{tx: tx, name: "merge"}
	l, ok, err := o.layer(id)
	if err != nil || !ok || len(l.Children) != 1 {
		return Merging{}, false, err
	}
	m := Merging{Layer: id, Into: l.Children[0], Groups: l.Groups}
	upper, _, err := o.layer(m.Into)
	if upper.Inode != 0 {
		m.Origin, _ = Origin(tx, upper.Inode) // without a name nothing is noted
	}
	return m, err == nil, err
}

// MergeDone notes that every group has merged a layer: the one over it takes its
// place in the stack. lags reports whether a group has a replica that is out of sync.
func MergeDone(tx key.Tx, m *Merging, lags func(ashlar.PGID) bool) error {
	o := &op{tx: tx, name: "merge"}
	now, ok, err := MergeOf(tx, m.Layer)
	if err != nil || !ok || now.Into != m.Into || !slices.Equal(now.Groups, m.Groups) {
		return err // the file was deleted meanwhile, or RepeatMerge has added work
	}
	l, _, err := o.layer(m.Layer)
	if err != nil {
		return err
	}
	upper, _, err := o.layer(m.Into)
	if err != nil {
		return err
	}
	if err := o.replaceChild(l.Parent, m.Layer, m.Into); err != nil {
		return err
	}
	if upper.Parent = l.Parent; upper.Parent == 0 && len(upper.Children) == 0 {
		tx.Delete(key.Layer(m.Into)) // a file with one layer again
	} else {
		key.Store(tx, key.Layer(m.Into), &upper)
	}
	tx.Delete(key.Layer(m.Layer))
	tx.Delete(key.Merge(m.Layer))
	key.Store(tx, key.Deletion(m.Layer), &Deletion{Groups: m.Groups})
	return recordMerge(tx, m, upper.Inode, lags)
}

// replaceChild puts one layer in the place of another over a parent. The parent may be 0.
func (o *op) replaceChild(parent, old, id ashlar.LayerID) error {
	if parent == 0 {
		return nil
	}
	p, _, err := o.layer(parent)
	if err != nil {
		return err
	}
	p.Children[slices.Index(p.Children, old)] = id
	key.Store(o.tx, key.Layer(parent), &p)
	return nil
}
