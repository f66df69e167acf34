package wire

import (
	"slices"

	"github.com/ashlarfs/ashlar"
)

// codeFileLock codes a lock and checks it.
//
//	+-------+-------+------+-------+-------+-------+-------+
//	| inode | class | type | owner | start | end   | pid   |
//	| u64   | u8    | u8   | u64   | u64   | u64   | u32   |
//	+-------+-------+------+-------+-------+-------+-------+
func codeFileLock(c *Codec, l *Lock) {
	U64(c, &l.Inode)
	U8(c, &l.Class)
	U8(c, &l.Type)
	U64(c, &l.Owner)
	U64(c, &l.Start)
	U64(c, &l.End)
	U32(c, &l.PID)
	if c.reading && c.err == nil {
		switch {
		case l.Class < LockPOSIX || l.Class > LockFlock:
			c.Fail("unknown lock class %d", l.Class)
		case l.Type > Exclusive:
			c.Fail("unknown lock type %d", l.Type)
		case l.Start > l.End || l.End > LockEnd:
			c.Fail("invalid lock range from byte %d to byte %d", l.Start, l.End)
		}
	}
}

// SetLock sets, changes or, with type Unlocked, clears the lock of a range, at
// once or not at all. What the owner held of the range is replaced, and what
// it held beside it stays. Answer: LockReply.
//
//wire:message 208 change
type SetLock struct {
	Lock Lock
}

// LockReply tells whether a lock was granted; if not, somebody else's is in
// the way. A grant comes with the file as it is then, as one entry: what others
// wrote before they let go of the lock is in its version.
//
//wire:message 209
type LockReply struct {
	Granted bool
	Entries []Entry `wire:"1"`
}

// WaitLock is SetLock that waits: it is answered when the lock is granted, with
// LockReply. It carries no sequence: asked again under the same ID, as after a
// change of leader, it takes effect once, because an owner's lock can be set
// only once. With Cancel it ends the wait of that ID and says whether the lock
// was granted before; it is not granted afterwards.
//
//	+-----+--------+------+
//	| id  | cancel | lock |
//	| u64 | u8     |      |
//	+-----+--------+------+
//
// IDs of a session rise.
//
//wire:message 210
type WaitLock struct {
	ID     uint64
	Cancel bool
	Lock   Lock
}

// TestLock asks what keeps a lock from being granted. Answer: TestLockReply.
//
//wire:message 211
type TestLock struct {
	Lock Lock
}

// TestLockReply is the first lock in the way, if any: whose it is by session,
// and by the name that the session gave itself.
//
//wire:message 212
type TestLockReply struct {
	Found   bool
	Lock    Lock
	Session ashlar.SessionID
	Client  string
}

func (m *TestLockReply) Fields(c *Codec) {
	Bool(c, &m.Found)
	U64(c, &m.Lock.Inode)
	U8(c, &m.Lock.Class)
	U8(c, &m.Lock.Type)
	U64(c, &m.Lock.Owner)
	U64(c, &m.Lock.Start)
	U64(c, &m.Lock.End)
	U32(c, &m.Lock.PID)
	U64(c, &m.Session)
	Text(c, &m.Client, textMax)
}

// LockRangesMax is the most ranges that one owner holds of an inode.
const LockRangesMax = 4096

// LockRange is a locked range, both ends included.
type LockRange struct {
	Start, End uint64
	Type       LockType
	PID        uint32
	Since      int64 // operation time at which it was granted
}

// LockRanges is what an owner has locked of an inode: in order, without overlaps, and two
// that touch differ in type or process.
type LockRanges []LockRange

// Fields codes ranges and checks them.
func (l *LockRanges) Fields(c *Codec) {
	List(c, (*[]LockRange)(l), LockRangesMax, func(c *Codec, e *LockRange) {
		U64(c, &e.Start)
		U64(c, &e.End)
		U8(c, &e.Type)
		U32(c, &e.PID)
		I64(c, &e.Since)
	})
	if !c.Reading() || c.Err() != nil {
		return
	}
	for i, e := range *l {
		if e.Type != Shared && e.Type != Exclusive || e.Start > e.End || i > 0 && (*l)[i-1].End >= e.Start {
			c.Fail("invalid locked range %d: bytes %d to %d, type %d", i, e.Start, e.End, e.Type)
			return
		}
	}
}

// Lay returns the ranges of an owner after n was laid over them: what they had
// of its range is replaced, or with type Unlocked removed, and ranges that
// touch and are alike become one. It does not change l.
func (l LockRanges) Lay(n LockRange) LockRanges {
	out := make(LockRanges, 0, len(l)+2)
	placed := n.Type == Unlocked
	for _, r := range l {
		if r.Start > n.End && !placed {
			out, placed = out.join(n), true
		}
		if r.End < n.Start || r.Start > n.End {
			out = out.join(r)
			continue
		}
		if r.Start <= n.Start && r.End >= n.End && r.Type == n.Type && r.PID == n.PID {
			return l // it has it already
		}
		if r.Start < n.Start {
			left := r
			left.End = n.Start - 1
			out = out.join(left)
		}
		if r.End > n.End {
			if !placed {
				out, placed = out.join(n), true
			}
			right := r
			right.Start = n.End + 1
			out = out.join(right)
		}
	}
	if !placed {
		out = out.join(n)
	}
	return out
}

