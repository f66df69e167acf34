package wire

import "github.com/ashlarfs/ashlar"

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
// may have SetBehind. Answer: Entry.
//
//wire:message 57 change
type Commit struct {
	Inode ashlar.Inode
	Layer ashlar.LayerID
	Gen   ashlar.Generation
	Size  uint64
	Mtime int64
	Set   Behind
}

// Behind is times that were set under an exclusive lease before the leader knew,
// at Ctime; otherwise as in SetAttr.
type Behind struct {
	Valid uint32
	Atime int64
	Mtime int64
	Ctime int64
}

const (
	// SetBehind is the fields that Behind has.
	SetBehind = SetAtime | SetMtime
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
