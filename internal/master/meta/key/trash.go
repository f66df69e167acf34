package key

import (
	"encoding/binary"

	"github.com/ashlarfs/ashlar"
)

// The kinds of the trash, since 0.10.0. KindTrashed is in a volume's partition, the others in partition 0.
const (
	KindTrash         Kind = 0x90 // volume -> retention and size of its trash
	KindTrashEntry    Kind = 0x91 // volume, number -> a deleted name
	KindTrashed       Kind = 0x92 // inode without a name -> the entry of its last name
	KindDeletedVolume Kind = 0x93 // volume in the trash -> its record
	KindTrashClock    Kind = 0x94 // the clock that measures retention
	KindTrashGaps     Kind = 0x95 // volume -> directories with purged entries, since 0.12.0
)

// Trash is the record of a volume's trash.
func Trash(v ashlar.VolumeID) []byte { return u32key(KindTrash, v) }

// TrashEntry is a deleted name in a volume's trash.
func TrashEntry(v ashlar.VolumeID, id uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(make0(KindTrashEntry, 12), uint32(v)), id)
}

// TrashEntryID returns the number in a TrashEntry key.
func TrashEntryID(k []byte) uint64 { return binary.BigEndian.Uint64(k[head+4:]) }

// Trashed is present for an inode whose last name is in the trash.
func Trashed(ino ashlar.Inode) []byte { return u64key(KindTrashed, ino, 0) }

// DeletedVolume is the record of a volume in the trash.
func DeletedVolume(v ashlar.VolumeID) []byte { return u32key(KindDeletedVolume, v) }

// TrashClock is the clock that measures the retention of the trash.
func TrashClock() []byte { return make0(KindTrashClock, 0) }

// TrashGaps lists the directories of a volume whose entries were purged.
func TrashGaps(v ashlar.VolumeID) []byte { return u32key(KindTrashGaps, v) }
