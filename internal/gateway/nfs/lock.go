package nfs

import (
	"context"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The types of locks, as the RFC numbers them: some say that the client waits.
const (
	readLock, writeLock, readLockWait, writeLockWait = 1, 2, 3, 4
)

// locking stands for the locks that one owner has of a file.
type locking struct {
	number uint64
	owner  uint64 // by clientstate.Owner
	name   string // of the owner, for CB_NOTIFY_LOCK; empty in a state that was stored before 0.8.0
	open   *open
	seq    uint32 // 0 until one was granted; guarded by caller.mu

	mu    sync.RWMutex    // held while it is used, and taken to drop it
	ended context.Context // ends when it is to be dropped
	end   context.CancelFunc
}

func (l *locking) id(x *caller) stateID { return x.stateID(l.open.key, l.number, l.seq) }

func (l *locking) key() opened { return opened{l.open.key.ino, l.owner} }

// addLocking adds a state for an owner. mu must be held.
func (x *caller) addLocking(o *open, owner uint64, name string, number uint64) *locking {
	l := &locking{number: number, owner: owner, name: name, open: o}
	l.ended, l.end = context.WithCancel(x.ended)
	if o.locks == nil {
		o.locks = map[uint64]*locking{}
	}
	o.locks[owner], x.states[number] = l, l
	x.lockers[l.key()]++
	return l
}

// dropLocking removes one that has no locks and is not in use. mu must be held.
func (x *caller) dropLocking(l *locking) {
	if l.end(); x.states[l.number] != nil {
		delete(x.states, l.number)
		delete(l.open.locks, l.owner)
		if x.lockers[l.key()]--; x.lockers[l.key()] == 0 {
			delete(x.lockers, l.key())
		}
		x.record.Drop(l.number)
	}
}

// dropUngranted removes a state of which the client was never told, unless it is in use.
func (x *caller) dropUngranted(l *locking) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if l.seq == 0 && l.mu.TryLock() {
		defer l.mu.Unlock()
		x.dropLocking(l)
	}
}

// unlockAll gives up a state, and with the last that its owner has of the file the locks: they are one set.
func (x *caller) unlockAll(ctx context.Context, l *locking) error {
	l.end()
	l.mu.Lock()
	defer l.mu.Unlock()
	held, err := x.record.Holds(ctx, l.open.key.ino, l.owner) // first: who has locked by then is counted
	if err != nil || x.dropUnlessLast(l, held) {
		return err
	}
	if _, err := x.record.SetLock(ctx, span{0, wire.LockEnd}.lock(l.open.key.ino, l.owner, wire.Unlocked), wire.NFSEntry{}); err != nil {
		return err
	}
	x.dropUnlessLast(l, false)
	return nil
}

// dropUnlessLast removes a state unless it alone stands for locks that are held.
func (x *caller) dropUnlessLast(l *locking, held bool) (dropped bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if held && x.states[l.number] != nil && x.lockers[l.key()] == 1 {
		return false
	}
	x.dropLocking(l)
	return true
}

// span is bytes, the last included.
type span struct{ start, end uint64 }

// spanOf converts an offset and a length, where all ones are the end of every file.
func spanOf(off, n uint64) (span, status) {
	end := off + n - 1
	switch {
	case n == 0 || n != ^uint64(0) && end < off:
		return span{}, errInval
	case n == ^uint64(0):
		end = wire.LockEnd
	}
	if off > wire.LockEnd {
		return span{}, errInval
	}
	return span{off, min(end, wire.LockEnd)}, ok
}

func (s span) lock(ino ashlar.Inode, owner uint64, t wire.LockType) wire.Lock {
	return wire.Lock{Inode: ino, Class: wire.LockPOSIX, Type: t, Owner: owner, Start: s.start, End: s.end}
}

func lockType(kind uint32) wire.LockType {
	if kind == writeLock || kind == writeLockWait {
		return wire.Exclusive
	}
	return wire.Shared
}

func (c *compound) lock() status {
	kind, reclaim := c.r.Uint32(), c.r.Bool()
	off, n := c.r.Uint64(), c.r.Uint64()
	first := c.r.Bool()
	var id stateID
	var owner uint64
	var name []byte
	if first {
		c.r.Uint32()
		id = readStateID(c.r)
		c.r.Uint32()
		c.r.Uint64()
		name = c.r.Opaque(opaqueMax)
		owner = clientstate.Owner(name)
	} else {
		id = readStateID(c.r)
		c.r.Uint32()
	}
	if c.r.Err() != nil || kind < readLock || kind > writeLockWait {
		return errBadXDR
	}
	s, st := spanOf(off, n)
	switch {
	case st != ok:
		return st
	case reclaim:
		return errNoGrace
	}
	l, st := c.lockingOf(id, owner, string(name))
	if st != ok {
		return st
	}
	st = c.setLock(l, s.lock(c.cur.ino, l.owner, lockType(kind)), kind >= readLockWait)
	if l.mu.RUnlock(); st != ok && c.answerable() {
		c.session.caller.dropUngranted(l)
	}
	return st
}

