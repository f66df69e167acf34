package wire

import "github.com/ashlarfs/ashlar"

// The messages about the last writer of an image. Both requests are bodies of an Operation.

// GetImageWriter reads the writer record of an image's data file. Answer: ImageWriter, which is zero if there is none.
//
//wire:message 1010
type GetImageWriter struct {
	Inode ashlar.Inode
}

// ImageWriter is the record that an image's owner stores before it writes.
//
//wire:message 1011
type ImageWriter struct {
	// ID changes with each owner that writes.
	ID uint64
	// Boot identifies the boot of the machine on which the unsynced writes originated. It is 0 if they
	// may have come from other machines.
	Boot uint64
	// Unsynced is empty if all writes are synced. Otherwise it has an epoch for each of the image's
	// groups that is not later than the group's oldest unsynced write.
	Unsynced []GroupEpoch `wire:"GroupsMax"`
}

// SetImageWriter replaces the writer record of an image's data file. Answer: Empty.
//
//wire:message 1012 change
type SetImageWriter struct {
	Inode  ashlar.Inode
	Writer ImageWriter
}
