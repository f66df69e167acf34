package wire

import (
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// Limits of this conversation.
const (
	// JournalMax is the most changes in one Journal, and JournalBytes the most
	// that their names, targets and attributes may have, in bytes: so they fit a log entry.
	JournalMax   = 512
	JournalBytes = 128 << 10
	// ReserveInodesMax is how many numbers can be reserved at a time.
	ReserveInodesMax = 1 << 16
	// RaiseMax is how many leases can be raised at a time.
	RaiseMax = 4096
)

// Journal carries changes that a client has made under exclusive leases before
// the leader knew of them, in the order in which it made them. The leader
// evaluates each as the operation that it is; what one is refused does not keep
// it from the next. Answer: JournalReply.
//
//wire:message 71 change
type Journal struct {
	List []Journaled
}

// Journaled is one of them: a Make, Remove, Rename, SetAttr, Link, SetXattr or RemoveXattr
// of UID and GID, whose permission was checked. It was made at the time At, which is the time of
// all that it changes.
//
// Inode is what it is about. A Make gives it that number, and the next one to
// its first layer; they are of those that ReserveInodes gave the client. Any other
// change is made only of that inode, and one of attributes only if its last change was at
// Was: if the session was lost under which it was made, others may have been there
// since.
//
// Closed is as in Remove, also of what a Rename replaces.
type Journaled struct {
	At     int64
	UID    uint32
	GID    uint32
	Inode  ashlar.Inode
	Was    int64
	Closed ashlar.Inode
	Body   Message
}

func (m *Journal) Fields(c *Codec) {
	List(c, &m.List, JournalMax, func(c *Codec, j *Journaled) {
		I64(c, &j.At)
		U32(c, &j.UID)
		U32(c, &j.GID)
		U64(c, &j.Inode)
		I64(c, &j.Was)
		U64(c, &j.Closed)
		j.body(c)
	})
}

// journalBodies lists the changes that a journal may contain. The body of a Journaled begins with its index here.
var journalBodies = []Kind{
	new(Make).Kind(), new(Remove).Kind(), new(Rename).Kind(), new(SetAttr).Kind(),
	new(Link).Kind(), new(SetXattr).Kind(), new(RemoveXattr).Kind(),
}

func (m *Journaled) body(c *Codec) {
	index := uint8(math.MaxUint8)
	if m.Body != nil {
		index = uint8(slices.Index(journalBodies, m.Body.Kind()))
	}
	if U8(c, &index); int(index) >= len(journalBodies) {
		c.Fail("change %d has type %T, which is not allowed in a journal", index, m.Body)
		return
	}
	if c.reading {
		m.Body = New(journalBodies[index])
	}
	m.Body.Fields(c)
}

// JournalReply tells what became of each change, in their order.
//
//wire:message 72
type JournalReply struct {
	Results []JournalResult `wire:"JournalMax"`
}

// JournalResult is one of them. What is the error that it was refused with,
// Other for none. Gone says that Closed is no more, and the lease on it neither.
// Limited says that a limit on inodes counts for what was made: the client is to ask
// before it makes more in that directory. Object is where the data of a file that was made is, and Hint the name of the
// directory that it was made in, as in Entry, if the file before was not made in
// the same.
type JournalResult struct {
	What    ashlar.Kind
	Gone    bool
	Limited bool
	Object  Object
	Hint    string `wire:"HintMax"`
}

// GetJournalKinds asks which kinds of changes the leader takes in a Journal beside those
// that every release does; the first release does not know the question. Answer:
// JournalKinds.
//
//wire:message 78
type GetJournalKinds struct{}

// JournalKinds is the sum of such kinds.
//
//wire:message 79
type JournalKinds struct{ Kinds uint64 }

// Kinds of changes.
const (
	JournalLinks  = 1 << iota // Link
	JournalXattrs             // SetXattr and RemoveXattr
)

// ReserveInodes reserves N numbers for inodes, and their layers, that its client
// is going to make in the volume of Inode. Answer: ReserveInodesReply.
//
//wire:message 73 change
type ReserveInodes struct {
	Inode ashlar.Inode
	N     uint32
}

// ReserveInodesReply is the first of them.
//
//wire:message 74
type ReserveInodesReply struct {
	First ashlar.Inode
}

// RaiseLeases makes those of a session's leases exclusive that nobody else has
// or wants; it waits for none. What the session knows under them stays true.
// Answer: RaiseLeasesReply.
//
//wire:message 75
type RaiseLeases struct {
	Inodes []ashlar.Inode `wire:"RaiseMax"`
}

// RaiseLeasesReply names those that are exclusive now.
//
//wire:message 76
type RaiseLeasesReply struct {
	Inodes []ashlar.Inode `wire:"RaiseMax"`
}

// JournalCommit is a Journal followed by a Commit, in one log entry. The journal may
// only change attributes of the file that is committed. If the leader refuses any part, it applies
// nothing. Answer: Entry.
//
//wire:message 113 change
type JournalCommit struct {
	Journal Journal
	Commit  Commit
}

// Carries reports whether a change may be sent together with the commit.
func (m *Commit) Carries(j *Journaled) bool {
	switch j.Body.(type) {
	case *SetAttr, *SetXattr, *RemoveXattr:
		return j.Inode == m.Inode
	}
	return false
}

// expectedMax is the most names, and the most inodes, that one change depends on. A rename has
// two directories, a source and a target.
const expectedMax = 4

// Replay carries journalled changes whose session was lost before the leader had them. Other
// clients may have changed the namespace since, so each change has its preconditions in Expect, at
// the same index. The leader stops at the first change that it refuses, and answers ashlar.Stale
// for all later ones (I-7). Answer: JournalReply.
//
//wire:message 112 change
type Replay struct {
	Journal
	Expect []Expected `wire:"JournalMax"`
}

// Expected is the state that the client saw when it made a change.
type Expected struct {
	Names  []ExpectedName  `wire:"expectedMax"`
	Inodes []ExpectedInode `wire:"expectedMax"`
}

// ExpectedName is a directory entry. Inode is 0 if the name must be free.
type ExpectedName struct {
	Parent ashlar.Inode
	Name   string `wire:"nameMax"`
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
