package wire

import "github.com/ashlarfs/ashlar"

// DigestsMax is the most chunks in one ChunkDigests.
const DigestsMax = 128

// ChunkDigests asks a syncing member for a checksum of the block checksums of each chunk.
// Answer: ChunkDigestsReply.
//
//wire:message 120
type ChunkDigests struct {
	Disk   ashlar.DiskID
	Group  ashlar.PGID
	Epoch  ashlar.Epoch
	Chunks []ChunkKey `wire:"DigestsMax"`
}

// ChunkDigest describes the content of a chunk. Sum is valid unless a record is Damaged.
type ChunkDigest struct {
	Sum     uint32
	Damaged bool
}

// ChunkDigestsReply has a digest for each chunk of the request. Unverified says that the member
// may lack writes of its last in-sync epoch, so that its chunks must be compared.
//
//wire:message 121
type ChunkDigestsReply struct {
	Unverified bool
	Digests    []ChunkDigest `wire:"DigestsMax"`
}

// ChunkKeys asks a member which chunks of a group it has, from a key on. Answer: ChunkKeysReply.
// Since 0.14.0, Epoch 0 asks a replaced replica.
//
//wire:message 122
type ChunkKeys struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
	From  ChunkKey
}

// ChunkKeysReply lists the next chunks in order of layer and index. An empty list is the end.
//
//wire:message 123
type ChunkKeysReply struct {
	Chunks []ChunkKey `wire:"ChunkListMax"`
}

// FetchIntact is a Fetch that a member also refuses, as Stale, if a power loss may have undone
// writes to its chunk. Answer: FetchReply.
//
//wire:message 124
type FetchIntact struct{ Fetch }
