package wire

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
