package lock

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A reclaim needs the proof that L-6 demands.
func TestLocksAreReclaimedOnlyIfNoneWasGrantedSince(t *testing.T) {
	ino := inode(1)
	set := func(typ wire.LockType, at uint64) *wire.SetLock {
		return &wire.SetLock{Lock: wire.Lock{Inode: ino, Class: wire.LockPOSIX, Type: typ, Owner: 1, Start: at, End: at}}
	}
	claim := func(from ashlar.SessionID, at uint64) *wire.ReclaimLocks {
		ranges := wire.LockRanges{{Start: at, End: at, Type: wire.Exclusive}}
		return &wire.ReclaimLocks{Inode: ino, From: from, Held: []wire.OwnerLocks{{Class: wire.LockPOSIX, Owner: 1, Ranges: ranges}}}
	}
	sweep := func(now int64) func(*world) { return func(w *world) { SweepExpired(&w.mem, now, 0, 8) } }
	for name, c := range map[string]struct {
		before, after func(*world) // the release of session 1
		closed        bool
		want          bool
	}{
		"nothing happens":        {want: true},
		"another lock is kept":   {before: func(w *world) { w.do(2, set(wire.Shared, 9)) }, want: true},
		"another is given up":    {before: func(w *world) { w.do(2, set(wire.Shared, 9)) }, after: func(w *world) { w.do(2, set(wire.Unlocked, 9)) }, want: true},
		"an early sweep":         {after: sweep(int64(ReclaimTime)), want: true},
		"a late sweep":           {after: sweep(2 * int64(ReclaimTime))},
		"the session was closed": {closed: true},
		"a brief lock":           {after: func(w *world) { w.do(2, set(wire.Shared, 0)); w.do(2, set(wire.Unlocked, 0)) }},
		"a waiter": {
			before: func(w *world) { w.do(2, &wire.WaitLock{ID: 1, Lock: set(wire.Shared, 0).Lock}) },
			after:  func(w *world) { w.do(2, set(wire.Unlocked, 0)) },
		},
		"a delegation":     {after: func(w *world) { w.do(2, &wire.DelegateLocks{Inode: ino}); w.do(2, &wire.ReturnLocks{Inode: ino}) }},
		"a reclaim before": {after: func(w *world) { w.do(2, &wire.ReclaimLocks{Inode: ino, From: 1}) }},
		"a lock that was not held": {before: func(w *world) {
			w.do(1, set(wire.Exclusive, 9))
			w.do(1, set(wire.Unlocked, 0))
			w.do(2, set(wire.Shared, 0))
		}},
	} {
		w := newWorld()
		w.do(1, set(wire.Exclusive, 0))
		if c.before != nil {
			c.before(w)
		}
		if got := w.do(3, claim(1, 0)); !strings.Contains(got, "has not been fenced") {
			t.Errorf("%s: before the release: %s", name, got)
		}
		env := w.env()
		env.Expired = func(ashlar.SessionID) bool { return !c.closed }
		if _, _, err := Release(&w.mem, env, 1, 8); err != nil {
			t.Fatal(err)
		}
		if w.settle(nil, nil); c.after != nil {
			c.after(w)
		}
		if got := w.do(3, claim(4, 0)); got == "granted\n" {
			t.Errorf("%s: granted for a session that held nothing", name)
		}
		reply, _, _, err := Evaluate(&w.mem, env, &Call{Session: 3, Body: claim(1, 0)})
		if got := w.settle(reply, err); (got == "granted\n") != c.want || err != nil {
			t.Errorf("%s: %s", name, got)
		}
		if held := Holds(&w.mem, 3, ino, 1); held != c.want || held != (Files(&w.mem, 3) == 1) {
			t.Errorf("%s: the lock is held: %v", name, held)
		}
	}
}
