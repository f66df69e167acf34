package wire

import "github.com/ashlarfs/ashlar"

// Messages that add, replace and release the disks of a running node, since 0.13.0.
// docs/internals/protocol/cluster.md describes their use.

// AddDisk asks the leader to put a directory of a chunkserver into service. It is safe to repeat.
// Answer: FoundDisk.
//
//wire:message 1300
type AddDisk struct {
	Node       string `wire:"nameMax"`
	Path       string `wire:"ashlar.PathMax"`
	SystemDisk bool   // the directory may be on a file system of the node's operating system
}

// OpenDisk makes a chunkserver format and open an empty directory. The chunkserver opens an existing
// disk only if Adopt is its UUID, and otherwise describes it. Answer: FoundDisk.
//
//wire:message 1301
type OpenDisk struct {
	Path       string `wire:"ashlar.PathMax"`
	SystemDisk bool
	Adopt      UUID
}

// FoundDisk describes the disk in a directory.
//
//wire:message 1302
type FoundDisk struct {
	UUID      UUID
	Open      bool // the chunkserver has opened it
	HasChunks bool // it is not open, and contains chunk files
}

// ReplaceDisk drains the disk Old in favor of New. The leader removes Old when it is empty. Answer: Empty.
//
//wire:message 1303 change
type ReplaceDisk struct{ Old, New ashlar.DiskID }

// FindRetiredDisks asks which of a chunkserver's disks an administrator has removed. Answer: RetiredDisks.
//
//wire:message 1304
type FindRetiredDisks struct {
	Disks []UUID `wire:"DisksMax"`
}

// RetiredDisks lists the disks that their chunkserver must close, and not open again.
//
//wire:message 1305
type RetiredDisks struct {
	Disks []UUID `wire:"DisksMax"`
}

func codeDiskUUIDs(c *Codec, list *[]UUID) {
	List(c, list, DisksMax, func(c *Codec, u *UUID) { Fixed(c, u[:]) })
}
