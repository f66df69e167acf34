package namespace

import (
	"cmp"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// SnapshotStore implements copy-on-write. It saves the old value of a key before its first change after a
// snapshot, reads keys as of a snapshot, and tracks the data that files share with snapshots. Package snapshot
// creates, deletes and rolls back snapshots. docs/internals/protocol/snapshots.md describes the design.
type SnapshotStore struct{ op *Op }

// Snapshots returns the operation's view of the snapshots.
func (o *Op) Snapshots() SnapshotStore { return SnapshotStore{o} }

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

// Permanent reports whether the snapshot is complete, and exists until a request deletes it.
func (s *Snapshot) Permanent() bool { return s.Phase == SnapshotReady && s.Session == 0 }

// number returns the number that an inode of the live volume has in the snapshot.
func (s *Snapshot) number(live ashlar.Inode) ashlar.Inode {
	return ashlar.InPartition[ashlar.Inode](s.Slot(), uint64(live))
}

// SnapshotState is the record of a volume that has had a snapshot.
type SnapshotState struct {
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

func (s *SnapshotState) Fields(c *wire.Codec) {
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
	state         SnapshotState
	rollingBack   bool

	// owner is the inode whose entries or extended attributes were changed last.
	owner       ashlar.Inode
	ownerVolume ashlar.VolumeID // 0 if the owner is in no snapshot
}

// used reports whether any volume has had a snapshot. A client's cache knows of none.
func (ss SnapshotStore) used() bool {
	c := &ss.op.snapshotCache
	if !c.checked && ss.op.cache == nil {
		c.checked = true
		_, c.used = ss.op.Tx.Get(key.Snapshotting())
	}
	return c.used
}

// cacheFor returns the cached records of a volume. The result is valid until the next call.
func (ss SnapshotStore) cacheFor(volume ashlar.VolumeID) *snapshotCache {
	c := &ss.op.snapshotCache
	if ss.used() && c.volume != volume {
		c.volume, c.state = volume, SnapshotState{}
		found, err := key.Load(ss.op.Tx, key.SnapshotState(volume), &c.state)
		ss.op.Damage = cmp.Or(ss.op.Damage, err)
		if c.rollingBack = false; found {
			_, c.rollingBack = ss.op.Tx.Get(key.Rollback(volume))
		}
	}
	return c
}

// State returns the record of a volume, which is empty if it has had no snapshot. The result is valid
// until the next call for another volume.
func (ss SnapshotStore) State(volume ashlar.VolumeID) *SnapshotState {
	return &ss.cacheFor(volume).state
}

// RollingBack reports whether a volume is being rolled back.
func (ss SnapshotStore) RollingBack(volume ashlar.VolumeID) bool {
	return ss.cacheFor(volume).rollingBack
}

// StoreState writes the record of a volume.
func (ss SnapshotStore) StoreState(volume ashlar.VolumeID, state *SnapshotState) {
	key.Store(ss.op.Tx, key.SnapshotState(volume), state)
	ss.op.snapshotCache = snapshotCache{}
}

// Enable turns on copy-on-write in the cluster. It comes before the first snapshot.
func (ss SnapshotStore) Enable() {
	key.StoreMark(ss.op.Tx, key.Snapshotting())
	ss.op.snapshotCache = snapshotCache{}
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

var errSnapshotReadOnly = errors.New("a snapshot cannot be changed; an administrator can delete it with `ashlar snapshot delete`")

// checkLive refuses to change an inode of a snapshot.
func checkLive(operation string, ino ashlar.Inode) error {
	if wire.InSnapshot(ino) {
		return ashlar.E(operation, ashlar.ReadOnly, "", errSnapshotReadOnly)
	}
	return nil
}

// checkAccessible hides holders from clients, and makes clients wait for a rollback.
func (ss SnapshotStore) checkAccessible(i *Inode) error {
	switch {
	case !ss.op.ForClient:
	case IsHolder(i) || ss.op.Trash().inTrash(i):
		return ss.op.Fail(ashlar.Stale, "")
	case ss.RollingBack(i.Volume):
		return ss.op.Reject(ashlar.NotReady, RollbackInProgress)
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
	o := &Op{Tx: tx, Name: "grant lease"}
	i, err := o.Inode(ino)
	if err != nil {
		return LeaseLimits{}
	}
	if wire.InSnapshot(ino) || o.Snapshots().listsSnapshots(i) || o.Snapshots().RollingBack(i.Volume) {
		return LeaseLimits{Volume: i.Volume, Never: true}
	}
	return LeaseLimits{Volume: i.Volume, SharesData: o.Snapshots().SharesData(i), Saves: o.Snapshots().State(i.Volume).Epoch != 0, Never: o.Damage != nil}
}
