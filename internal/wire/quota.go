package wire

import "github.com/ashlarfs/ashlar"

// QuotasMax is how many quotas one answer lists.
const QuotasMax = 256

// What a SetQuota sets.
const (
	QuotaBytes  = 1 << 0
	QuotaInodes = 1 << 1
	// QuotaRemove takes the quota away.
	QuotaRemove = 1 << 2
)

// SetQuota limits what a directory and all below it may hold, or with the root
// a volume; 0 is no limit. Answer: Empty.
//
//wire:message 205 change
type SetQuota struct {
	Inode  ashlar.Inode
	Set    uint8
	Bytes  uint64
	Inodes uint64
}

// GetQuotas asks for the quotas that apply to an inode, the nearest first; with
// All for those of its volume that are numbered above After. Answer: QuotasReply.
//
//wire:message 206
type GetQuotas struct {
	Inode ashlar.Inode
	All   bool
	After uint32
}

// QuotasReply lists quotas. Next, if it is not 0, is what to ask for others After.
//
//wire:message 207
type QuotasReply struct {
	List []Quota `wire:"QuotasMax"`
	Next uint32
}

// Quota is the limits of a tree and what it holds.
type Quota struct {
	ID                  uint32 // 0 is the volume's
	Dir                 ashlar.Inode
	Path                string `wire:"nameMax"` // in the volume
	Bytes, BytesLimit   uint64
	Inodes, InodesLimit uint64
	// Counting says that what was there before is still being counted.
	Counting bool
}
