package master

import (
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// delegate has a holder grant the locks of a file by itself.
func (h *holder) delegate(ino ashlar.Inode) {
	h.c.t.Helper()
	var r wire.DelegatedLocks
	if h.c.do(h.Conn, &wire.DelegateLocks{Inode: ino}, &r); !r.Granted {
		h.c.t.Fatal("the locks of a file that nobody else has locked are not delegated")
	}
}

// returnLocks waits until a holder is asked for locks, and returns them with one that is held.
// It keeps its lease.
func (h *holder) returnLocks(ino ashlar.Inode) {
	h.c.t.Helper()
	eventually(h.c.t, "locks are asked for", func() bool { return len(h.asked()) > 0 })
	held := wire.OwnerLocks{Class: wire.LockPOSIX, Owner: 1, Ranges: wire.LockRanges{{End: 9, Type: wire.Exclusive, PID: 5}}}
	h.c.do(h.Conn, &wire.ReturnLocks{Inode: ino, Held: []wire.OwnerLocks{held}}, nil)
	h.give(ino, wire.LeaseExclusive, true)
}

// Whoever asks for a lock of a file of which another session grants them finds what is held
// there, and nothing else in the way.
func TestLocksThatASessionGrantsAreKnownToWhoAsks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, h, other, _, file := leased(t)
		ino := file.Attr.Inode
		asks := func(what string, m, reply wire.Message) {
			t.Helper()
			h.delegate(ino)
			done := make(chan error, 1)
			ctx := c.ctx()
			go func() { done <- other.Do(ctx, root, m, reply) }()
			h.returnLocks(ino)
			ended(t, what, done)
		}
		l := whole(ino, wire.Shared)
		var r wire.LockReply
		if asks("a lock", &wire.SetLock{Lock: l}, &r); r.Granted {
			t.Error("granted to two")
		}
		var test wire.TestLockReply
		if asks("a test", &wire.TestLock{Lock: l}, &test); !test.Found || test.Lock.PID != 5 || test.Lock.End != 9 || test.Client != "holder" {
			t.Errorf("in the way: %+v", test)
		}
		var list wire.ListLocksReply
		if asks("a list", &wire.ListLocks{Limit: 10}, &list); len(list.Locks) != 1 || list.Locks[0].Lock.PID != 5 {
			t.Errorf("listed: %+v", list.Locks)
		}
		h.delegate(ino)
		c.do(h.Conn, &wire.ReturnLeases{Leases: []wire.HeldLease{{Inode: ino}}}, nil) // as with a file that is removed
		if c.do(other, &wire.ListLocks{Limit: 10}, &list); len(list.Locks) > 0 {
			t.Errorf("listed of a session that has left the file: %+v", list.Locks)
		}
		h.ask(wire.LeaseExclusive, &wire.AcquireLease{Inode: ino, Mode: wire.LeaseExclusive})
		held := wire.OwnerLocks{Class: wire.LockPOSIX, Owner: 1, Ranges: wire.LockRanges{{End: 9, Type: wire.Exclusive, PID: 5}}}
		c.do(h.Conn, &wire.ReturnLocks{Inode: ino, Held: []wire.OwnerLocks{held}}, nil)
		if l.Start = 10; !c.set(other, l) {
			t.Error("a range that nobody has locked is refused")
		}
		c.set(other, whole(ino, wire.Unlocked))

		h.delegate(ino)
		ctx, waiting := c.ctx(), make(chan error, 1)
		go func() {
			waiting <- other.Do(ctx, root, &wire.WaitLock{ID: 1, Lock: whole(ino, wire.Exclusive)}, &wire.LockReply{})
		}()
		h.returnLocks(ino)
		eventually(t, "it waits", func() bool { return c.waiters() == 1 })
		h.ask(wire.LeaseExclusive, &wire.AcquireLease{Inode: ino, Mode: wire.LeaseExclusive}) // to write under the lock
		pending(t, "the waiter", waiting)
		c.set(h.Conn, whole(ino, wire.Unlocked))
		ended(t, "the waiter", waiting)
	})
}

// I-7: locks that a session grants outlive the leader, and go when it is lost and fenced. A
// list does not wait for that.
func TestLocksThatALostSessionGrantedGoOnceItIsFenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, h, other, _, file := leased(t)
		ino := file.Attr.Inode
		h.delegate(ino)
		c.kill(c.leader().name)
		var r wire.LockReply
		setting := make(chan error, 1)
		ctx := c.ctx()
		go func() { setting <- other.Do(ctx, root, &wire.SetLock{Lock: whole(ino, wire.Shared)}, &r) }()
		h.returnLocks(ino)
		if ended(t, "after a change of leader", setting); r.Granted {
			t.Error("granted to two")
		}
		h.delegate(ino)
		h.vanish()
		waiting := make(chan error, 1)
		go func() {
			waiting <- other.Do(ctx, root, &wire.WaitLock{ID: 1, Lock: whole(ino, wire.Exclusive)}, &wire.LockReply{})
		}()
		var list wire.ListLocksReply
		if c.do(other, &wire.ListLocks{Limit: 10}, &list); len(list.Locks) == 0 || list.Locks[0].Client != "holder" {
			t.Errorf("listed: %+v", list.Locks)
		}
		pending(t, "whoever wants a lock", waiting)
		ended(t, "once it is fenced", waiting)
	})
}
