package wire

import "github.com/ashlarfs/ashlar"

// SharedDisk is a disk that has a file system or a drive in common with another disk of its node.
// Each set of such disks is named by its lowest disk number.
type SharedDisk struct {
	Disk       ashlar.DiskID
	FileSystem ashlar.DiskID // names the disks that use the same free space
	Drive      ashlar.DiskID // names the disks that fail together
}

// CodeSharedDisks codes a list of shared disks.
func CodeSharedDisks(c *Codec, list *[]SharedDisk) {
	List(c, list, DisksMax, func(c *Codec, d *SharedDisk) {
		U32(c, &d.Disk)
		U32(c, &d.FileSystem)
		U32(c, &d.Drive)
	})
}

// ReportDevices tells the leader which disks of a chunkserver share a file system or a drive. It
// follows each registration, and replaces the previous report (since 0.8.0). Answer: Empty.
//
//wire:message 492
type ReportDevices struct {
	Session ashlar.SessionID
	Shared  []SharedDisk `wire:"DisksMax"`
}
