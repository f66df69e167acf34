package report

import "time"

// TrashStatus describes the trash of a volume, or the trash of the images in a pool.
type TrashStatus struct {
	Retention float64 `json:"retention_seconds"` // how long entries are kept; 0 if the trash is off
	Entries   uint64  `json:"entries"`           // number of deleted names
	Bytes     uint64  `json:"bytes"`             // sum of the file sizes, holes included
}

// DeletedVolume describes a volume in the trash.
type DeletedVolume struct {
	ID      uint32    `json:"id"`      // number of the volume, a VolumeID
	Name    string    `json:"name"`    // name at the time of deletion
	Pool    string    `json:"pool"`    // pool that stores the data
	Deleted time.Time `json:"deleted"` // time of deletion
	Inodes  uint64    `json:"inodes"`  // number of files and directories
	Bytes   uint64    `json:"bytes"`   // sum of the file sizes
}
