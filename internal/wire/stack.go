package wire

import (
	"time"

	"github.com/ashlarfs/ashlar"
)

// ObjectLifetime is how long a client may use an Object before it asks the masters again.
// Chunkservers remember a merged layer for twice as long.
const ObjectLifetime = time.Hour

const (
	kindClone      Kind = 77
	kindMerge      Kind = 145
	kindMergeReply Kind = 146
	kindCloneInto  Kind = 237
)

var (
	_ = registerChange[Clone]()
	_ = registerChange[CloneInto]()
	_ = register[Merge]()
	_ = register[MergeReply]()
)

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

// CodeStacked codes one record.
func CodeStacked(c *Codec, s *Stacked) {
	U64(c, &s.Layer)
	U64(c, &s.Parent)
	U32(c, &s.Hidden)
}

// Clone makes a file whose data is what Source has at one point in time between
// the request and the answer, whoever writes to it; nothing is copied. Mode,
// owner, times and extended attributes are taken over as far as the caller may
// set them. If the name is taken that is an error (Exist), unless Replace is
// set: then the regular file of that name, which no other session may have open
// (Busy), keeps its attributes and gets the data. Answer: Entry of the file.
type Clone struct {
	Source  ashlar.Inode
	Parent  ashlar.Inode
	Name    string
	Replace bool
}

// Kind implements Message.
func (*Clone) Kind() Kind { return kindClone }

// Fields implements Message.
func (m *Clone) Fields(c *Codec) {
	U64(c, &m.Source)
	U64(c, &m.Parent)
	Text(c, &m.Name, nameMax)
	Bool(c, &m.Replace)
}

// CloneInto is Clone with Replace of a file that is known by its number, and may
// have no name. Answer: Entry of Target.
type CloneInto struct {
	Source, Target ashlar.Inode
}

// Kind implements Message.
func (*CloneInto) Kind() Kind { return kindCloneInto }

// Fields implements Message.
func (m *CloneInto) Fields(c *Codec) {
	U64(c, &m.Source)
	U64(c, &m.Target)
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

// Kind implements Message.
func (*Merge) Kind() Kind { return kindMerge }

// Fields implements Message.
func (m *Merge) Fields(c *Codec) {
	U32(c, &m.Disk)
	U32(c, &m.Group)
	U64(c, &m.Epoch)
	U64(c, &m.Layer)
	U64(c, &m.Into)
	U8(c, &m.Step)
	U32(c, &m.Chunk)
	U32(c, &m.Off)
	U32(c, &m.Len)
	U32(c, &m.Until)
	U64(c, &m.Term)
	m.Origin.fields(c)
}

// MergeReply tells where in the layer a merge goes on.
type MergeReply struct {
	Done  bool
	Chunk uint32
	Off   uint32
}

// Kind implements Message.
func (*MergeReply) Kind() Kind { return kindMergeReply }

// Fields implements Message.
func (m *MergeReply) Fields(c *Codec) {
	Bool(c, &m.Done)
	U32(c, &m.Chunk)
	U32(c, &m.Off)
}
