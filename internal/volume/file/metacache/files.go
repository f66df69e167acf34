package metacache

import (
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Files is the files that are open here, with their data. What is asked of one that is not
// open does nothing.
type Files interface {
	// Locker keeps files from being opened and closed.
	sync.Locker
	// IsOpen must be called under it.
	IsOpen(ino ashlar.Inode) bool
	// Registers tells whether a file is open, which the leader is about to be told.
	Registers(ino ashlar.Inode) bool

	Attributes
	Buffers
}

// Attributes is what is known of open files besides what is known under leases.
type Attributes interface {
	// Take takes in what the leader says, and returns the attributes as they are seen
	// here. own says that it is the answer to a change of data, size or mtime made here.
	Take(e *wire.Entry, own bool) ashlar.Attr
	// TakeAttr is Take of attributes alone.
	TakeAttr(a ashlar.Attr, own bool) ashlar.Attr
	// Attr returns them as they are seen here, if they are known.
	Attr(ino ashlar.Inode) (ashlar.Attr, bool)
	// Place says where the data of a file is that was made here.
	Place(ino ashlar.Inode, o wire.Object, hint string)
	// Accessed takes in an access time, if was is still the one that is known.
	Accessed(ino ashlar.Inode, was, at int64)
}

// Buffers is what is written to a file, or locked, and others are to find when its lease is
// given back.
type Buffers interface {
	// Wanted says that the lease is about to be given back: who waits for it to be made
	// exclusive does not any more.
	Wanted(ino ashlar.Inode)
	// WriteOut returns when what is buffered is written and committed, or lost.
	WriteOut(ino ashlar.Inode)
	IsWritten(ino ashlar.Inode) bool
	// IsMapped tells whether the file may be written to through a shared mapping, of
	// which nothing is known here.
	IsMapped(ino ashlar.Inode) bool
	// IsSizing tells whether its size is being set through here: the kernel writes none
	// of its pages then (fuse_set_nowrite in fs/fuse/dir.c), and can drop none that is dirty.
	IsSizing(ino ashlar.Inode) bool
	// Dropped says that caches above have dropped the file for others, and Left that
	// others may write to it from now on.
	Dropped(ino ashlar.Inode)
	Left(ino ashlar.Inode)
	// ReturnLocks has the masters grant the file's locks.
	ReturnLocks(ino ashlar.Inode)
}
