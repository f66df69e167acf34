package namespace

import (
	"cmp"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A volume snapshot is one record. The files snapshot_*.go implement it:
//
//	snapshot_create.go    taking a snapshot, and its entries in /.snapshots
//	snapshot_dir.go       hiding /.snapshots, and the clones that schedules have made in it
//	snapshot_save.go      the first change of a key after a snapshot saves the old value
//	snapshot_view.go      reading a key as of a snapshot
//	snapshot_data.go      the data that files share with snapshots
//	snapshot_changes.go   the differences between two snapshots
//	snapshot_delete.go    deleting a snapshot in batches
//	snapshot_rollback.go  returning the volume to a snapshot in batches
//	bucket_snapshot.go    the buckets of a snapshot
//
// docs/internals/protocol/snapshots.md describes the design.

// SnapshotPhase is the stage of a snapshot's life.
type SnapshotPhase uint8

// The phases. Only a ready snapshot can be read.
const (
	SnapshotPending SnapshotPhase = iota // its data may not be on stable storage yet
	SnapshotReady
	SnapshotDeleting
)

// Snapshot is the record of a volume snapshot.
type Snapshot struct {
	wire.VolumeSnapshot
	Phase  SnapshotPhase
	Cookie uint64 // of its directory in /.snapshots; its symbolic link has the next one

	Volume ashlar.VolumeID // from the key
}

func (s *Snapshot) Fields(c *wire.Codec) {
	key.Version(c, 1)
	s.VolumeSnapshot.Fields(c)
	wire.U8(c, &s.Phase)
	wire.U64(c, &s.Cookie)
}

// Slot returns the partition number of the snapshot's inodes.
func (s *Snapshot) Slot() ashlar.Partition { return ashlar.PartitionOf(s.Root) }

// permanent reports whether the snapshot is complete, and exists until a request deletes it.
func (s *Snapshot) permanent() bool { return s.Phase == SnapshotReady && s.Session == 0 }

// inode returns the number that an inode of the live volume has in the snapshot.
func (s *Snapshot) inode(live ashlar.Inode) ashlar.Inode {
	return ashlar.InPartition[ashlar.Inode](s.Slot(), uint64(live))
}

// snapshotState is the record of a volume that has had a snapshot.
type snapshotState struct {
	// Epoch is the ID of the newest snapshot that is not being deleted, or 0. Changes are saved for it.
	Epoch uint64
	// Later lists the newer snapshots that are being deleted. Their saved values will pass to Epoch.
	Later    []uint64
	NextSlot uint16
	// Dir is /.snapshots while it has or is about to get an entry of a snapshot, otherwise 0. Entries
	// counts these entries, and Subdirs those that are directories.
	Dir              ashlar.Inode
	Entries, Subdirs uint32
}

func (s *snapshotState) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &s.Epoch)
	wire.U64s(c, &s.Later, wire.SnapshotSlots)
	wire.U16(c, &s.NextSlot)
	wire.U64(c, &s.Dir)
	wire.U32(c, &s.Entries)
	wire.U32(c, &s.Subdirs)
}

// snapshotCache holds the records that an operation would otherwise read for each key.
type snapshotCache struct {
	checked, used bool // used: any volume has had a snapshot
	volume        ashlar.VolumeID
	state         snapshotState
	rollingBack   bool

	// owner is the inode whose entries or extended attributes were changed last.
	owner       ashlar.Inode
	ownerVolume ashlar.VolumeID // 0 if the owner is in no snapshot
}

// snapshotsUsed reports whether any volume has had a snapshot. A client's cache knows of none.
func (o snapshotOp) snapshotsUsed() bool {
	c := &o.snapshotCache
	if !c.checked && o.known == nil {
		c.checked = true
		_, c.used = o.tx.Get(key.Snapshotting())
	}
	return c.used
}

