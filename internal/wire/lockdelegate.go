package wire

import "github.com/ashlarfs/ashlar"

const (
	kindDelegateLocks  Kind = 220
	kindDelegatedLocks Kind = 221
	kindReturnLocks    Kind = 222
)

var (
	_ = registerChange[DelegateLocks]()
	_ = register[DelegatedLocks]()
	_ = registerChange[ReturnLocks]()
)

// LockDelegate is the owner of the two locks, one of each family, that stand at the masters
// for all that a session grants of a file by itself. Its own owners have other numbers.
const LockDelegate = 1<<64 - 1

// DelegatedMax is the most ranges of a file that a session grants by itself.
const DelegatedMax = 4096

// DelegateLocks asks that the session grant the locks of a file by itself, from then on
// until it sends ReturnLocks. It is asked for them by a recall of its lease on the file,
// be it one that leaves it all that it has, and returns them before it answers that.
// Answer: DelegatedLocks. Masters of e0b5218 do not know it.
type DelegateLocks struct {
	Inode ashlar.Inode
}

// Kind implements Message.
func (*DelegateLocks) Kind() Kind { return kindDelegateLocks }

// Fields implements Message.
func (m *DelegateLocks) Fields(c *Codec) { U64(c, &m.Inode) }

// OwnerLocks is what an owner of the session has locked of a file.
type OwnerLocks struct {
	Class  LockClass
	Owner  uint64
	Ranges LockRanges
}

func ownerLocks(c *Codec, o *OwnerLocks) {
	U8(c, &o.Class)
	U64(c, &o.Owner)
	CodeLockRanges(c, &o.Ranges)
	if c.reading && c.err == nil && (o.Class < LockPOSIX || o.Class > LockFlock || len(o.Ranges) == 0) {
		c.Fail("invalid lock owner record with %d ranges and class %d", len(o.Ranges), o.Class)
	}
}

// DelegatedLocks tells whether that is so: not if another session holds or wants a lock of the
// file. Held is what the session has locked of it.
type DelegatedLocks struct {
	Granted bool
	Held    []OwnerLocks
}

// Kind implements Message.
func (*DelegatedLocks) Kind() Kind { return kindDelegatedLocks }

// Fields implements Message.
func (m *DelegatedLocks) Fields(c *Codec) {
	Bool(c, &m.Granted)
	List(c, &m.Held, DelegatedMax, ownerLocks)
}

// ReturnLocks has the masters grant a file's locks again. Held is what the session has locked
// of it by then. Answer: Empty.
type ReturnLocks struct {
	Inode ashlar.Inode
	Held  []OwnerLocks
}

// Kind implements Message.
func (*ReturnLocks) Kind() Kind { return kindReturnLocks }

// Fields implements Message.
func (m *ReturnLocks) Fields(c *Codec) {
	U64(c, &m.Inode)
	List(c, &m.Held, DelegatedMax, ownerLocks)
}
