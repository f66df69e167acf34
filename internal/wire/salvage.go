package wire

import "github.com/ashlarfs/ashlar"

// These messages make unreadable blocks readable with the bytes that are left. They exist since 0.12.0.
// Each request is safe to repeat.

// SalvageFiles is an administrator's acceptance of the loss of the unreadable blocks in some files.
// Answer: Salvaged.
//
//wire:message 1107
type SalvageFiles struct {
	Inodes []ashlar.Inode `wire:"DamagedFilesMax"`
}

// SalvageLayers passes that acceptance to a chunkserver, for the groups that it leads. Answer: Salvaged.
//
//wire:message 1108
type SalvageLayers struct {
	Layers []ashlar.LayerID `wire:"HealthEntriesMax"`
	// Disks are all disks in service. Any of them may have kept a replaced replica.
	Disks []DiskAddr `wire:"lossDisksMax"`
}

// Salvaged is the result of a few seconds of work.
//
//wire:message 1109
type Salvaged struct {
	Blocks uint64 // that have become readable
	More   bool   // the request must be repeated
	// Cause says why some blocks are still unreadable, or is empty.
	Cause string `wire:"StallCauseMax"`
}