// snapshotsOf returns the cached records of a volume. The result is valid until the next call.
func (o snapshotOp) snapshotsOf(volume ashlar.VolumeID) *snapshotCache {
	c := &o.snapshotCache
	if o.snapshotsUsed() && c.volume != volume {
		c.volume, c.state = volume, snapshotState{}
		found, err := key.Load(o.tx, key.SnapshotState(volume), &c.state)
		o.damage = cmp.Or(o.damage, err)
		if c.rollingBack = false; found {
			_, c.rollingBack = o.tx.Get(key.Rollback(volume))
		}
	}
	return c
}

// SnapshotEpoch returns the ID of the newest snapshot of a volume, or 0.
func SnapshotEpoch(tx key.Tx, volume ashlar.VolumeID) uint64 {
	return (&op{tx: tx}).snapshots().snapshotsOf(volume).state.Epoch
}

// CountSnapshots returns the number of snapshots of a volume, without the temporary ones.
func CountSnapshots(tx key.Tx, volume ashlar.VolumeID) int {
	return int((&op{tx: tx}).snapshots().snapshotsOf(volume).state.Subdirs)
}

// Snapshots returns the snapshots of a volume in all phases, oldest first.
func Snapshots(tx key.Tx, volume ashlar.VolumeID) (all []*Snapshot, err error) {
	lo, hi := key.Range32(key.KindSnapshot, volume)
	tx.Scan(lo, hi, func(k, v []byte) bool {
		s := &Snapshot{Volume: volume}
		if err = key.Decode(v, s); err != nil {
			err = ashlar.E("read metadata", ashlar.Corrupt, key.String(k), err)
		}
		all = append(all, s)
		return err == nil
	})
	slices.SortFunc(all, func(a, b *Snapshot) int { return cmp.Compare(a.ID, b.ID) })
	return all, err
}

// findSnapshot returns the snapshot with an ID if it is in a phase.
func (o snapshotOp) findSnapshot(all []*Snapshot, id uint64, phase SnapshotPhase) (*Snapshot, error) {
	for _, s := range all {
		if s.ID == id && s.Phase == phase {
			return s, nil
		}
	}
	return nil, o.reject(ashlar.NotExist, "the snapshot has been deleted")
}

// storeSnapshot writes the record of a snapshot.
func (o snapshotOp) storeSnapshot(s *Snapshot) {
	key.Store(o.tx, key.Snapshot(s.Volume, s.Slot()), s)
	if work := key.SnapshotWork(s.Volume, s.Slot()); !s.permanent() {
		key.StoreMark(o.tx, work)
	} else {
		o.tx.Delete(work)
	}
}

// storeSnapshotState derives the state of a volume from all its snapshots. dir is /.snapshots.
func (o snapshotOp) storeSnapshotState(volume ashlar.VolumeID, all []*Snapshot, dir ashlar.Inode) {
	state := snapshotState{NextSlot: o.snapshotsOf(volume).state.NextSlot}
	for _, s := range all {
		if s.Phase == SnapshotDeleting {
			state.Later = append(state.Later, s.ID)
			continue
		}
		state.Epoch, state.Later = s.ID, nil
		if s.Session == 0 {
			state.Dir = dir
		}
		if s.permanent() {
			state.Subdirs++
			state.Entries += uint32(len(s.entries()))
		}
	}
	key.Store(o.tx, key.SnapshotState(volume), &state)
	o.snapshotCache = snapshotCache{}
}

// ListSnapshots answers wire.ListSnapshots.
func ListSnapshots(tx key.Tx, m *wire.ListSnapshots) (*wire.SnapshotList, error) {
	all, err := Snapshots(tx, m.Volume)
	if err != nil {
		return nil, err
	}
	list := &wire.SnapshotList{}
	for _, s := range all {
		switch s.Phase {
		case SnapshotReady:
			list.List = append(list.List, s.VolumeSnapshot)
		case SnapshotDeleting:
			list.Deleting++
		}
	}
	var r rollback
	_, err = key.Load(tx, key.Rollback(m.Volume), &r)
	list.RollingBackTo, list.RolledBack = r.Target, r.Done
	return list, err
}

