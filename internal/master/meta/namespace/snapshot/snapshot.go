// Package snapshot creates, compares, deletes and rolls back volume snapshots, on top of package namespace.
//
// A snapshot is one record. [namespace.SnapshotStore] saves the old values of the keys that change afterwards.
// [Dispatch] evaluates the requests. The leader takes a snapshot in the steps of [NeedSnapshot], and calls
// [Deletion.Continue] and [ContinueRollback] in batches. docs/internals/protocol/snapshots.md describes the design.
package snapshot

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Dispatch evaluates the operations on volume snapshots.
func Dispatch(o *namespace.Op, body wire.Message) (reply wire.Message, ok bool, err error) {
	switch m := body.(type) {
	case *wire.ListSnapshots:
		reply, err = List(o.Tx, m)
	case *wire.ListChanges:
		reply, err = listChanges(o, m, false)
	case *wire.ListObjectChanges:
		reply, err = listChanges(o, &m.ListChanges, true)
	case *wire.ListSavedBuckets:
		reply, err = listSavedBuckets(o, m)
	case *wire.ListBucketEntries:
		reply, err = listBucketEntries(o, m)
	case *wire.GetSavedObject:
		reply, err = bucket.GetSavedObject(o, m)
	case *wire.CreateSnapshot, *wire.RollbackSnapshot:
		reply, err = createSnapshot(o, m)
	case *wire.DeleteSnapshot:
		reply, err = deleteSnapshot(o, m)
	case *wire.SetSnapdir:
		reply, err = setSnapdir(o, m)
	default:
		return nil, false, nil
	}
	return reply, true, err
}

// Count returns the number of snapshots of a volume, without the temporary ones.
func Count(tx key.Tx, volume ashlar.VolumeID) int {
	return int((&namespace.Op{Tx: tx}).Snapshots().State(volume).Subdirs)
}

// List answers wire.ListSnapshots.
func List(tx key.Tx, m *wire.ListSnapshots) (*wire.SnapshotList, error) {
	all, err := namespace.Snapshots(tx, m.Volume)
	if err != nil {
		return nil, err
	}
	list := &wire.SnapshotList{}
	for _, s := range all {
		switch s.Phase {
		case namespace.SnapshotReady:
			list.List = append(list.List, s.VolumeSnapshot)
		case namespace.SnapshotDeleting:
			list.Deleting++
		}
	}
	var r namespace.Rollback
	_, err = key.Load(tx, key.Rollback(m.Volume), &r)
	list.RollingBackTo, list.RolledBack = r.Target, r.Done
	return list, err
}

// findSnapshot returns the snapshot with an ID if it is in a phase.
func findSnapshot(o *namespace.Op, all []*namespace.Snapshot, id uint64, phase namespace.SnapshotPhase) (*namespace.Snapshot, error) {
	for _, s := range all {
		if s.ID == id && s.Phase == phase {
			return s, nil
		}
	}
	return nil, o.Reject(ashlar.NotExist, "the snapshot has been deleted")
}

// storeSnapshot writes the record of a snapshot.
func storeSnapshot(o *namespace.Op, s *namespace.Snapshot) {
	key.Store(o.Tx, key.Snapshot(s.Volume, s.Slot()), s)
	if work := key.SnapshotWork(s.Volume, s.Slot()); !s.Permanent() {
		key.StoreMark(o.Tx, work)
	} else {
		o.Tx.Delete(work)
	}
}

// storeSnapshotState derives the state of a volume from all its snapshots. dir is /.snapshots.
func storeSnapshotState(o *namespace.Op, volume ashlar.VolumeID, all []*namespace.Snapshot, dir ashlar.Inode) {
	state := namespace.SnapshotState{NextSlot: o.Snapshots().State(volume).NextSlot}
	for _, s := range all {
		if s.Phase == namespace.SnapshotDeleting {
			state.Later = append(state.Later, s.ID)
			continue
		}
		state.Epoch, state.Later = s.ID, nil
		if s.Session == 0 {
			state.Dir = dir
		}
		if s.Permanent() {
			state.Subdirs++
			state.Entries += uint32(len(s.DirEntries()))
		}
	}
	o.Snapshots().StoreState(volume, &state)
}
