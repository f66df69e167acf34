package wire

import "github.com/ashlarfs/ashlar"

const kindReplay Kind = 112

var _ = registerChange[Replay]()

// expectedMax is the most names, and the most inodes, that one change depends on. A rename has
// two directories, a source and a target.
const expectedMax = 4

// Replay carries journalled changes whose session was lost before the leader had them. Other
// clients may have changed the namespace since, so each change has its preconditions in Expect, at
// the same index. The leader stops at the first change that it refuses, and answers ashlar.Stale
// for all later ones (I-7). Answer: JournalReply.
type Replay struct {
	Journal
	Expect []Expected
}

// Expected is the state that the client saw when it made a change.
type Expected struct {
	Names  []ExpectedName
	Inodes []ExpectedInode
}

// ExpectedName is a directory entry. Inode is 0 if the name must be free.
type ExpectedName struct {
	Parent ashlar.Inode
	Name   string
	Inode  ashlar.Inode
}

// ExpectedInode is an inode that must be unchanged. Parent marks a directory in which the change
// adds or removes a name: other entries of that directory may have changed.
type ExpectedInode struct {
	Inode    ashlar.Inode
	Version  uint64
	Ctime    int64
	UID, GID uint32
	Mode     uint16
	Flags    uint8
	Parent   bool
}

// Kind implements Message.
func (*Replay) Kind() Kind { return kindReplay }

// Fields implements Message.
func (m *Replay) Fields(c *Codec) {
	m.Journal.Fields(c)
	List(c, &m.Expect, JournalMax, func(c *Codec, x *Expected) {
		List(c, &x.Names, expectedMax, func(c *Codec, n *ExpectedName) {
			U64(c, &n.Parent)
			Text(c, &n.Name, nameMax)
			U64(c, &n.Inode)
		})
		List(c, &x.Inodes, expectedMax, func(c *Codec, i *ExpectedInode) {
			U64(c, &i.Inode)
			U64(c, &i.Version)
			I64(c, &i.Ctime)
			U32(c, &i.UID)
			U32(c, &i.GID)
			U16(c, &i.Mode)
			U8(c, &i.Flags)
			Bool(c, &i.Parent)
		})
	})
}

// JournalOf returns the changes of a Journal, a Replay or a JournalCommit, and nil for any other message.
func JournalOf(m Message) *Journal {
	switch m := m.(type) {
	case *Journal:
		return m
	case *Replay:
		return &m.Journal
	case *JournalCommit:
		return &m.Journal
	}
	return nil
}
