package wire

import "github.com/ashlarfs/ashlar"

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
