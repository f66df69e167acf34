package namespace

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// batchBytes bounds the values that one batch of background work copies, well below the size of a log entry.
const batchBytes = 128 << 10

// deleteSnapshot evaluates wire.DeleteSnapshot.
func (o snapshotOp) deleteSnapshot(m *wire.DeleteSnapshot) (wire.Message, error) {
	o.name, o.client = "delete snapshot", false
	if o.snapshotsOf(m.Volume).rollingBack {
		return nil, o.reject(ashlar.NotReady, rollbackInProgress)
	}
	all, err := Snapshots(o.tx, m.Volume)
	if err != nil {
		return nil, err
	}
	s, err := o.findSnapshot(all, m.ID, SnapshotReady)
	if err != nil {
		return nil, err
	}
	o.say("delete snapshot").sayNumber(m.ID).say("of volume").sayNumber(uint64(m.Volume))
	return &wire.Empty{}, o.retire(m.Volume, all, s)
}

// retire begins the deletion of some of a volume's snapshots. It removes their entries in /.snapshots.
func (o snapshotOp) retire(volume ashlar.VolumeID, all []*Snapshot, gone ...*Snapshot) error {
	ino := o.snapshotsOf(volume).state.Dir
	var dir *Inode
	for _, s := range gone {
		if s.permanent() {
			if dir == nil {
				var err error
				if dir, err = o.inode(ino); err != nil {
					return err
				}
			}
			for n, e := range s.entries() {
				o.dropName(dir, e.Name, Dentry{Inode: e.Inode, Type: e.Type, Cookie: s.Cookie + uint64(n)})
			}
			o.tx.Delete(s.linkKey())
		}
		s.Phase, s.Name, s.Owner = SnapshotDeleting, "", ""
		o.storeSnapshot(s)
	}
	if dir != nil {
		o.put(dir)
	}
	o.storeSnapshotState(volume, all, ino)
	return o.damage
}

// retireAll begins the deletion of all snapshots of a volume that is deleted.
func (o snapshotOp) retireAll(volume ashlar.VolumeID) error {
	all, err := Snapshots(o.tx, volume)
	if err != nil || len(all) == 0 {
		return err
	}
	return o.retire(volume, all, all...)
}

// AbandonSnapshot begins the deletion of a snapshot that is still in a phase, and cancels a rollback that
// was waiting for it. It does nothing while another rollback is in progress. It never deletes a permanent
// snapshot, because the caller's information may be out of date.
func AbandonSnapshot(tx key.Tx, now int64, volume ashlar.VolumeID, id uint64, phase SnapshotPhase) error {
	o := &op{tx: tx, env: &Env{Now: now}, name: "delete snapshot"}
	all, err := Snapshots(tx, volume)
	n := slices.IndexFunc(all, func(s *Snapshot) bool { return s.ID == id && s.Phase == phase && !s.permanent() })
	if err != nil || n < 0 {
		return err
	}
	var r rollback
	if active, err := key.Load(tx, key.Rollback(volume), &r); err != nil || active && (r.Safety != id || phase != SnapshotPending) {
		return err
	}
	tx.Delete(key.Rollback(volume))
	return o.snapshots().retire(volume, all, all[n])
}

// SnapshotWork returns the snapshots of all volumes that are temporary, pending or being deleted.
func SnapshotWork(tx key.Tx) ([]*Snapshot, error) {
	var keys [][]byte
	lo, hi := key.Range(0, key.KindSnapshotWork)
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		keys = append(keys, slices.Clone(k))
		return true
	})
	var list []*Snapshot
	for _, k := range keys {
		s := &Snapshot{Volume: ashlar.VolumeID(key.Tail32(k, 0))}
		ok, err := key.Load(tx, key.Snapshot(s.Volume, ashlar.Partition(key.Tail32(k, 1))), s)
		if err != nil {
			return nil, err
		}
		if ok && !s.permanent() {
			list = append(list, s)
		}
	}
	return list, nil
}

// indexed returns up to limit keys of an index of saved values.
func indexed(tx key.Tx, lo, hi []byte, limit int) (keys [][]byte) {
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		keys = append(keys, slices.Clone(k))
		return len(keys) < limit
	})
	return keys
}

// SnapshotDeletion is the progress of the deletion of a snapshot. The leader keeps it in memory, so that
// a batch does not have to skip the keys that the earlier ones have deleted.
type SnapshotDeletion struct {
	Volume ashlar.VolumeID
	ID     uint64
	after  key.Versioned
}

