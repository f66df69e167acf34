package wire

// Messages by which a chunkserver learns which of its disks the masters refuse. They exist since 0.8.0.

// CheckDisks asks the leader which disks it would refuse in a registration. Answer: RefusedDisks.
//
//wire:message 574
type CheckDisks struct {
	Node  string        `wire:"textMax"`
	Disks []OfferedDisk `wire:"DisksMax"`
}

// OfferedDisk has what Register and CheckPositions say of a disk.
type OfferedDisk struct {
	DiskInfo
	Position Position
	Used     bool // as in DiskPosition
}

// RefusedDisks lists the disks with which a chunkserver cannot register.
//
//wire:message 575
type RefusedDisks struct {
	Disks []RefusedDisk `wire:"DisksMax"`
}

// RefusedDisk is a disk that the masters refuse.
type RefusedDisk struct {
	UUID        UUID
	Cause, Next string `wire:"refusalTextMax"` // for the administrator
}

// refusalTextMax bounds the texts of a RefusedDisk.
const refusalTextMax = 16 << 10