// dispatchSnapshot evaluates the operations on volume snapshots.
func (o snapshotOp) dispatchSnapshot(body wire.Message) (reply wire.Message, ok bool, err error) {
	switch m := body.(type) {
	case *wire.ListSnapshots:
		reply, err = ListSnapshots(o.tx, m)
	case *wire.LocateInodes:
		reply, err = o.locateInodes(m)
	case *wire.ListChanges:
		reply, err = o.listChanges(m, false)
	case *wire.ListObjectChanges:
		reply, err = o.listChanges(&m.ListChanges, true)
	case *wire.ListSavedBuckets:
		reply, err = o.listSavedBuckets(m)
	case *wire.ListBucketEntries:
		reply, err = o.listBucketEntries(m)
	case *wire.GetSavedObject:
		reply, err = o.getSavedObject(m)
	case *wire.CreateSnapshot, *wire.RollbackSnapshot:
		reply, err = o.createSnapshot(m)
	case *wire.DeleteSnapshot:
		reply, err = o.deleteSnapshot(m)
	case *wire.WatchVolume:
		reply, err = o.watchVolume(m)
	case *wire.SetSnapdir:
		reply, err = o.setSnapdir(m)
	default:
		return nil, false, nil
	}
	return reply, true, err
}

var errSnapshotReadOnly = errors.New("a snapshot cannot be changed; an administrator can delete it with `ashlar snapshot delete`")

// checkLive refuses to change an inode of a snapshot.
func checkLive(operation string, ino ashlar.Inode) error {
	if wire.InSnapshot(ino) {
		return ashlar.E(operation, ashlar.ReadOnly, "", errSnapshotReadOnly)
	}
	return nil
}

// listsSnapshots reports whether an inode is a /.snapshots that has entries of snapshots.
func (o snapshotOp) listsSnapshots(i *Inode) bool {
	return i.Attr.Type == ashlar.TypeDir && o.snapshotsOf(i.Volume).state.Dir == i.Attr.Inode
}

// checkSnapshotsDir refuses to remove or rename /.snapshots.
func (o snapshotOp) checkSnapshotsDir(i *Inode) error {
	if o.listsSnapshots(i) {
		return o.reject(ashlar.Busy, "the directory lists the snapshots of the volume")
	}
	return nil
}

// checkAccessible hides holders from clients, and makes clients wait for a rollback.
func (o snapshotOp) checkAccessible(i *Inode) error {
	switch {
	case !o.client:
	case IsHolder(i) || o.trash().inTrash(i):
		return o.fail(ashlar.Stale, "")
	case o.snapshotsOf(i.Volume).rollingBack:
		return o.reject(ashlar.NotReady, rollbackInProgress)
	}
	return nil
}

// LeaseLimits is what snapshots allow of an exclusive lease on an inode.
type LeaseLimits struct {
	Volume ashlar.VolumeID
	// Never is set for an inode that only the masters may change, or that nobody may.
	Never bool
	// SharesData is set for a file whose data must be frozen before a client writes to it.
	SharesData bool
	// Saves is set if the volume has snapshots.
	Saves bool
}

// LeaseLimitsOf returns the limits of an inode. They are zero if the inode does not exist.
func LeaseLimitsOf(tx key.Tx, ino ashlar.Inode) LeaseLimits {
	o := &op{tx: tx, name: "grant lease"}
	i, err := o.inode(ino)
	if err != nil {
		return LeaseLimits{}
	}
	if wire.InSnapshot(ino) || o.snapshots().listsSnapshots(i) || o.snapshots().snapshotsOf(i.Volume).rollingBack {
		return LeaseLimits{Volume: i.Volume, Never: true}
	}
	return LeaseLimits{Volume: i.Volume, SharesData: o.snapshots().sharesData(i), Saves: o.snapshots().snapshotsOf(i.Volume).state.Epoch != 0, Never: o.damage != nil}
}
