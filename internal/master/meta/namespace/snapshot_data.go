package namespace

import (
	"cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A saved file names its data by a data version, which is an unused inode number. At first the live
// file has that data. Before the file changes it, the data passes to a holder: an inode without a name
// that has the number of the data version. Holders count towards no quota, and clients cannot reach them.

// holderCookie marks a holder. No directory entry has this cookie.
const holderCookie = 1

// IsHolder reports whether an inode only keeps data for snapshots. Its Parent is the file that had the data.
func IsHolder(i *Inode) bool { return i.Cookie == holderCookie && i.Attr.Nlink == 0 }

// hasData reports whether chunkservers may store a part of a file's content.
func hasData(i *Inode) bool {
	return i.Attr.Type == ashlar.TypeFile && i.Attr.Size > 0 && len(i.Object.Layout.Segments) > 0
}

// sharedData returns the data version that a live file shares with saved inodes, or 0.
func (o snapshotOp) sharedData(ino ashlar.Inode) (ashlar.Inode, error) {
	data, _, err := key.LoadNumber(o.tx, key.SharedData(ino))
	return ashlar.Inode(data), err
}

// addDataReference returns the data version of a live file for a new saved inode.
func (o snapshotOp) addDataReference(ino ashlar.Inode) (ashlar.Inode, error) {
	data, err := o.sharedData(ino)
	if err != nil {
		return 0, err
	}
	var references uint64
	if data != 0 {
		references, _, err = key.LoadNumber(o.tx, key.Retained(data))
	} else {
		var id uint64
		id, err = key.Next(o.tx, key.VolumePartition, key.CounterID)
		data = key.Live(ashlar.Inode(id))
		key.StoreNumber(o.tx, key.SharedData(ino), data)
	}
	key.StoreNumber(o.tx, key.Retained(data), references+1)
	return data, err
}

// dropDataReference is called when a saved inode is deleted. The last one frees the holder.
func (o snapshotOp) dropDataReference(ino, data ashlar.Inode) error {
	references, _, err := key.LoadNumber(o.tx, key.Retained(data))
	if err != nil {
		return err
	}
	if references > 1 {
		key.StoreNumber(o.tx, key.Retained(data), references-1)
		return nil
	}
	o.tx.Delete(key.Retained(data))
	holder, err := loadInode(o.tx, data)
	if holder == nil {
		o.tx.Delete(key.SharedData(ino))
		return err
	}
	o.tx.Delete(key.Inode(data))
	if holder.Cutting && !o.abandonCut(holder) {
		return o.damage
	}
	return o.drop(holder.Object.Layer, holder.Object.Layout.AllGroups())
}

// unsavedData returns the stored record of a file whose data the newest snapshot has without having
// saved the inode, otherwise nil.
func (o snapshotOp) unsavedData(i *Inode) *Inode {
	state := &o.snapshotsOf(i.Volume).state
	if state.Epoch == 0 {
		return nil
	}
	if _, ok := o.alreadySaved(state, key.VersionedOf(key.Inode(i.Attr.Inode))); ok {
		return nil
	}
	stored, err := loadInode(o.tx, i.Attr.Inode)
	if o.damage = cmp.Or(o.damage, err); !o.contains(state.Epoch, stored) || !hasData(stored) {
		return nil
	}
	return stored
}

// sharesData reports whether a snapshot has the current data of a live file.
func (o snapshotOp) sharesData(i *Inode) bool {
	if i.Attr.Type != ashlar.TypeFile || !o.snapshotsUsed() {
		return false
	}
	_, shared := o.tx.Get(key.SharedData(i.Attr.Inode))
	return shared || o.unsavedData(i) != nil
}

// SharesData reports whether a write to the current layer of a file would change a snapshot.
func SharesData(tx key.Tx, ino ashlar.Inode) bool {
	if wire.InSnapshot(ino) {
		return true
	}
	return (&op{tx: tx}).snapshots().snapshotsUsed() && LeaseLimitsOf(tx, ino).SharesData
}

// unshare fails with a NeedCut if a file shares its data with a snapshot. After that freeze, the
// file and the snapshot each have their own layer.
func (o snapshotOp) unshare(i *Inode) error {
	if !o.sharesData(i) {
		return o.damage
	}
	if !i.Cutting {
		return newFreeze(i, i.Object.Gen+1, nil)
	}
	var r cutRecord
	if err := o.loadCut(i, &r); err != nil {
		return err
	}
	return pendingNeed(i, &r)
}

// Unshare returns a *NeedCut if a file must be frozen before a client may write to it.
func Unshare(tx key.Tx, ino ashlar.Inode) error {
	o := &op{tx: tx, name: "acquire lease"}
	if !o.snapshots().snapshotsUsed() {
		return nil
	}
	i, err := o.inode(ino)
	if err != nil {
		return err
	}
	return o.snapshots().unshare(i)
}

// passToHolder gives a layer to the snapshots that share the data of a file. It reports false if there are none.
func (o snapshotOp) passToHolder(i *Inode, object wire.Object) (bool, error) {
	if !o.snapshotsUsed() {
		return false, nil
	}
	if stored := o.unsavedData(i); stored != nil {
		if err := o.saveNamed(stored); err != nil {
			return false, err
		}
	}
	data, err := o.sharedData(i.Attr.Inode)
	if data == 0 || err != nil {
		return false, err
	}
	size := i.Attr.Size // the caller may have changed it already
	if stored, err := loadInode(o.tx, i.Attr.Inode); err != nil {
		return false, err
	} else if stored != nil {
		size = stored.Attr.Size
	}
	o.tx.Delete(key.SharedData(i.Attr.Inode))
	holder := &Inode{Volume: i.Volume, Parent: i.Attr.Inode, Cookie: holderCookie, Object: object}
	holder.Attr = ashlar.Attr{Type: ashlar.TypeFile, Gen: 1, Version: 1, Size: size}
	o.tx.Set(key.Inode(data), key.EncodeSize(holder, 160))
	return true, o.setHead(object.Layer, data)
}

// discardDuringCut is discard for a destroyed file with a pending cut. If snapshots keep the layer, their
// holder takes the cut over. Some groups may have recorded the cut, and they would ignore another one
// with the same generation.
func (o snapshotOp) discardDuringCut(i *Inode) {
	data, err := o.sharedData(i.Attr.Inode)
	if o.damage = cmp.Or(o.damage, err); data == 0 {
		if o.abandonCut(i) {
			o.discard(i)
		}
		return
	}
	o.discard(i)
	var r cutRecord
	holder, err := loadInode(o.tx, data)
	if err = cmp.Or(err, o.loadCut(i, &r)); err != nil || holder == nil {
		o.damage = cmp.Or(o.damage, err)
		return
	}
	holder.Cutting, r.Inode = true, data
	o.tx.Set(key.Inode(data), key.EncodeSize(holder, 160))
	key.Store(o.tx, key.Cut(i.Object.Layer), &r)
}

// setHead records which inode a layer belongs to, if the layer lies in a stack.
func (o snapshotOp) setHead(id ashlar.LayerID, ino ashlar.Inode) error {
	l, stacked, err := o.layer(id)
	if stacked {
		l.Inode = ino
		key.Store(o.tx, key.Layer(id), &l)
	}
	return err
}

// cloneSource returns the inode whose layer a clone of src freezes.
func (o snapshotOp) cloneSource(src *Inode) (*Inode, error) {
	if !wire.InSnapshot(src.Attr.Inode) || !hasData(src) {
		return src, nil
	}
	s, err := o.snapshotOf(src.Attr.Inode)
	if s == nil {
		return nil, cmp.Or(err, o.fail(ashlar.Stale, ""))
	}
	p, err := o.inodeAt(key.Live(src.Attr.Inode), s.ID)
	if err != nil {
		return nil, err
	}
	return o.dataOwner(p)
}

// SnapshotFile returns the live number of the file whose snapshots may use the layer of an inode.
func SnapshotFile(tx key.Tx, ino ashlar.Inode) ashlar.Inode {
	if i, _ := loadInode(tx, ino); i != nil && IsHolder(i) { // the caller has read the record before
		return i.Parent
	}
	return ino
}
