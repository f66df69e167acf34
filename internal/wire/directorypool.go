package wire

import "github.com/ashlarfs/ashlar"

// The messages for the pools of directories, since 0.13.0. All requests are bodies of an Operation.

// DirectoryPoolsMax is the most directories that one ListDirectoryPools examines.
const DirectoryPoolsMax = 128

// AssignPool sets the pool for new files below a directory. For the root, it changes the volume's pool.
// An empty Pool removes the assignment. Answer: Empty.
//
//wire:message 1360 change
type AssignPool struct {
	Inode ashlar.Inode
	Pool  string `wire:"nameMax"`
}

// GetPool asks for the pool of a regular file, or for the pool of new files in a directory. Answer: DirectoryPool.
//
//wire:message 1361
type GetPool struct {
	Inode ashlar.Inode
}

// DirectoryPool is a pool, and the directory to which it is assigned.
//
//wire:message 1362
type DirectoryPool struct {
	Path string `wire:"ashlar.PathMax"` // empty for the pool of a regular file, and if the path is too long
	Pool string `wire:"nameMax"`
}

// ListDirectoryPools lists the assignments below the root of a volume. Answer: DirectoryPools.
//
//wire:message 1363
type ListDirectoryPools struct {
	Volume ashlar.VolumeID
	// After is 0 for the first page, and otherwise the Next of the previous page.
	After uint64
}

// DirectoryPools is a page of assignments. Next is 0 on the last page.
//
//wire:message 1364
type DirectoryPools struct {
	List []DirectoryPool `wire:"DirectoryPoolsMax"`
	Next uint64
}

// ReleasePool prepares a DeletePool. It detaches a pool from the volumes that have another pool as their own
// and no longer use this one. It fails with Busy if such a volume still uses the pool. The leader may have to
// read all inodes. Answer: Empty.
//
//wire:message 1365
type ReleasePool struct {
	Name string `wire:"nameMax"`
}

// StageFilesIn is StageFiles in the pool of one of the bucket's directories. Answer: StagedFilesIn.
//
//wire:message 1366 change
type StageFilesIn struct {
	StageFiles
	// Directory is an object key up to and including its last slash. The directory need not exist.
	Directory string `wire:"KeyMax"`
}

// StagedFilesIn is the reply to StageFilesIn.
//
//wire:message 1367
type StagedFilesIn struct {
	StagedFiles
	// SeveralPools says that other directories may have another pool.
	SeveralPools bool
}
