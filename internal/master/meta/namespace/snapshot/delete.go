package snapshot

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// deleteSnapshot evaluates wire.DeleteSnapshot.
func deleteSnapshot(o *namespace.Op, m *wire.DeleteSnapshot) (wire.Message, error) {
	o.Name, o.ForClient = "delete snapshot", false
	if o.Snapshots().RollingBack(m.Volume) {
		return nil, o.Reject(ashlar.NotReady, namespace.RollbackInProgress)
	}
	all, err := namespace.Snapshots(o.Tx, m.Volume)
	if err != nil {
		return nil, err
	}
	s, err := findSnapshot(o, all, m.ID, namespace.SnapshotReady)
	if err != nil {
		return nil, err
	}
	o.Log("delete snapshot").Number(m.ID).Text("of volume").Number(uint64(m.Volume))
	return &wire.Empty{}, retire(o, m.Volume, all, s)
}

// retire begins the deletion of some of a volume's snapshots. It removes their entries in /.snapshots.
func retire(o *namespace.Op, volume ashlar.VolumeID, all []*namespace.Snapshot, gone ...*namespace.Snapshot) error {
	ino := o.Snapshots().State(volume).Dir
	var dir *namespace.Inode
	for _, s := range gone {
		if s.Permanent() {
			if dir == nil {
				var err error
				if dir, err = o.Inode(ino); err != nil {
					return err
				}
			}
			o.Snapshots().DropEntries(dir, s)
		}
		s.Phase, s.Name, s.Owner = namespace.SnapshotDeleting, "", ""
		storeSnapshot(o, s)
	}
	if dir != nil {
		o.Put(dir)
	}
	storeSnapshotState(o, volume, all, ino)
	return o.Damage
}

// RetireAll begins the deletion of all snapshots of a volume that is deleted.
func RetireAll(o *namespace.Op, volume ashlar.VolumeID) error {
	all, err := namespace.Snapshots(o.Tx, volume)
	if err != nil || len(all) == 0 {
		return err
	}
	return retire(o, volume, all, all...)
}

// Abandon begins the deletion of a snapshot that is still in a phase, and cancels a rollback that
// was waiting for it. It does nothing while another rollback is in progress. It never deletes a permanent
// snapshot, because the caller's information may be out of date.
func Abandon(tx key.Tx, now int64, volume ashlar.VolumeID, id uint64, phase namespace.SnapshotPhase) error {
	o := &namespace.Op{Tx: tx, Env: &namespace.Env{Now: now}, Name: "delete snapshot"}
	all, err := namespace.Snapshots(tx, volume)
	n := slices.IndexFunc(all, func(s *namespace.Snapshot) bool { return s.ID == id && s.Phase == phase && !s.Permanent() })
	if err != nil || n < 0 {
		return err
	}
	var r namespace.Rollback
	if active, err := key.Load(tx, key.Rollback(volume), &r); err != nil || active && (r.Safety != id || phase != namespace.SnapshotPending) {
		return err
	}
	tx.Delete(key.Rollback(volume))
	return retire(o, volume, all, all[n])
}

// Work returns the snapshots of all volumes that are temporary, pending or being deleted.
func Work(tx key.Tx) ([]*namespace.Snapshot, error) {
	var keys [][]byte
	lo, hi := key.Range(0, key.KindSnapshotWork)
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		keys = append(keys, slices.Clone(k))
		return true
	})
	var list []*namespace.Snapshot
	for _, k := range keys {
		s := &namespace.Snapshot{Volume: ashlar.VolumeID(key.Tail32(k, 0))}
		ok, err := key.Load(tx, key.Snapshot(s.Volume, ashlar.Partition(key.Tail32(k, 1))), s)
		if err != nil {
			return nil, err
		}
		if ok && !s.Permanent() {
			list = append(list, s)
		}
	}
	return list, nil
}

// Deletion is the progress of the deletion of a snapshot. The leader keeps it in memory, so that
// a batch does not have to skip the keys that the earlier ones have deleted.
type Deletion struct {
	Volume ashlar.VolumeID
	ID     uint64
	after  key.Versioned
}

// Continue passes up to limit saved values to the previous snapshot, or drops them. No client may hold a lease
// in the snapshot. It returns the state for the next batch, or nil if the deletion has ended or must wait.
func (d Deletion) Continue(tx key.Tx, limit int) (*Deletion, error) {
	o := &namespace.Op{Tx: tx, Name: "delete snapshot"}
	all, err := namespace.Snapshots(tx, d.Volume)
	// Deleted snapshots are processed oldest first, so the previous snapshot is never a deleted one.
	n := slices.IndexFunc(all, func(s *namespace.Snapshot) bool { return s.Phase == namespace.SnapshotDeleting })
	if err != nil || n < 0 || all[n].ID != d.ID || o.Snapshots().RollingBack(d.Volume) {
		return nil, err
	}
	var previous uint64
	if n > 0 {
		previous = all[n-1].ID
	}
	keys := namespace.ScanKeys(tx, key.SavedIndex(d.Volume, d.ID, d.after), key.SavedIndex(d.Volume, d.ID+1, nil), limit)
	if len(keys) == 0 {
		removeSnapshot(o, all[n], slices.Delete(slices.Clone(all), n, n+1))
		return nil, o.Damage
	}
	for size := 0; len(keys) > 0 && size < namespace.BatchBytes; keys = keys[1:] {
		d.after = key.SavedIndexKey(keys[0])
		moved, err := o.Snapshots().PassOn(d.Volume, d.after, d.ID, previous)
		if err != nil {
			return nil, err
		}
		size += moved + 2*len(keys[0])
	}
	return &d, o.Damage
}

// removeSnapshot deletes the record of a snapshot that has no saved values left.
func removeSnapshot(o *namespace.Op, s *namespace.Snapshot, rest []*namespace.Snapshot) {
	o.Tx.Delete(key.Snapshot(s.Volume, s.Slot()))
	o.Tx.Delete(key.SnapshotWork(s.Volume, s.Slot()))
	storeSnapshotState(o, s.Volume, rest, o.Snapshots().State(s.Volume).Dir)
	if _, exists := o.Tx.Get(key.Volume(s.Volume)); !exists && len(rest) == 0 {
		o.Tx.Delete(key.SnapshotState(s.Volume))
	}
}
