package namespace

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// RollbackInProgress is the reason in the error of a request that must wait for a rollback.
const RollbackInProgress = "the volume is being rolled back to a snapshot"

// rollbackPhase is a step of a rollback. A rollback without buckets has only RestoringKeys.
type rollbackPhase uint8

// The phases, in their order. The numbers are stored.
const (
	RetiringLocked rollbackPhase = iota
	RemovingBuckets
	RestoringKeys
	RepairingObjects
	RestoringBuckets
	EndingRollback
)

// Rollback is the record of a rollback in progress. It starts when its safety snapshot is ready.
type Rollback struct {
	Target, Safety uint64
	Next           []byte // where the phase continues; for most phases, a key of the index of saved values
	Done           uint64 // keys so far
	Phase          rollbackPhase
	// Buckets is set if the volume or the target snapshot has a bucket. Now and Uptime are then as in NeedSnapshot.
	Buckets     bool
	Now, Uptime int64
}

// Fields implements key.Record. Version 2 is for a rollback with buckets.
func (r *Rollback) Fields(c *wire.Codec) {
	version := uint8(1)
	if c.Reading() || r.Buckets {
		version = 2
	}
	r.Buckets = key.VersionSince(c, 1, version) == 2
	wire.U64(c, &r.Target)
	wire.U64(c, &r.Safety)
	wire.Blob(c, &r.Next, wire.IndexCursorMax)
	wire.U64(c, &r.Done)
	if !r.Buckets {
		r.Phase = RestoringKeys
		return
	}
	wire.U8(c, &r.Phase)
	wire.I64(c, &r.Now)
	wire.I64(c, &r.Uptime)
}

// Rollbacks returns the volumes that are being rolled back.
func Rollbacks(tx key.Tx) (volumes []ashlar.VolumeID) {
	lo, hi := key.Range(0, key.KindRollback)
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		volumes = append(volumes, ashlar.VolumeID(key.Tail32(k, 0)))
		return true
	})
	return volumes
}

// ErrLayerChanging interrupts a batch before it changes a file that is being truncated or frozen.
var ErrLayerChanging = errors.New("a truncation or snapshot of the file is in progress")

// RestoreData gives a restored file its layer. The file then shares the layer with the snapshot.
// live is the present inode, or nil. It fails with ErrLayerChanging while either file is being truncated or frozen.
func (ss SnapshotStore) RestoreData(i *Inode, past PastInode, live *Inode) error {
	var holder *Inode
	if past.Data != 0 {
		owner, err := ss.dataOwner(past)
		if err != nil {
			return err
		}
		if !IsHolder(owner) {
			i.Object, i.LayerChanging = owner.Object, owner.LayerChanging
			return nil
		}
		holder = owner
	}
	if live != nil && live.LayerChanging || holder != nil && holder.LayerChanging {
		return ErrLayerChanging
	}
	if live != nil {
		if kept, err := ss.keepInTrash(live); err != nil {
			return err
		} else if !kept {
			ss.op.discard(live)
		}
	}
	if holder == nil {
		id, err := key.Next(ss.op.Tx, key.VolumePartition, key.CounterID)
		i.Object.Layer = ashlar.InPartition[ashlar.LayerID](key.VolumePartition, id)
		return err
	}
	i.Object = holder.Object
	ss.op.Tx.Delete(key.Inode(past.Data))
	key.StoreNumber(ss.op.Tx, key.SharedData(i.Attr.Inode), past.Data)
	return ss.op.setLayerOwner(i.Object.Layer, i.Attr.Inode)
}

// keepInTrash is called before a rollback replaces the data of a file. If the file is in the trash and no
// snapshot has that data, the data and the trash entry pass to a new inode. It reports whether they did.
func (ss SnapshotStore) keepInTrash(live *Inode) (bool, error) {
	m, marked := ss.op.Trash().Mark(live.Attr.Inode)
	if !marked || !HasData(live) || ss.SharesData(live) {
		return false, ss.op.Damage
	}
	e := ss.op.Trash().Entry(live.Volume, m.Entry)
	if e == nil {
		return false, ss.op.Damage
	}
	id, err := key.Next(ss.op.Tx, key.VolumePartition, key.CounterID)
	if err != nil {
		return false, err
	}
	if ss.op.UseVolumeOf(live); ss.op.Trash().unmarkTrashed(live, m) {
		ss.op.Count(live, 1) // it counts like an orphan until it is replaced
	}
	kept := *live
	kept.Attr.Inode, kept.Xattrs = key.Live(ashlar.Inode(id)), 0
	kept.Attr.Flags &^= LiveFlags | ashlar.HasACL | ashlar.HasCapability
	ss.copySomeXattrs(live, &kept)
	ss.op.Count(&kept, 1)
	e.Inode = kept.Attr.Inode
	key.Store(ss.op.Tx, key.TrashEntry(live.Volume, e.ID), e)
	key.Store(ss.op.Tx, key.Trashed(e.Inode), &TrashMark{Entry: e.ID})
	ss.op.Trash().trashOrDestroy(&kept)
	return true, ss.op.setLayerOwner(kept.Object.Layer, e.Inode)
}
