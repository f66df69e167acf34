package wire

import "github.com/ashlarfs/ashlar"

const (
	kindCreateSnapshot   Kind = 900
	kindVolumeSnapshot   Kind = 901
	kindListSnapshots    Kind = 902
	kindSnapshotList     Kind = 903
	kindDeleteSnapshot   Kind = 904
	kindRollbackSnapshot Kind = 905
	kindListChanges      Kind = 906
	kindChangeList       Kind = 907
)

var (
	_ = registerChange[CreateSnapshot]()
	_ = register[VolumeSnapshot]()
	_ = register[ListSnapshots]()
	_ = register[SnapshotList]()
	_ = registerChange[DeleteSnapshot]()
	_ = registerChange[RollbackSnapshot]()
	_ = register[ListChanges]()
	_ = register[ChangeList]()
)

const (
	// SnapshotTimeFormat is the name of a snapshot's directory, as Samba's shadow_copy2 expects it. The time is in UTC.
	SnapshotTimeFormat = "@GMT-2006.01.02-15.04.05"

	// SnapshotsMax is the maximum number of snapshots of a volume, not counting temporary ones.
	SnapshotsMax = 1000
	// TemporarySnapshotsMax is the maximum number of temporary snapshots of a volume.
	TemporarySnapshotsMax = 256
	// ChangesMax is the maximum number of entries in a ChangeList.
	ChangesMax = 2048

	// FirstSnapshotSlot is the lowest partition number that denotes a snapshot. A file of a snapshot
	// has the number of the live file, with the snapshot's slot as its partition.
	FirstSnapshotSlot ashlar.Partition = 256
	// SnapshotSlots is the number of slots of each volume. They end below partition 2048, because
	// mounts use the top bit of an inode number for themselves.
	SnapshotSlots = 1792
)

// InSnapshot reports whether an inode belongs to a volume snapshot.
func InSnapshot(ino ashlar.Inode) bool { return ashlar.PartitionOf(ino) >= FirstSnapshotSlot }

// ChangesSnapshots reports whether an operation creates or deletes a volume snapshot, or changes how
// snapshots are listed.
func ChangesSnapshots(m Message) bool {
	switch m.(type) {
	case *CreateSnapshot, *DeleteSnapshot, *RollbackSnapshot, *SetSnapdir:
		return true
	}
	return false
}

// CreateSnapshot takes a snapshot of a volume. Answer: VolumeSnapshot.
type CreateSnapshot struct {
	Volume ashlar.VolumeID
	// Name may be empty or in SnapshotTimeFormat. The snapshot then has only the name of its directory.
	Name  string
	Owner string // the schedule or backup that manages the snapshot
	// Temporary asks for a snapshot without a name, which ends with the session.
	Temporary bool
}

// Kind implements Message.
func (*CreateSnapshot) Kind() Kind { return kindCreateSnapshot }

// Fields implements Message.
func (m *CreateSnapshot) Fields(c *Codec) {
	U32(c, &m.Volume)
	Text(c, &m.Name, nameMax)
	Text(c, &m.Owner, ashlar.NameMax)
	Bool(c, &m.Temporary)
}

// VolumeSnapshot describes a snapshot.
type VolumeSnapshot struct {
	ID        uint64
	Name      string // empty for a temporary snapshot
	Directory string // its name in SnapshotsDir, in SnapshotTimeFormat
	Owner     string
	Created   int64
	Root      ashlar.Inode
	Session   ashlar.SessionID // that owns a temporary snapshot, otherwise 0
	// Inodes and Bytes are the usage of the volume when the snapshot was taken.
	Inodes, Bytes uint64
}

// Kind implements Message.
func (*VolumeSnapshot) Kind() Kind { return kindVolumeSnapshot }

// Fields implements Message.
func (m *VolumeSnapshot) Fields(c *Codec) {
	U64(c, &m.ID)
	Text(c, &m.Name, ashlar.NameMax)
	Text(c, &m.Directory, ashlar.NameMax)
	Text(c, &m.Owner, ashlar.NameMax)
	I64(c, &m.Created)
	U64(c, &m.Root)
	U64(c, &m.Session)
	U64(c, &m.Inodes)
	U64(c, &m.Bytes)
}

