package wire

import "github.com/ashlarfs/ashlar"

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
