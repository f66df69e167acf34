package wire

import "github.com/ashlarfs/ashlar"

// LockDelegate is the owner of the two locks, one of each family, that stand at the masters
// for all that a session grants of a file by itself. Its own owners have other numbers.
const LockDelegate = 1<<64 - 1

// DelegatedMax is the most ranges of a file that a session grants by itself.
const DelegatedMax = 4096

// DelegateLocks asks that the session grant the locks of a file by itself, from then on
// until it sends ReturnLocks. It is asked for them by a recall of its lease on the file,
// be it one that leaves it all that it has, and returns them before it answers that.
// Answer: DelegatedLocks. Masters of e0b5218 do not know it.
//
//wire:message 220 change
type DelegateLocks struct {
	Inode ashlar.Inode
}

// OwnerLocks is what an owner of the session has locked of a file.
type OwnerLocks struct {
	Class  LockClass
	Owner  uint64
	Ranges LockRanges
}

func (o *OwnerLocks) Fields(c *Codec) {
	U8(c, &o.Class)
	U64(c, &o.Owner)
	o.Ranges.Fields(c)
	if c.reading && c.err == nil && (o.Class < LockPOSIX || o.Class > LockFlock || len(o.Ranges) == 0) {
		c.Fail("invalid lock owner record with %d ranges and class %d", len(o.Ranges), o.Class)
	}
}

// DelegatedLocks tells whether that is so: not if another session holds or wants a lock of the
// file. Held is what the session has locked of it.
//
//wire:message 221
type DelegatedLocks struct {
	Granted bool
	Held    []OwnerLocks `wire:"DelegatedMax"`
}

// ReturnLocks has the masters grant a file's locks again. Held is what the session has locked
// of it by then. Answer: Empty.
//
//wire:message 222 change
type ReturnLocks struct {
	Inode ashlar.Inode
	Held  []OwnerLocks `wire:"DelegatedMax"`
}
