package wire

import (
	"time"

	"github.com/ashlarfs/ashlar"
)

// Open registers a file as open by the session, so that it outlives its last
// name, and returns its current Entry. Truncate also empties it.
//
//wire:message 45
type Open struct {
	Inode    ashlar.Inode
	Write    bool
	Truncate bool
}

// Release says that the session has closed files for the last time; each
// counts once whatever the number of opens. Answer: Empty.
//
//wire:message 46
type Release struct {
	Inodes []ashlar.Inode `wire:"ReleaseMax"`
}

// Accessed sets the access times of what was read. Each is set only if it still
// is what the reader knew, and the caller may read the inode; an inode that is
// gone is passed over. Attributes that others know under leases stay as they
// are: they learn of it later. Answer: Empty.
//
//wire:message 68 change
type Accessed struct {
	List []AccessTime `wire:"AccessedMax"`
}

// AccessTime is of a read of an inode.
type AccessTime struct {
	Inode ashlar.Inode
	Was   int64 // the access time that the reader knew
	At    int64
}

// Reserve gives an appender the next Len bytes at the end of a file: the
// size grows by Len before the answer, so no two appenders share an offset.
// Size is the appender's own unreported end of file, 0 if none. Answer:
// ReserveReply.
//
//wire:message 55 change
type Reserve struct {
	Inode ashlar.Inode
	Size  uint64
	Len   uint32
}

// ReserveReply is where to write.
//
//wire:message 56
type ReserveReply struct {
	Off   uint64
	Entry Entry
}

// Commit reports data written: the size becomes max(size, Size), mtime and
// ctime become Mtime (0: the leader's clock), the version rises. Layer and
// Gen must still be the file's. Then Set is done, as far as it has fields; it
// may have SetDeferredTimes. Answer: Entry.
//
//wire:message 57 change
type Commit struct {
	Inode ashlar.Inode
	Layer ashlar.LayerID
	Gen   ashlar.Generation
	Size  uint64
	Mtime int64
	Set   DeferredTimes
}

// DeferredTimes is times that were set under an exclusive lease before the leader knew,
// at Ctime; otherwise as in SetAttr.
type DeferredTimes struct {
	Valid uint32
	Atime int64
	Mtime int64
	Ctime int64
}

const (
	// SetDeferredTimes is the fields that Behind has.
	SetDeferredTimes = SetAtime | SetMtime
	// CommitClosed in Behind.Valid says that whoever closed the file was told that it
	// is done: no quota refuses its size.
	CommitClosed = 1 << 31
)

// Commits is several Commits in one operation: all of them, or none if one is
// refused. Answer: CommitsReply.
//
//wire:message 69 change
type Commits struct {
	List []Commit `wire:"CommitsMax"`
}

// CommitsReply tells the attributes afterwards, in the order of Commits.
//
//wire:message 70
type CommitsReply struct {
	Attrs []ashlar.Attr `wire:"CommitsMax"`
}

// Grow extends a file's layout so that it covers a chunk. Answer: Entry.
//
//wire:message 58 change
type Grow struct {
	Inode ashlar.Inode
	Layer ashlar.LayerID
	Chunk uint32
}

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
// members. A member may then change the blocks that this layer covers in chunk Chunk
// of the lower layer. If Until equals Chunk, it only discards them, and Off is how far all members
// have filled that chunk.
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

// CloneTemporary makes a read-only clone without a name, and opens it. The clone is deleted when it is
// released or its session ends. It needs only the right to read Source, and its size counts towards no quota.
//
// Answer: Entry of the clone. If Source has only holes, there is no clone and the Entry is zero.
//
//wire:message 1760 change
type CloneTemporary struct {
	Source ashlar.Inode
}

// CloneTogetherMax is the maximum number of files in a CloneTogether.
const CloneTogetherMax = 64

// CloneTogether clones the files of several images at one instant, all or none.
// No clone may have Replace. Answer: Empty.
//
//wire:message 945 change
type CloneTogether struct {
	List []Clone `wire:"CloneTogetherMax"`
}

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

// Origin is what a chunk notes of the file it is part of, so that files can be
// put together from disks alone when all masters are gone: whose data it is,
// the name it had when the chunk was last written or scrubbed, and how the
// file's bytes go round its chunks. All of it but Owner is a hint: files are
// renamed, given away and striped anew without a word to their chunks.
type Origin struct {
	Owner ashlar.Inode
	UID   uint32
	GID   uint32
	Mode  uint16
	// Width, Unit and First are of the layout's segment that the chunk belongs
	// to; Width 0 says that they are not known.
	Width uint8
	Unit  uint32 // bytes
	First uint32 // index of the segment's first chunk
	// Hint is "volume:/path", at most HintMax bytes from its end.
	Hint string `wire:"ashlar.PathMax"`
	// Mtime is the time of the file's last change, nanoseconds since 1970, as
	// the masters told it and nothing was written to the chunk since; 0 if that
	// is not known.
	Mtime int64
}

// Restated is what a chunk notes that noted o when somebody says n of its
// file, who knows no name if n has none. Where the chunk is in the file does
// not change.
func (o Origin) Restated(n *Origin) Origin {
	if n.Hint != "" {
		if n.Owner != 0 { // the chunk was made as one of a file that this was cloned from
			o.Owner = n.Owner
		}
		o.UID, o.GID, o.Mode, o.Hint = n.UID, n.GID, n.Mode, n.Hint[max(0, len(n.Hint)-HintMax):]
	}
	o.Mtime = n.Mtime
	return o
}

// Origins asks the leader what chunks of some inodes should note. It is asked
// by a chunkserver that scrubs. Answer: OriginsReply.
//
//wire:message 143
type Origins struct {
	Session ashlar.SessionID
	Inodes  []ashlar.Inode `wire:"OriginsMax"` // up to OriginsMax
}

// OriginsMax is how many inodes one Origins asks about.
const OriginsMax = 256

// OriginsReply has an Origin for each inode asked about, without where a chunk
// is in the file; Owner 0 for one that is not there or has no name.
//
//wire:message 144
type OriginsReply struct {
	Origins []Origin `wire:"OriginsMax"`
}
