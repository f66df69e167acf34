package wire

import "github.com/ashlarfs/ashlar"

// SmallFileSpace is the least that a file with data takes of a space reservation (AllowanceReply),
// in bytes. Servers use it to convert free inodes into such reservations.
const SmallFileSpace = 3 * ashlar.BlockSize

// DiskSpace has the figures of a disk that DiskInfo lacks.
type DiskSpace struct {
	UUID    UUID
	Reserve uint64 // bytes
	// Inodes and FreeInodes exclude the reserve. Inodes is 0 if the file system has no limit.
	Inodes, FreeInodes uint64
}

// ReportSpace tells the leader the reserves and inodes of a chunkserver's disks, whenever they
// change (since 0.7.0). Answer: Empty.
//
//wire:message 490
type ReportSpace struct {
	Session ashlar.SessionID
	Disks   []DiskSpace `wire:"DisksMax"`
}

// StatSpace is StatFS for df (since 0.7.0). The free inodes of the pool's disks limit InodesLeft
// too. In the answer to StatFS, clients take any limit for a quota. Answer: StatFSReply.
//
//wire:message 491
type StatSpace struct {
	Inode ashlar.Inode
}
