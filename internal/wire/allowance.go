package wire

import "github.com/ashlarfs/ashlar"

// GetAllowance asks how much its client may have closed and not written yet, in every pool
// of a volume, of which Inode is one. Answer: AllowanceReply.
//
//wire:message 148
type GetAllowance struct {
	Inode ashlar.Inode
}

// AllowanceReply tells that so many bytes may be closed and not written, at any moment
// within Ms from when it was asked: disks have room for them, whatever others write.
//
//wire:message 149
type AllowanceReply struct {
	Bytes uint64
	Ms    uint32
}

// ReportReserve tells a leader how much each disk of a chunkserver keeps of its reserve for
// what clients have closed and not written. Answer: Empty.
//
//wire:message 147
type ReportReserve struct {
	Session ashlar.SessionID
	Bytes   uint64
}