// join appends a range that begins after the last one ends.
func (l LockRanges) join(r LockRange) LockRanges {
	if k := len(l) - 1; k >= 0 && l[k].End+1 == r.Start && l[k].Type == r.Type && l[k].PID == r.PID {
		l[k].End, l[k].Since = r.End, min(l[k].Since, r.Since)
		return l
	}
	return append(l, r)
}

// Meets returns the first range that keeps others from locking [start, end]
// with a type, and whether there is one.
func (l LockRanges) Meets(start, end uint64, t LockType) (LockRange, bool) {
	k, _ := slices.BinarySearchFunc(l, start, func(r LockRange, at uint64) int {
		if r.End < at {
			return -1
		}
		return 1
	})
	for ; k < len(l) && l[k].Start <= end; k++ {
		if t == Exclusive || l[k].Type == Exclusive {
			return l[k], true
		}
	}
	return LockRange{}, false
}

// Exclusive tells whether any of [start, end] is locked exclusively.
func (l LockRanges) Exclusive(start, end uint64) bool {
	_, ok := l.Meets(start, end, Shared)
	return ok
}

// Covers tells whether all of [start, end] is locked with exactly a type.
func (l LockRanges) Covers(start, end uint64, t LockType) bool {
	for _, r := range l {
		if r.End < start {
			continue
		}
		if r.Start > start || r.Type != t {
			return false
		}
		if r.End >= end {
			return true
		}
		start = r.End + 1
	}
	return false
}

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

// ReclaimLocks asks for the locks of a file that the client held in the expired session From. All
// are granted if no lock of the file was granted since that session's locks were released;
// otherwise none is. With an empty Held it only asks that question. The error is Busy until they
// are released. Answer: LockReply, without an entry. Masters of 2b1f72a do not know it.
//
//wire:message 223 change
type ReclaimLocks struct {
	Inode ashlar.Inode
	From  ashlar.SessionID
	Held  []OwnerLocks `wire:"DelegatedMax"`
}

// Exclusive reports whether any of the locks is exclusive.
func (m *ReclaimLocks) Exclusive() bool {
	for _, o := range m.Held {
		if o.Ranges.Exclusive(0, LockEnd) {
			return true
		}
	}
	return false
}

// Limits of named locks.
const (
	// LockNameMax is the longest name of a lock, in bytes.
	LockNameMax = 255
	// LockValueMax is the largest value block, in bytes.
	LockValueMax = 64
	// locksMax bounds an answer to ListLocks: a page, the ranges of the holder
	// that ends it, and who waits there.
	locksMax = 16384
)

// SetName acquires a named lock, converts it to another mode or, with NoLock,
// gives it up, at once or not at all. Answer: NameReply.
//
//	+------+--------+------+-----------+-------+
//	| name | holder | mode | set value | value |
//	| text | u64    | u8   | u8        | blob  |
//	+------+--------+------+-----------+-------+
//
// Holder tells the holders of one session apart. SetValue writes the value
// block; only who holds the lock in PW or EX and asks for no more may.
//
//wire:message 213 change
type SetName struct {
	Name     string `wire:"LockNameMax"`
	Holder   uint64
	Mode     LockMode
	SetValue bool
	Value    []byte `wire:"LockValueMax"`
}

func codeLockMode(c *Codec, m *LockMode) {
	U8(c, m)
	if c.reading && c.err == nil && *m > EX {
		c.Fail("unknown lock mode %d", *m)
	}
}

// NameReply is the mode that the holder has now, which without Granted is the
// one it had before, and the value block. The value is not valid if somebody
// was lost who held the lock in PW or EX and may have been about to write it.
//
//wire:message 214
type NameReply struct {
	Granted bool
	Mode    LockMode
	Valid   bool
	Value   []byte `wire:"LockValueMax"`
}

// WaitName is SetName that waits, as WaitLock is for SetLock.
//
//wire:message 215
type WaitName struct {
	ID     uint64
	Cancel bool
	Want   SetName
}

// WatchName is answered when the holder's lock keeps somebody waiting, or is
// held no more. Answer: WatchNameReply.
//
//wire:message 216
type WatchName struct {
	Name   string `wire:"LockNameMax"`
	Holder uint64
}

// WatchNameReply is the mode that the lock is held in, and the one that
// somebody waits for.
//
//wire:message 217
type WatchNameReply struct {
	Held   LockMode
	Wanted LockMode
}

// ListLocks asks for locks, named ones first, and who waits for each. After is
// the Next of the page before. Answer: ListLocksReply.
//
//wire:message 218
type ListLocks struct {
	After []byte `wire:"textMax"`
	Limit uint32
}

func codeLockStatus(c *Codec, s *LockStatus) {
	Text(c, &s.Name, LockNameMax)
	codeLockMode(c, &s.Mode)
	Blob(c, &s.Value, LockValueMax)
	Bool(c, &s.Valid)
	Text(c, &s.Path, HintMax)
	U64(c, &s.Lock.Inode)
	U8(c, &s.Lock.Class)
	U8(c, &s.Lock.Type)
	U64(c, &s.Lock.Owner)
	U64(c, &s.Lock.Start)
	U64(c, &s.Lock.End)
	U32(c, &s.Lock.PID)
	Bool(c, &s.Waiting)
	U64(c, &s.Session)
	Text(c, &s.Client, textMax)
	U64(c, &s.Holder)
	I64(c, &s.Since)
}

// ListLocksReply is a page of locks; Next is nil on the last.
//
//wire:message 219
type ListLocksReply struct {
	Locks []LockStatus `wire:"locksMax"`
	Next  []byte       `wire:"textMax"`
}
