package wire

import "github.com/ashlarfs/ashlar"

const (
	kindFindPath  Kind = 1940
	kindFoundPath Kind = 1941
)

var (
	_ = register[FindPath]()
	_ = register[FoundPath]()
)

// FindPath asks for the present path of an inode. It fails as NotExist or Stale if the inode was deleted.
// Since 0.16.0. Answer: FoundPath.
type FindPath struct{ Inode ashlar.Inode }

// Kind implements Message.
func (*FindPath) Kind() Kind { return kindFindPath }

// Fields implements Message.
func (m *FindPath) Fields(c *Codec) { U64(c, &m.Inode) }

// FoundPath is an absolute path in a volume. It is empty if the path is longer than ashlar.PathMax.
type FoundPath struct{ Path string }

// Kind implements Message.
func (*FoundPath) Kind() Kind { return kindFoundPath }

// Fields implements Message.
func (m *FoundPath) Fields(c *Codec) { Text(c, &m.Path, ashlar.PathMax) }
