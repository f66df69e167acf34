package wire

import "github.com/ashlarfs/ashlar"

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
//
//wire:message 900 change
type CreateSnapshot struct {
	Volume ashlar.VolumeID
	// Name may be empty or in SnapshotTimeFormat. The snapshot then has only the name of its directory.
	Name  string `wire:"nameMax"`
	Owner string `wire:"ashlar.NameMax"` // the schedule or backup that manages the snapshot
	// Temporary asks for a snapshot without a name, which ends with the session.
	Temporary bool
}

// VolumeSnapshot describes a snapshot.
//
//wire:message 901
type VolumeSnapshot struct {
	ID        uint64
	Name      string `wire:"ashlar.NameMax"` // empty for a temporary snapshot
	Directory string `wire:"ashlar.NameMax"` // its name in SnapshotsDir, in SnapshotTimeFormat
	Owner     string `wire:"ashlar.NameMax"`
	Created   int64
	Root      ashlar.Inode
	Session   ashlar.SessionID // that owns a temporary snapshot, otherwise 0
	// Inodes and Bytes are the usage of the volume when the snapshot was taken.
	Inodes, Bytes uint64
}

// ListSnapshots lists the snapshots of a volume. It needs no session. Answer: SnapshotList.
//
//wire:message 902
type ListSnapshots struct {
	Volume ashlar.VolumeID
}

// SnapshotList has the snapshots of a volume, oldest first. It includes the temporary ones.
//
//wire:message 903
type SnapshotList struct {
	List []VolumeSnapshot `wire:"SnapshotSlots"`
	// Deleting counts the deleted snapshots whose space is still being freed.
	Deleting uint32
	// RollingBackTo is the ID of the snapshot of a rollback in progress, or 0. RolledBack counts the
	// records that the rollback has processed.
	RollingBackTo, RolledBack uint64
}

// DeleteSnapshot deletes a snapshot. Its space is freed in the background. Answer: Empty.
//
//wire:message 904 change
type DeleteSnapshot struct {
	Volume ashlar.VolumeID
	ID     uint64
}

// RollbackSnapshot begins to return a volume to a snapshot. It first takes a snapshot of the current
// state, which is the answer (VolumeSnapshot). File operations wait until the rollback is complete.
//
//wire:message 905 change
type RollbackSnapshot struct {
	Volume ashlar.VolumeID
	ID     uint64
	Safety string `wire:"nameMax"` // the name of the new snapshot, as in CreateSnapshot
}

// changeCursorMax bounds ListChanges.After.
const changeCursorMax = 512

// ListChanges lists the differences between two snapshots of a volume. From must be the older one. A To
// of 0 is the live volume, without the changes that clients still buffer. Answer: ChangeList.
//
//wire:message 906
type ListChanges struct {
	Volume   ashlar.VolumeID
	From, To uint64
	After    []byte `wire:"changeCursorMax"` // ChangeList.Next of the previous page
}

// Change is a difference between two snapshots. All its inodes are numbers of the live volume.
type Change struct {
	// Inode has changed its attributes, extended attributes or data. If Name is set, Inode is instead a
	// directory of both snapshots, and the entry Name in it has changed.
	Inode ashlar.Inode
	Name  string `wire:"ashlar.NameMax"`
	// Before and After are the inode, or the target of the entry, in each snapshot. They are 0 if it is absent.
	Before, After ashlar.Inode
	// Data is set for a file of both snapshots whose data may differ. Its size may differ in any case.
	Data bool
}

// ChangeList is a page of changes, sorted by inode and name. It does not list the entries of a
// directory that only one snapshot has. A page can be empty although more follow.
//
//wire:message 907
type ChangeList struct {
	List []Change `wire:"ChangesMax"`
	Next []byte   `wire:"changeCursorMax"` // empty on the last page
}

const (
	// SnapshotsDir is the directory in the root of a volume that holds the snapshots. It is not part
	// of a bucket at that root.
	SnapshotsDir = ".snapshots"
	// CloneTempPrefix begins the name of a cloned tree that is being built or removed.
	CloneTempPrefix = ".ashlar-snapshot-"
	// RestoreTempPrefix begins the names of the working files of a restore from a backup.
	RestoreTempPrefix = ".ashlar-restore-"
	// ScheduleXattr marks a directory in SnapshotsDir as a clone that a schedule has made. All
	// scheduled snapshots from before 0.10.0 are such clones.
	ScheduleXattr = "trusted.ashlar.schedule"
)

// HidesSnapshots is the bit of Attr.Flags that marks the root directory of a volume whose SnapshotsDir
// is hidden. The bit is that of ashlar.Denied, so snapshots do not keep it and rollbacks do not change it.
const HidesSnapshots = ashlar.Denied

// SetSnapdir sets whether clients list the SnapshotsDir of a volume. Answer: Empty.
//
//wire:message 908 change
type SetSnapdir struct {
	Volume  string `wire:"nameMax"`
	Visible bool
}
