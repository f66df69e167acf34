package wire

import "github.com/ashlarfs/ashlar"

// Messages that add, replace and release the disks of a running node, since 0.13.0.
// docs/internals/protocol/cluster.md describes their use.
const (
	kindAddDisk          Kind = 1300
	kindOpenDisk         Kind = 1301
	kindFoundDisk        Kind = 1302
	kindReplaceDisk      Kind = 1303
	kindFindRetiredDisks Kind = 1304
	kindRetiredDisks     Kind = 1305
)

var (
	_ = register[AddDisk]()
	_ = register[OpenDisk]()
	_ = register[FoundDisk]()
	_ = registerChange[ReplaceDisk]()
	_ = register[FindRetiredDisks]()
	_ = register[RetiredDisks]()
)

// AddDisk asks the leader to put a directory of a chunkserver into service. It is safe to repeat.
// Answer: FoundDisk.
type AddDisk struct {
	Node, Path string
	SystemDisk bool // the directory may be on a file system of the node's operating system
}

// Kind implements Message.
func (*AddDisk) Kind() Kind { return kindAddDisk }

// Fields implements Message.
func (m *AddDisk) Fields(c *Codec) {
	Text(c, &m.Node, nameMax)
	Text(c, &m.Path, ashlar.PathMax)
	Bool(c, &m.SystemDisk)
}

// OpenDisk makes a chunkserver format and open an empty directory. The chunkserver opens an existing
// disk only if Adopt is its UUID, and otherwise describes it. Answer: FoundDisk.
type OpenDisk struct {
	Path       string
	SystemDisk bool
	Adopt      UUID
}

// Kind implements Message.
func (*OpenDisk) Kind() Kind { return kindOpenDisk }

// Fields implements Message.
func (m *OpenDisk) Fields(c *Codec) {
	Text(c, &m.Path, ashlar.PathMax)
	Bool(c, &m.SystemDisk)
	Fixed(c, m.Adopt[:])
}

// FoundDisk describes the disk in a directory.
type FoundDisk struct {
	UUID      UUID
	Open      bool // the chunkserver has opened it
	HasChunks bool // it is not open, and contains chunk files
}

// Kind implements Message.
func (*FoundDisk) Kind() Kind { return kindFoundDisk }

// Fields implements Message.
func (m *FoundDisk) Fields(c *Codec) {
	Fixed(c, m.UUID[:])
	Bool(c, &m.Open)
	Bool(c, &m.HasChunks)
}

// ReplaceDisk drains the disk Old in favor of New. The leader removes Old when it is empty. Answer: Empty.
type ReplaceDisk struct{ Old, New ashlar.DiskID }

// Kind implements Message.
func (*ReplaceDisk) Kind() Kind { return kindReplaceDisk }

// Fields implements Message.
func (m *ReplaceDisk) Fields(c *Codec) {
	U32(c, &m.Old)
	U32(c, &m.New)
}

// FindRetiredDisks asks which of a chunkserver's disks an administrator has removed. Answer: RetiredDisks.
type FindRetiredDisks struct{ Disks []UUID }

// Kind implements Message.
func (*FindRetiredDisks) Kind() Kind { return kindFindRetiredDisks }

// Fields implements Message.
func (m *FindRetiredDisks) Fields(c *Codec) { codeDiskUUIDs(c, &m.Disks) }

// RetiredDisks lists the disks that their chunkserver must close, and not open again.
type RetiredDisks struct{ Disks []UUID }

// Kind implements Message.
func (*RetiredDisks) Kind() Kind { return kindRetiredDisks }

// Fields implements Message.
func (m *RetiredDisks) Fields(c *Codec) { codeDiskUUIDs(c, &m.Disks) }

func codeDiskUUIDs(c *Codec, list *[]UUID) {
	List(c, list, DisksMax, func(c *Codec, u *UUID) { Fixed(c, u[:]) })
}
