package wire

import "github.com/ashlarfs/ashlar"

// The messages of repair. See docs/internals/protocol/repair.md.

// AwaitedMax is the most disks that the unresolved blocks of a chunk wait for.
const AwaitedMax = 256

// Fingerprint identifies the content of a block. A CRC-32C alone does not, because all blocks that
// end with their own CRC-32C have the same one.
type Fingerprint struct {
	Sum  uint32 // CRC-32C
	Hash uint16 // 0 if a release before 0.12.0 wrote the block
}

// BlockFlags describe a Block.
type BlockFlags uint16

// The first two flags, BlockReadError and BlockUnverified apply to any block, and BlockUnlisted to an absent block.
// The others apply to a damaged block.
const (
	// BlockSuspect means that a power loss may have undone writes to the block.
	BlockSuspect BlockFlags = 1 << iota
	// BlockInFlight means that a write to the block is not known to be on all replicas.
	BlockInFlight
	// BlockKnown means that the fingerprint is that of the lost content.
	BlockKnown
	// BlockBadRecord means that the record failed its checksum. Nothing is known against the bytes.
	BlockBadRecord
	// BlockUnwritten means that the catalog proves that the block was never written.
	BlockUnwritten
	// BlockTorn means that a power loss may have interrupted a write to the block.
	BlockTorn
	// BlockInterrupted means that a process began to write the block and did not finish.
	BlockInterrupted
	// BlockFresh means that such a write was the first one over a lower layer.
	BlockFresh
	// BlockRecorded means that the block is stored as unresolved. Its bytes may be another replica's.
	BlockRecorded
	// BlockFromBelow means that the content is the first Keep bytes of what the lower layer shows.
	BlockFromBelow
	// BlockUnlisted means that the chunk was absent from a rebuilt catalog, so its file may have been lost.
	BlockUnlisted
	// BlockReadError means that the disk could not read the bytes.
	BlockReadError
	// BlockUnverified means that the replica was not stopped cleanly, so it may be a snapshot from its last
	// in-sync epoch.
	BlockUnverified
	// BlockUnallocated means that the chunk file has a hole under a bad record, so no bad sector has caused
	// its zeros.
	BlockUnallocated
	// BlockUnproven means that the bytes of a block without a fingerprint were valid in the other layer of a merge, and
	// are probably its content. A salvage prefers them.
	BlockUnproven
	// BlockCold means that an intact block has no bytes here, because they are in a stripe. Only StoreColdBlocks has such blocks.
	// A damaged block without a fingerprint has it if its bytes come from a stripe. They may be outdated.
	BlockCold
)

// Block is all that one replica has of a block.
type Block struct {
	State byte // chunkstore.State; Lost for every kind of damage
	Flags BlockFlags
	Fingerprint
	// Since is an epoch after which a damaged block has not changed, or 0 if none is known.
	Since ashlar.Epoch
	// Keep is the length to which a damaged block was truncated after it got its fingerprint, or 0.
	Keep uint16
	// Data has the stored bytes, also of a damaged block. It is empty if there are none.
	Data []byte `wire:"ashlar.BlockSize"`
}

// Is reports whether the block has any of the flags.
func (b *Block) Is(f BlockFlags) bool { return b.Flags&f != 0 }

// ReadFailed reports whether a read error has left Data empty. An older release shows that only for the
// blocks whose bytes it always sends.
func (b *Block) ReadFailed() bool {
	return len(b.Data) == 0 && b.Is(BlockReadError|BlockKnown|BlockBadRecord)
}

// ReadBlocks asks a replica for whole blocks of a chunk, whatever their condition. Epoch is 0 for a
// replica that has been replaced. Answer: Blocks.
//
//wire:message 1100
type ReadBlocks struct {
	Disk     ashlar.DiskID
	Group    ashlar.PGID
	Epoch    ashlar.Epoch
	Chunk    ChunkKey
	Off, Len uint32
	// ChunkSize, unless it is 0, locates the blocks in a file whose header is damaged. With Len 0, the
	// replica only repairs that header, and returns any failure.
	ChunkSize uint32
}

// Blocks is a range of a chunk on one replica.
//
//wire:message 1101
type Blocks struct {
	ChunkSize uint32 // 0 if the chunk does not exist, or its header is damaged
	Origin
	LastInSync ashlar.Epoch // of the replica
	Off, End   uint32       // as in Copy
	List       []Block      `wire:"SumsMax"`
	// Awaited are the absent disks that may have the chunk's unresolved blocks.
	Awaited []ashlar.DiskID `wire:"AwaitedMax"`
	// Gen is the layer's generation on the replica, or 0 if it is unknown.
	Gen ashlar.Generation
}

// StoreBlocks is a Copy that also carries what is known of unresolved blocks. Answer: Empty.
//
//wire:message 1102
type StoreBlocks struct {
	Attempt
	Chunk ChunkKey
	Done  uint32 // as in Copy
	// Moved says that the blocks come from another layer.
	Moved  bool
	Blocks Blocks
}

// FindMovedBlocks asks a replica for other layers in which a block of a range has the given CRC-32C.
// The replica searches the chunk's stack and Layers. An empty Sums matches every layer that
// has the chunk. Answer: ChunkKeysReply.
//
//wire:message 1103
type FindMovedBlocks struct {
	ReadBlocks
	Sums   []uint32         `wire:"SumsMax"` // one for each block
	Layers []ashlar.LayerID `wire:"GensMax"`
}

// ReadStack asks a replica for the stack record of a chunk's layer. Answer: LayerPage, with
// at most one record in Stacks.
//
//wire:message 1110
type ReadStack struct{ ReadBlocks }

// OfferReplica offers a replaced replica to the group's primary as a source of repairs. Answer: Empty
// if the replica may be deleted.
//
//wire:message 1104
type OfferReplica struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Addr  string `wire:"textMax"` // of the sender
}

// FindLayerFile asks the leader for the header of a chunk that no replica can read. Answer: LayerFile.
//
//wire:message 1105
type FindLayerFile struct {
	Layer  ashlar.LayerID
	Chunk  uint32
	Cursor []byte `wire:"layerCursorMax"` // from the last answer
}

const layerCursorMax = 4096

// LayerFile describes a file that uses a layer.
//
//wire:message 1106
type LayerFile struct {
	ChunkSize uint32 // 0 if none was found
	Origin
	Cursor []byte `wire:"layerCursorMax"` // empty if the search has ended
}

// contentDigestsMax bounds the pages of records in a chunk.
const contentDigestsMax = 64

// ReadContentDigests asks a replica for the content digests of a chunk. Answer: ContentDigests.
//
//wire:message 1116
type ReadContentDigests struct{ ReadBlocks }

// ContentDigests has a digest for each page of records, as the catalog stores it. 0 means unknown.
//
//wire:message 1117
type ContentDigests struct {
	Pages []uint64 `wire:"contentDigestsMax"`
}
