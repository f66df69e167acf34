package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

// A restore cannot always tell which of two files had a layer, and then gives the data to both. It does not
// write to the disks, so one file gets the layer with a pending freeze. The other file is the pending copy:
// it is unreadable until the freeze ends, and then gets the second top layer.
//
// The record of the second top layer names the pending copy. The record of any other top layer has a parent.

// BeginFreeze records a freeze of a file or holder, unless one is pending. It returns the new top layers.
func BeginFreeze(tx key.Tx, i *Inode) ([]ashlar.LayerID, error) {
	if !i.LayerChanging {
		if err := BeginLayerChange(tx, newFreeze(i, i.Object.Gen+1, nil)); err != nil {
			return nil, err
		}
	}
	_, _, tops, err := PendingLayerChange(tx, i)
	return tops, err
}

// ReserveTop makes a file with an unreadable layout the pending copy of a freeze.
func ReserveTop(tx key.Tx, top ashlar.LayerID, ino ashlar.Inode) {
	key.Store(tx, key.Layer(top), &Layer{Inode: ino})
}

// takePendingCopy ends the reservation of a freeze's second top layer, and returns the file without its
// unreadable layer. It returns nil if there is no pending copy, or if the copy was deleted or rewritten.
// The caller must give the file a layer.
func (o *Op) takePendingCopy(tops []ashlar.LayerID) (*Inode, error) {
	if len(tops) == 0 {
		return nil, nil
	}
	l, reserved, err := o.layer(tops[1])
	if !reserved || err != nil || l.Parent != 0 {
		return nil, err
	}
	o.Tx.Delete(key.Layer(tops[1]))
	i, err := LoadInode(o.Tx, l.Inode)
	if i == nil || len(i.Object.Layout.AllGroups()) != 1 || !o.UsesLostGroup(i) {
		return nil, err
	}
	if i.LayerChanging {
		o.Snapshots().discardDuringChange(i)
	} else {
		o.discard(i)
	}
	i.LayerChanging = false
	i.Attr.Version++
	return i, o.Damage
}

// passToPendingCopy gives the layer and the freeze of a destroyed file to the pending copy. It reports
// false if there is none.
func (o *Op) passToPendingCopy(i *Inode, r *layerChange) (bool, error) {
	heir, err := o.takePendingCopy(r.Tops)
	if heir == nil || err != nil {
		return false, err
	}
	heir.Object, heir.LayerChanging, r.Inode, r.Size = i.Object, true, heir.Attr.Inode, heir.Attr.Size
	key.Store(o.Tx, key.LayerChange(i.Object.Layer), r)
	o.pools().useLayout(heir)
	o.Put(heir)
	return true, o.setLayerOwner(i.Object.Layer, heir.Attr.Inode)
}
