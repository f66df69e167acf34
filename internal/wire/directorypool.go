package wire

import "github.com/ashlarfs/ashlar"

// The messages for the pools of directories, since 0.13.0. All requests are bodies of an Operation.
const (
	kindAssignPool         Kind = 1360
	kindGetPool            Kind = 1361
	kindDirectoryPool      Kind = 1362
	kindListDirectoryPools Kind = 1363
	kindDirectoryPools     Kind = 1364
	kindReleasePool        Kind = 1365
	kindStageFilesIn       Kind = 1366
	kindStagedFilesIn      Kind = 1367
)

var (
	_ = registerChange[AssignPool]()
	_ = register[GetPool]()
	_ = register[DirectoryPool]()
	_ = register[ListDirectoryPools]()
	_ = register[DirectoryPools]()
	_ = register[ReleasePool]()
	_ = registerChange[StageFilesIn]()
	_ = register[StagedFilesIn]()
)

// DirectoryPoolsMax is the most directories that one ListDirectoryPools examines.
const DirectoryPoolsMax = 128

// AssignPool sets the pool for new files below a directory. For the root, it changes the volume's pool.
// An empty Pool removes the assignment. Answer: Empty.
type AssignPool struct {
	Inode ashlar.Inode
	Pool  string
}

// Kind implements Message.
func (*AssignPool) Kind() Kind { return kindAssignPool }

// Fields implements Message.
func (m *AssignPool) Fields(c *Codec) {
	U64(c, &m.Inode)
	Text(c, &m.Pool, nameMax)
}

// GetPool asks for the pool of a regular file, or for the pool of new files in a directory. Answer: DirectoryPool.
type GetPool struct {
	Inode ashlar.Inode
}

// Kind implements Message.
func (*GetPool) Kind() Kind { return kindGetPool }

// Fields implements Message.
func (m *GetPool) Fields(c *Codec) { U64(c, &m.Inode) }

// DirectoryPool is a pool, and the directory to which it is assigned.
type DirectoryPool struct {
	Path string // empty for the pool of a regular file, and if the path is too long
	Pool string
}

// Kind implements Message.
func (*DirectoryPool) Kind() Kind { return kindDirectoryPool }

// Fields implements Message.
func (m *DirectoryPool) Fields(c *Codec) {
	Text(c, &m.Path, ashlar.PathMax)
	Text(c, &m.Pool, nameMax)
}

// ListDirectoryPools lists the assignments below the root of a volume. Answer: DirectoryPools.
type ListDirectoryPools struct {
	Volume ashlar.VolumeID
	// After is 0 for the first page, and otherwise the Next of the previous page.
	After uint64
}

// Kind implements Message.
func (*ListDirectoryPools) Kind() Kind { return kindListDirectoryPools }

// Fields implements Message.
func (m *ListDirectoryPools) Fields(c *Codec) {
	U32(c, &m.Volume)
	U64(c, &m.After)
}

// DirectoryPools is a page of assignments. Next is 0 on the last page.
type DirectoryPools struct {
	List []DirectoryPool
	Next uint64
}

// Kind implements Message.
func (*DirectoryPools) Kind() Kind { return kindDirectoryPools }

// Fields implements Message.
func (m *DirectoryPools) Fields(c *Codec) {
	List(c, &m.List, DirectoryPoolsMax, func(c *Codec, p *DirectoryPool) { p.Fields(c) })
	U64(c, &m.Next)
}

// ReleasePool prepares a DeletePool. It detaches a pool from the volumes that have another pool as their own
// and no longer use this one. It fails with Busy if such a volume still uses the pool. The leader may have to
// read all inodes. Answer: Empty.
type ReleasePool struct {
	Name string
}

// Kind implements Message.
func (*ReleasePool) Kind() Kind { return kindReleasePool }

// Fields implements Message.
func (m *ReleasePool) Fields(c *Codec) { Text(c, &m.Name, nameMax) }

// StageFilesIn is StageFiles in the pool of one of the bucket's directories. Answer: StagedFilesIn.
type StageFilesIn struct {
	StageFiles
	// Directory is an object key up to and including its last slash. The directory need not exist.
	Directory string
}

// Kind implements Message.
func (*StageFilesIn) Kind() Kind { return kindStageFilesIn }

// Fields implements Message.
func (m *StageFilesIn) Fields(c *Codec) {
	m.StageFiles.Fields(c)
	Text(c, &m.Directory, KeyMax)
}

// StagedFilesIn is the reply to StageFilesIn.
type StagedFilesIn struct {
	StagedFiles
	// SeveralPools says that other directories may have another pool.
	SeveralPools bool
}

// Kind implements Message.
func (*StagedFilesIn) Kind() Kind { return kindStagedFilesIn }

// Fields implements Message.
func (m *StagedFilesIn) Fields(c *Codec) {
	m.StagedFiles.Fields(c)
	Bool(c, &m.SeveralPools)
}
