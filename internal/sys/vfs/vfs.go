// Package vfs is the seam between Ashlar and the disks it runs on: the few
// file operations that the log, the chunk store and the identity files use.
// OS is the real thing; NewMem is an in-memory disk that forgets what was not
// synced when it crashes. vfs/errfs wraps either and injects faults.
//
// It is not a general file system: there are no symbolic links, no permissions beyond
// the creation mode and no current directory. Paths are slash-separated and
// absolute or relative to the process, as the caller chooses.
//
// # What survives a crash
//
// Of a process (kill -9): every completed WriteAt, Truncate, PunchHole,
// Create, Rename and Remove, and every store into a Region. Of the machine:
// data and size of a file as of its last Sync; names (created, renamed,
// removed) as of the last SyncDir of their directory; nothing of a Region.
// Anything later may or may not be there, block by block.
package vfs

import (
	"io"
	"io/fs"
	"time"
)

// FS is a tree of files on one disk. Errors satisfy errors.Is against
// fs.ErrNotExist, fs.ErrExist and syscall errnos (ENOSPC, EIO).
type FS interface {
	// Create opens name for reading and writing and truncates it to zero
	// length, making it if it does not exist.
	Create(name string) (File, error)
	// Open opens an existing file for reading and writing.
	Open(name string) (File, error)
	// OpenOrCreate opens name for reading and writing, making it empty if it
	// does not exist; created tells which. It never truncates.
	OpenOrCreate(name string) (f File, created bool, err error)
	// Remove removes a file or an empty directory.
	Remove(name string) error
	// RemoveAll removes name and everything below it; no error if absent.
	RemoveAll(name string) error
	// Rename atomically moves oldname to newname, replacing a file there.
	Rename(oldname, newname string) error
	// MkdirAll makes a directory and its parents.
	MkdirAll(name string) error
	// List returns the base names in a directory, sorted.
	List(name string) ([]string, error)
	// Stat returns size and kind of a name.
	Stat(name string) (fs.FileInfo, error)
	// SetModTime sets a file's modification time. A power loss may undo that.
	SetModTime(name string, t time.Time) error
	// SyncDir makes the names in a directory durable.
	SyncDir(name string) error
	// Lock takes an exclusive lock on a file, making it if needed, and fails
	// at once if any process (or, in memory, any holder) has it. Close of the
	// result releases it; so does the death of the process.
	Lock(name string) (io.Closer, error)
	// Region returns memory that outlives the process, and not the machine: what was
	// stored under this name before, or zeros. It is no file of the disk, and a store
	// neither fails nor waits for one. The name is a path on the disk that it is about,
	// whose last element no other disk of the machine has. One holder at a time has it.
	Region(name string, size int) (Region, error)
	// Life names the time for which the file system that holds name remembers what was
	// written to it and not synced. It is another after it was mounted again, or SyncAll has
	// failed, and "" if that can not be told. After a restart of the machine it may be the same.
	Life(name string) (string, error)
	// SyncAll makes durable what the file system holds that name is on. Its error tells of
	// everything, whoever wrote it, that could not be written since somebody last was told:
	// others learn of it by Life.
	SyncAll(name string) error
	// Usage tells capacity and free bytes of the disk that holds name.
	Usage(name string) (Usage, error)
}

// Linker is what an FS may be besides: one that can give a file a second
// name. Checkpoints use it and copy where it is missing.
type Linker interface {
	Link(oldname, newname string) error
}

// Counter is what an FS may be besides: one that can tell whether a disk works.
type Counter interface {
	// Finished returns what counts the requests that the disk below name has
	// finished, whoever made them: while the number grows the disk works. It is
	// nil if nobody counts them. Asking does not wait for the disk.
	Finished(name string) func() uint64
}

// File is an open file. Methods may be called concurrently.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// ReadNow is ReadAt of data that is in memory. Of other data, and if
	// anything goes wrong, it returns false and p may have been written to.
	ReadNow(p []byte, off int64) bool
	// Sync makes data and size durable (fdatasync). After an error the file
	// must be considered lost: Sync is never retried and believed.
	Sync() error
	// Writeback starts writing [off, off+n) back without waiting and without
	// any promise; it only spreads work ahead of a Sync.
	Writeback(off, n int64) error
	// Flush returns when everything written was given to the disk, or fails. It is not
	// durable for that; but after an error the file must be considered lost, and without
	// one it may be closed before its Sync: no write-back can fail any more that nobody
	// would be told of.
	Flush() error
	// Preallocate reserves and zeroes [0, size), so that later overwrites
	// change no metadata.
	Preallocate(size int64) error
	// PunchHole gives [off, off+n) back to the disk; it reads as zeros. The
	// size does not change.
	PunchHole(off, n int64) error
	// Truncate sets the size.
	Truncate(size int64) error
	// Size returns the size.
	Size() (int64, error)
	// DataEnd returns where the first hole from off on begins: off itself if
	// nothing was written there, the size if there is none. So it is in a file
	// system without holes, and one may keep data in larger pieces than it was written.
	DataEnd(off int64) (int64, error)
	// HoleEnd returns the first offset from off on that is not in a hole, or the size. off must not exceed the size.
	HoleEnd(off int64) (int64, error)
}

// Region is memory that outlives the process.
type Region interface {
	// Bytes is the memory itself, aligned to pages; it is valid until Close or Free.
	Bytes() []byte
	// Mortal says why it ends with the process after all, nil if it does not.
	Mortal() error
	// Close lets go of it, and the next holder finds what was stored.
	Close() error
	// Free gives it back, and the next holder finds zeros.
	Free() error
}

// Usage is the fill of a disk.
type Usage struct {
	Total uint64 // size of the file system in bytes
	Free  uint64 // bytes an ordinary user may still write
	// Inodes is 0 if the file system does not limit the number of files, like btrfs.
	Inodes, FreeInodes uint64
}

// Descriptor returns the number by which the process has a file of the machine open; false of
// any other file.
func Descriptor(f File) (fd int, ok bool) {
	d, ok := f.(interface{ Descriptor() (int, bool) })
	if !ok {
		return 0, false
	}
	return d.Descriptor()
}
