package namespace

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Layer is the record of a layer that lies in a stack with others. One without
// children is the top layer of a file; the others are frozen, and no inode names
// them. A file whose data was never cloned has one layer and no such record.
type Layer struct {
	Parent   ashlar.LayerID // below it; 0 for none
	Children []ashlar.LayerID
	Groups   []ashlar.PGID // that hold chunks of a frozen layer
	Inode    ashlar.Inode  // whose top layer it is, 0 of a frozen one
}

func (l *Layer) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &l.Parent)
	wire.U64s(c, &l.Children, wire.HeadsMax)
	wire.U32s(c, &l.Groups, groupsMax)
	wire.U64(c, &l.Inode)
}

// layer reads the record of a layer; one that is not in a stack has none.
func (o *Op) layer(id ashlar.LayerID) (l Layer, ok bool, err error) {
	ok, err = key.Load(o.Tx, key.Layer(id), &l)
	return l, ok, err
}

// stack puts two top layers over the layer of a file, which is frozen: the first is the
// file's, the second another's.
func (o *Op) stack(i *Inode, tops []ashlar.LayerID, other ashlar.Inode) error {
	if len(i.Object.Layout.Segments) == 0 { // no group has the layer, and discard would not remove its records
		return nil
	}
	id := i.Object.Layer
	l, _, err := o.layer(id)
	if err != nil {
		return err
	}
	l.Children, l.Groups, l.Inode = tops, i.Object.Layout.AllGroups(), 0
	key.Store(o.Tx, key.Layer(id), &l)
	key.Store(o.Tx, key.Layer(tops[0]), &Layer{Parent: id, Inode: i.Attr.Inode})
	key.Store(o.Tx, key.Layer(tops[1]), &Layer{Parent: id, Inode: other})
	RequeueBase(o.Tx, l.Parent)
	return nil
}

// drop puts a layer that no file has any more into the delete queue, and the
// layers below it that show nowhere else. One that shows in a single layer from
// now on is to be merged with that.
func (o *Op) drop(id ashlar.LayerID, groups []ashlar.PGID) error {
	for {
		if len(groups) > 0 {
			key.Store(o.Tx, key.Deletion(id), &Deletion{Groups: groups})
		}
		if _, err := takeHistory(o.Tx, id); err != nil {
			return err
		}
		l, ok, err := o.layer(id)
		if err != nil || !ok {
			return err
		}
		o.Tx.Delete(key.Layer(id))
		o.Tx.Delete(key.Merge(id))
		dropBase(o.Tx, id)
		if l.Parent == 0 {
			return nil
		}
		p, ok, err := o.layer(l.Parent)
		if err != nil || !ok {
			return err
		}
		p.Children = slices.DeleteFunc(p.Children, func(c ashlar.LayerID) bool { return c == id })
		if len(p.Children) > 0 {
			key.Store(o.Tx, key.Layer(l.Parent), &p)
			key.Store(o.Tx, key.Merge(l.Parent), &mergeRecord{MergeUndecided, id})
			return nil
		}
		id, groups = l.Parent, p.Groups
	}
}

// discard passes a file's layer to the snapshots that share it, or else puts it into the delete queue.
func (o *Op) discard(i *Inode) {
	if i.Attr.Type != ashlar.TypeFile || len(i.Object.Layout.Segments) == 0 {
		return
	}
	passed, err := o.Snapshots().passToHolder(i, i.Object)
	if !passed && err == nil {
		err = o.drop(i.Object.Layer, i.Object.Layout.AllGroups())
	}
	if err != nil {
		o.Damage = err
	}
}

// replaceChild puts one layer in the place of another over a parent. The parent may be 0.
func (o *Op) replaceChild(parent, old, id ashlar.LayerID) error {
	if parent == 0 {
		return nil
	}
	p, _, err := o.layer(parent)
	if err != nil {
		return err
	}
	p.Children[slices.Index(p.Children, old)] = id
	key.Store(o.Tx, key.Layer(parent), &p)
	return nil
}

// setLayerOwner records which inode a layer belongs to, if the layer lies in a stack.
func (o *Op) setLayerOwner(id ashlar.LayerID, ino ashlar.Inode) error {
	l, stacked, err := o.layer(id)
	if stacked {
		l.Inode = ino
		key.Store(o.Tx, key.Layer(id), &l)
	}
	return err
}