// setLock sets or clears a lock, and answers the state id, or what is in the way.
func (c *compound) setLock(l *locking, want wire.Lock, wait bool) status {
	x := c.session.caller
	x.mu.Lock()
	first, access := l.seq == 0, l.open.access
	x.mu.Unlock()
	if want.Type == wire.Exclusive && access&wire.ShareWrite == 0 {
		return errOpenMode
	}
	var note wire.NFSEntry
	if first {
		if err := x.record.Log(c.ctx, l.open.number); err != nil {
			return c.statusOf(err)
		}
		note = l.note()
	}
	patience := x.stopWaiting(want)
	granted, err := x.record.SetLock(c.ctx, want, note)
	if err == nil && !granted && wait {
		granted, err = c.await(l, want, patience)
	}
	switch {
	case err != nil:
		return c.statusOf(err)
	case !granted:
		if st := c.denied(want); st != ok {
			return st
		}
		return c.inTheWay(&wire.TestLockReply{Lock: want}) // it was
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	l.seq = following(l.seq)
	c.writeStateID(l.id(x))
	return ok
}

// lockingOf returns, with its mu shared, the state that an id stands for. With an owner the id is that of the open file,
// and the state is made if need be.
func (c *compound) lockingOf(id stateID, owner uint64, name string) (*locking, status) {
	for x := c.session.caller; x.ended.Err() == nil; {
		o, l, st := c.stateOf(id)
		if st != ok {
			return nil, st
		}
		x.mu.Lock()
		switch {
		case o.closed || (owner == 0) == (l == nil):
			st = errBadStateID
		case l != nil:
		case o.locks[owner] != nil:
			l = o.locks[owner]
		case !c.s.mayAdd(len(x.states), statesMax):
			st = errDelay
		default:
			l = x.addLocking(o, owner, name, x.record.Number()<<accessBits)
		}
		x.mu.Unlock()
		if st != ok {
			return nil, st
		}
		if l.mu.RLock(); l.ended.Err() == nil {
			return l, ok
		}
		l.mu.RUnlock() // it was dropped meanwhile
	}
	return nil, errBadStateID
}

// denied tells what is in the way of a lock, if anything is.
func (c *compound) denied(want wire.Lock) status {
	r, err := c.record.TestLock(c.ctx, want)
	if err != nil || !r.Found {
		return c.statusOf(err)
	}
	return c.inTheWay(r)
}

func (c *compound) inTheWay(r *wire.TestLockReply) status {
	length := r.Lock.End - r.Lock.Start + 1
	if r.Lock.End == wire.LockEnd {
		length = ^uint64(0)
	}
	c.w.Uint64(r.Lock.Start)
	c.w.Uint64(length)
	if r.Lock.Type == wire.Exclusive {
		c.w.Uint32(writeLock)
	} else {
		c.w.Uint32(readLock)
	}
	c.w.Uint64(0) // no client of this server, for all that the one who asks may know
	c.w.Text(r.Client)
	return errDenied
}

func (c *compound) testLock() status {
	kind := c.r.Uint32()
	off, n := c.r.Uint64(), c.r.Uint64()
	c.r.Uint64()
	owner := clientstate.Owner(c.r.Opaque(opaqueMax))
	if c.r.Err() != nil || kind < readLock || kind > writeLockWait {
		return errBadXDR
	}
	s, st := spanOf(off, n)
	if st != ok {
		return st
	}
	if _, st := c.regular(); st != ok {
		return st
	}
	return c.denied(s.lock(c.cur.ino, owner, lockType(kind)))
}

func (c *compound) unlock() status {
	c.r.Uint32()
	c.r.Uint32()
	id := readStateID(c.r)
	off, n := c.r.Uint64(), c.r.Uint64()
	if c.r.Err() != nil {
		return errBadXDR
	}
	s, st := spanOf(off, n)
	if st != ok {
		return st
	}
	l, st := c.lockingOf(id, 0, "")
	if st != ok {
		return st
	}
	defer l.mu.RUnlock()
	return c.setLock(l, s.lock(c.cur.ino, l.owner, wire.Unlocked), false)
}