// Continue passes up to limit saved values to the previous snapshot, or drops them. No client may hold a lease
// in the snapshot. It returns the state for the next batch, or nil if the deletion has ended or must wait.
func (d SnapshotDeletion) Continue(tx key.Tx, limit int) (*SnapshotDeletion, error) {
	o := &op{tx: tx, name: "delete snapshot"}
	all, err := Snapshots(tx, d.Volume)
	// Deleted snapshots are processed oldest first, so the previous snapshot is never a deleted one.
	n := slices.IndexFunc(all, func(s *Snapshot) bool { return s.Phase == SnapshotDeleting })
	if err != nil || n < 0 || all[n].ID != d.ID || o.snapshots().snapshotsOf(d.Volume).rollingBack {
		return nil, err
	}
	var previous uint64
	if n > 0 {
		previous = all[n-1].ID
	}
	keys := indexed(tx, key.SavedIndex(d.Volume, d.ID, d.after), key.SavedIndex(d.Volume, d.ID+1, nil), limit)
	if len(keys) == 0 {
		o.snapshots().removeSnapshot(all[n], slices.Delete(slices.Clone(all), n, n+1))
		return nil, o.damage
	}
	for size := 0; len(keys) > 0 && size < batchBytes; keys = keys[1:] {
		d.after = key.SavedIndexKey(keys[0])
		moved, err := o.snapshots().passOn(d.Volume, d.after, d.ID, previous)
		if err != nil {
			return nil, err
		}
		size += moved + 2*len(keys[0])
	}
	return &d, o.damage
}

// passOn moves a saved value to the previous snapshot unless that has its own. It returns the bytes moved.
func (o snapshotOp) passOn(volume ashlar.VolumeID, v key.Versioned, id, previous uint64) (int, error) {
	var s saved
	if _, err := key.Load(o.tx, key.Saved(v, id), &s); err != nil {
		return 0, err
	}
	s.Value = slices.Clone(s.Value)
	o.dropSaved(volume, id, v)
	if _, own := o.tx.Get(key.Saved(v, previous)); previous != 0 && !own {
		o.storeSaved(volume, previous, v, &s)
		return len(s.Value), nil
	}
	if s.Data != 0 {
		return 0, o.dropDataReference(v.Owner(), s.Data)
	}
	return 0, nil
}

// removeSnapshot deletes the record of a snapshot that has no saved values left.
func (o snapshotOp) removeSnapshot(s *Snapshot, rest []*Snapshot) {
	o.tx.Delete(key.Snapshot(s.Volume, s.Slot()))
	o.tx.Delete(key.SnapshotWork(s.Volume, s.Slot()))
	o.storeSnapshotState(s.Volume, rest, o.snapshotsOf(s.Volume).state.Dir)
	if _, exists := o.tx.Get(key.Volume(s.Volume)); !exists && len(rest) == 0 {
		o.tx.Delete(key.SnapshotState(s.Volume))
	}
}

// xattrsAtOnce is how many bytes of extended attributes the deletion of an inode saves for snapshots. A
// journal deletes hundreds of inodes in one log entry.
const xattrsAtOnce = 256

// deleteXattrs deletes the extended attributes of a destroyed inode. If snapshots would have to save more
// than limit bytes, it leaves the rest to DeleteLeftXattrs. It returns the bytes deleted.
func (o snapshotOp) deleteXattrs(ino ashlar.Inode, limit int) (size int) {
	volume := ashlar.VolumeID(0)
	if o.snapshotsUsed() {
		var err error
		if volume, err = savedVolume(o.tx, ino); err != nil {
			o.damage = err
		}
	}
	var gone [][]byte
	lo, hi := key.Range64(key.KindXattr, ino)
	o.tx.Scan(lo, hi, func(k, v []byte) bool {
		if size += len(k) + len(v); volume != 0 && size > limit {
			return false
		}
		gone = append(gone, slices.Clone(k))
		return true
	})
	for _, k := range gone {
		o.unset(k)
	}
	if volume != 0 && size > limit {
		key.StoreMark(o.tx, key.LeftXattrs(ino))
	}
	return size
}

// DeleteLeftXattrs deletes some extended attributes of destroyed inodes, and reports whether more may be left.
func DeleteLeftXattrs(tx key.Tx) (more bool, err error) {
	o := &op{tx: tx, name: "delete extended attributes"}
	lo, hi := key.Range(key.VolumePartition, key.KindLeftXattrs)
	keys, size := indexed(tx, lo, hi, scanPageMax), 0
	for n := 0; n < len(keys) && size < batchBytes; n++ {
		tx.Delete(keys[n])
		size += o.snapshots().deleteXattrs(key.Owner(keys[n]), batchBytes-size)
	}
	return len(keys) > 0, o.damage
}
