package namespace

import (
	"cmp"
	"slices"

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

// sharedData returns the data version that a live file shares with saved inodes, or 0.
func (ss SnapshotStore) sharedData(ino ashlar.Inode) (ashlar.Inode, error) {
	data, _, err := key.LoadNumber(ss.op.Tx, key.SharedData(ino))
	return ashlar.Inode(data), err
}

// addDataReference returns the data version of a live file for a new saved inode.
func (ss SnapshotStore) addDataReference(ino ashlar.Inode) (ashlar.Inode, error) {
	data, err := ss.sharedData(ino)
	if err != nil {
		return 0, err
	}
	var references uint64
	if data != 0 {
		references, _, err = key.LoadNumber(ss.op.Tx, key.Retained(data))
	} else {
		var id uint64
		id, err = key.Next(ss.op.Tx, key.VolumePartition, key.CounterID)
		data = key.Live(ashlar.Inode(id))
		key.StoreNumber(ss.op.Tx, key.SharedData(ino), data)
	}
	key.StoreNumber(ss.op.Tx, key.Retained(data), references+1)
	return data, err
}

// dropDataReference is called when a saved inode is deleted. The last one frees the holder.
func (ss SnapshotStore) dropDataReference(ino, data ashlar.Inode) error {
	references, _, err := key.LoadNumber(ss.op.Tx, key.Retained(data))
	if err != nil {
		return err
	}
	if references > 1 {
		key.StoreNumber(ss.op.Tx, key.Retained(data), references-1)
		return nil
	}
	ss.op.Tx.Delete(key.Retained(data))
	holder, err := LoadInode(ss.op.Tx, data)
	if holder == nil {
		ss.op.Tx.Delete(key.SharedData(ino))
		return err
	}
	ss.op.Tx.Delete(key.Inode(data))
	if holder.LayerChanging && !ss.op.abandonLayerChange(holder) {
		return ss.op.Damage
	}
	return ss.op.drop(holder.Object.Layer, holder.Object.Layout.AllGroups())
}

// unsavedData returns the stored record of a file whose data the newest snapshot has without having
// saved the inode, otherwise nil.
func (ss SnapshotStore) unsavedData(i *Inode) *Inode {
	state := ss.State(i.Volume)
	if state.Epoch == 0 {
		return nil
	}
	if _, ok := ss.alreadySaved(state, key.VersionedOf(key.Inode(i.Attr.Inode))); ok {
		return nil
	}
	stored, err := LoadInode(ss.op.Tx, i.Attr.Inode)
	if ss.op.Damage = cmp.Or(ss.op.Damage, err); !ss.Contains(state.Epoch, stored) || !HasData(stored) {
		return nil
	}
	return stored
}

// SharesData reports whether a snapshot has the current data of a live file.
func (ss SnapshotStore) SharesData(i *Inode) bool {
	if i.Attr.Type != ashlar.TypeFile || !ss.used() {
		return false
	}
	_, shared := ss.op.Tx.Get(key.SharedData(i.Attr.Inode))
	return shared || ss.unsavedData(i) != nil
}

// SharesData reports whether a write to the current layer of a file would change a snapshot.
func SharesData(tx key.Tx, ino ashlar.Inode) bool {
	if wire.InSnapshot(ino) {
		return true
	}
	return (&Op{Tx: tx}).Snapshots().used() && LeaseLimitsOf(tx, ino).SharesData
}

// unshare fails with a NeedLayerChange if a file shares its data with a snapshot. After that freeze, the
// file and the snapshot each have their own layer.
func (ss SnapshotStore) unshare(i *Inode) error {
	if !ss.SharesData(i) {
		return ss.op.Damage
	}
	if !i.LayerChanging {
		return newFreeze(i, i.Object.Gen+1, nil)
	}
	var r layerChange
	if err := ss.op.loadLayerChange(i, &r); err != nil {
		return err
	}
	return pendingNeed(i, &r)
}

// Unshare returns a *NeedLayerChange if a file must be frozen before a client may write to it.
func Unshare(tx key.Tx, ino ashlar.Inode) error {
	o := &Op{Tx: tx, Name: "acquire lease"}
	if !o.Snapshots().used() {
		return nil
	}
	i, err := o.Inode(ino)
	if err != nil {
		return err
	}
	return o.Snapshots().unshare(i)
}

// passToHolder gives a layer to the snapshots that share the data of a file. It reports false if there are none.
func (ss SnapshotStore) passToHolder(i *Inode, object wire.Object) (bool, error) {
	if !ss.used() {
		return false, nil
	}
	if stored := ss.unsavedData(i); stored != nil {
		if err := ss.saveNamed(stored); err != nil {
			return false, err
		}
	}
	data, err := ss.sharedData(i.Attr.Inode)
	if data == 0 || err != nil {
		return false, err
	}
	size := i.Attr.Size // the caller may have changed it already
	if stored, err := LoadInode(ss.op.Tx, i.Attr.Inode); err != nil {
		return false, err
	} else if stored != nil {
		size = stored.Attr.Size
	}
	ss.op.Tx.Delete(key.SharedData(i.Attr.Inode))
	holder := &Inode{Volume: i.Volume, Parent: i.Attr.Inode, Cookie: holderCookie, Object: object}
	holder.Attr = ashlar.Attr{Type: ashlar.TypeFile, Gen: 1, Version: 1, Size: size}
	ss.op.Tx.Set(key.Inode(data), key.EncodeSize(holder, 160))
	return true, ss.op.setLayerOwner(object.Layer, data)
}

// discardDuringChange is discard for a destroyed file with a pending layer change. If snapshots keep the layer, their
// holder takes the layer change over. Some groups may have recorded the layer change, and they would ignore another one
// with the same generation.
func (ss SnapshotStore) discardDuringChange(i *Inode) {
	data, err := ss.sharedData(i.Attr.Inode)
	if ss.op.Damage = cmp.Or(ss.op.Damage, err); data == 0 {
		if ss.op.abandonLayerChange(i) {
			ss.op.discard(i)
		}
		return
	}
	ss.op.discard(i)
	var r layerChange
	holder, err := LoadInode(ss.op.Tx, data)
	if err = cmp.Or(err, ss.op.loadLayerChange(i, &r)); err != nil || holder == nil {
		ss.op.Damage = cmp.Or(ss.op.Damage, err)
		return
	}
	holder.LayerChanging, r.Inode = true, data
	ss.op.Tx.Set(key.Inode(data), key.EncodeSize(holder, 160))
	key.Store(ss.op.Tx, key.LayerChange(i.Object.Layer), &r)
}

// cloneSource returns the inode whose layer a clone of src freezes.
func (ss SnapshotStore) cloneSource(src *Inode) (*Inode, error) {
	if !wire.InSnapshot(src.Attr.Inode) || !HasData(src) {
		return src, nil
	}
	s, err := ss.SnapshotOf(src.Attr.Inode)
	if s == nil {
		return nil, cmp.Or(err, ss.op.Fail(ashlar.Stale, ""))
	}
	p, err := ss.InodeAt(key.Live(src.Attr.Inode), s.ID)
	if err != nil {
		return nil, err
	}
	return ss.dataOwner(p)
}

// SnapshotFile returns the live number of the file whose snapshots may use the layer of an inode.
func SnapshotFile(tx key.Tx, ino ashlar.Inode) ashlar.Inode {
	if i, _ := LoadInode(tx, ino); i != nil && IsHolder(i) { // the caller has read the record before
		return i.Parent
	}
	return ino
}

// KeepForSnapshots gives the snapshots that share the data of a live file a layer of their own. It
// returns the holder of that layer. The caller maintains the records of layers.
func KeepForSnapshots(tx key.Tx, now int64, i *Inode, object wire.Object) (ashlar.Inode, error) {
	o := OfflineOp(tx, now)
	if stored := o.Snapshots().unsavedData(i); stored != nil {
		if err := o.Snapshots().saveNamed(stored); err != nil {
			return 0, err
		}
	}
	holder, err := o.Snapshots().sharedData(i.Attr.Inode)
	if err == nil {
		_, err = o.Snapshots().passToHolder(i, object)
	}
	return holder, cmp.Or(err, o.Damage)
}

// ModifiedInSnapshots returns the modification time that snapshots have for the data of a holder.
func ModifiedInSnapshots(tx key.Tx, holder *Inode) (mtime int64, err error) {
	lo, hi := key.SavedFrom(key.VersionedOf(key.Inode(holder.Parent)), 0)
	tx.Scan(lo, hi, func(k, value []byte) bool {
		var s saved
		var i Inode
		if err = decodeSaved(k, value, &s); err != nil || s.Data != holder.Attr.Inode {
			return err == nil
		}
		err = key.Decode(s.Value, &i)
		mtime = i.Attr.Mtime
		return false
	})
	return mtime, err
}

// SoleSnapshots maps each saved data version of a file to the only snapshot that has it, or to 0 if
// none or several have it. snapshots has the IDs of the volume's snapshots in ascending order.
func SoleSnapshots(tx key.Tx, file ashlar.Inode, snapshots []uint64) (_ map[ashlar.Inode]uint64, err error) {
	sole, holders := map[ashlar.Inode]uint64{}, map[ashlar.Inode]int{}
	lo, hi := key.SavedFrom(key.VersionedOf(key.Inode(file)), 0)
	tx.Scan(lo, hi, func(k, value []byte) bool {
		var s saved
		if err = decodeSaved(k, value, &s); err != nil {
			return false
		}
		_, id := key.SavedParts(k)
		n, _ := slices.BinarySearch(snapshots, id+1) // the value applies to the snapshots since the previous value
		if s.Data != 0 && n > 0 {
			if holders[s.Data] += n; holders[s.Data] == 1 {
				sole[s.Data] = snapshots[0]
			} else {
				sole[s.Data] = 0
			}
		}
		snapshots = snapshots[n:]
		return true
	})
	return sole, err
}
