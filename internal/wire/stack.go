package wire

import (
	"time"

	"github.com/ashlarfs/ashlar"
)

// ObjectLifetime is how long a client may use an Object before it asks the masters again.
// Chunkservers remember a merged layer for twice as long.
const ObjectLifetime = time.Hour

// HeadsMax is the most layers that one freeze puts over another.
const HeadsMax = 2

// HiddenNone is Stacked.Hidden of a layer that hides nothing.
const HiddenNone = ^uint32(0)

// Stacked is what a member records of the layer under another: where a chunk of
// Layer is absent, the chunk of Parent with the same index shows, unless that
// index is Hidden or higher. With Parent 0 nothing lies under it any more.
type Stacked struct {
	Layer  ashlar.LayerID
	Parent ashlar.LayerID
	Hidden uint32
}

// Clone makes a file whose data is what Source has at one point in time between
// the request and the answer, whoever writes to it; nothing is copied. Mode,
// owner, times and extended attributes are taken over as far as the caller may
// set them. If the name is taken that is an error (Exist), unless Replace is
// set: then the regular file of that name, which no other session may have open
// (Busy), keeps its attributes and gets the data. Answer: Entry of the file.
//
//wire:message 77 change
type Clone struct {
	Source  ashlar.Inode
	Parent  ashlar.Inode
	Name    string `wire:"nameMax"`
	Replace bool
}

// CloneInto is Clone with Replace of a file that is known by its number, and may
// have no name. Answer: Entry of Target.
//
//wire:message 237 change
type CloneInto struct {
	Source, Target ashlar.Inode
}

// Steps of Merge.
const (
	MergeFill = 1 // copy what shows of [Off, Off+Len) of a chunk that both have
	MergeTake = 2 // move the chunks from Chunk up to Until
	MergeEnd  = 3 // move the rest, and let Into lie over what Layer lay over
)

// MergeSynced in the Len of a MergeTake step says that the upper layer is durable on all in-sync
// members (since 0.7.0). A member may then change the blocks that this layer covers in chunk Chunk
// of the lower layer. If Until equals Chunk, it only discards them, and Off is how far all members
// have filled that chunk. Older releases ignore Off and Len in this step.
const MergeSynced = 1

// Merge merges a frozen layer into Into, the only one that lies over it. The
// leader sends it to the primary with the place to go on at, and again with what
// that answers (MergeReply) until it is done; in another epoch it begins anew. The
// primary sends each Step to the members, with Disk set. Answer then: Empty.
//
//wire:message 145
type Merge struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
	Layer ashlar.LayerID
	Into  ashlar.LayerID
	Step  uint8
	Chunk uint32
	Off   uint32
	Len   uint32
	Until uint32
	Term  uint64 // as in Cut
	// Origin is what chunks are to note of the file that has them from now on, if
	// it is one file.
	Origin Origin
}

// MergeReply tells where in the layer a merge goes on.
//
//wire:message 146
type MergeReply struct {
	Done  bool
	Chunk uint32
	Off   uint32
}