// ListSnapshots lists the snapshots of a volume. It needs no session. Answer: SnapshotList.
type ListSnapshots struct {
	Volume ashlar.VolumeID
}

// Kind implements Message.
func (*ListSnapshots) Kind() Kind { return kindListSnapshots }

// Fields implements Message.
func (m *ListSnapshots) Fields(c *Codec) { U32(c, &m.Volume) }

// SnapshotList has the snapshots of a volume, oldest first. It includes the temporary ones.
type SnapshotList struct {
	List []VolumeSnapshot
	// Deleting counts the deleted snapshots whose space is still being freed.
	Deleting uint32
	// RollingBackTo is the ID of the snapshot of a rollback in progress, or 0. RolledBack counts the
	// records that the rollback has processed.
	RollingBackTo, RolledBack uint64
}

// Kind implements Message.
func (*SnapshotList) Kind() Kind { return kindSnapshotList }

// Fields implements Message.
func (m *SnapshotList) Fields(c *Codec) {
	List(c, &m.List, SnapshotSlots, func(c *Codec, s *VolumeSnapshot) { s.Fields(c) })
	U32(c, &m.Deleting)
	U64(c, &m.RollingBackTo)
	U64(c, &m.RolledBack)
}

// DeleteSnapshot deletes a snapshot. Its space is freed in the background. Answer: Empty.
type DeleteSnapshot struct {
	Volume ashlar.VolumeID
	ID     uint64
}

// Kind implements Message.
func (*DeleteSnapshot) Kind() Kind { return kindDeleteSnapshot }

// Fields implements Message.
func (m *DeleteSnapshot) Fields(c *Codec) {
	U32(c, &m.Volume)
	U64(c, &m.ID)
}

// RollbackSnapshot begins to return a volume to a snapshot. It first takes a snapshot of the current
// state, which is the answer (VolumeSnapshot). File operations wait until the rollback is complete.
type RollbackSnapshot struct {
	Volume ashlar.VolumeID
	ID     uint64
	Safety string // the name of the new snapshot, as in CreateSnapshot
}

// Kind implements Message.
func (*RollbackSnapshot) Kind() Kind { return kindRollbackSnapshot }

// Fields implements Message.
func (m *RollbackSnapshot) Fields(c *Codec) {
	U32(c, &m.Volume)
	U64(c, &m.ID)
	Text(c, &m.Safety, nameMax)
}

// changeCursorMax bounds ListChanges.After.
const changeCursorMax = 512

// ListChanges lists the differences between two snapshots of a volume. From must be the older one. A To
// of 0 is the live volume, without the changes that clients still buffer. Answer: ChangeList.
type ListChanges struct {
	Volume   ashlar.VolumeID
	From, To uint64
	After    []byte // ChangeList.Next of the previous page
}

// Kind implements Message.
func (*ListChanges) Kind() Kind { return kindListChanges }

// Fields implements Message.
func (m *ListChanges) Fields(c *Codec) {
	U32(c, &m.Volume)
	U64(c, &m.From)
	U64(c, &m.To)
	Blob(c, &m.After, changeCursorMax)
}

// Change is a difference between two snapshots. All its inodes are numbers of the live volume.
type Change struct {
	// Inode has changed its attributes, extended attributes or data. If Name is set, Inode is instead a
	// directory of both snapshots, and the entry Name in it has changed.
	Inode ashlar.Inode
	Name  string
	// Before and After are the inode, or the target of the entry, in each snapshot. They are 0 if it is absent.
	Before, After ashlar.Inode
	// Data is set for a file of both snapshots whose data may differ. Its size may differ in any case.
	Data bool
}

// ChangeList is a page of changes, sorted by inode and name. It does not list the entries of a
// directory that only one snapshot has. A page can be empty although more follow.
type ChangeList struct {
	List []Change
	Next []byte // empty on the last page
}

// Kind implements Message.
func (*ChangeList) Kind() Kind { return kindChangeList }

// Fields implements Message.
func (m *ChangeList) Fields(c *Codec) {
	List(c, &m.List, ChangesMax, func(c *Codec, e *Change) {
		U64(c, &e.Inode)
		Text(c, &e.Name, ashlar.NameMax)
		U64(c, &e.Before)
		U64(c, &e.After)
		Bool(c, &e.Data)
	})
	Blob(c, &m.Next, changeCursorMax)
}
