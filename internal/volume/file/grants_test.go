package file_test

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// lockOf makes a lock of a process.
func lockOf(owner uint64, t wire.LockType, start, end uint64) wire.Lock {
	return wire.Lock{Class: wire.LockPOSIX, Owner: owner, Type: t, Start: start, End: end, PID: uint32(owner)}
}

// sets sets a lock that is to be granted, or not.
func sets(t tb, h *file.Handle, l wire.Lock, want bool) {
	t.Helper()
	granted, err := h.SetLock(ctx, l)
	if ok(t, err); granted != want {
		t.Fatalf("%+v: granted %v", l, granted)
	}
}

// asked is how many messages about locks the masters have had.
func asked(c *filetest.Cluster) int {
	return c.Count("SetLock") + c.Count("WaitLock") + c.Count("TestLock") + c.Count("DelegateLocks") + c.Count("ReturnLocks")
}

func TestWhoHasAFileAloneLocksItWithoutAsking(t *testing.T) {
	c := filetest.New()
	a, _ := newFS(c)
	h := create(t, a, "f")
	sets(t, h, lockOf(1, wire.Exclusive, 0, 9), true)
	before := asked(c)
	sets(t, h, lockOf(2, wire.Shared, 5, 20), false)
	sets(t, h, lockOf(2, wire.Shared, 10, 20), true)
	r, err := h.TestLock(ctx, lockOf(3, wire.Exclusive, 0, wire.LockEnd))
	if ok(t, err); !r.Found || r.Lock.PID != 1 || r.Lock.End != 9 {
		t.Errorf("in the way: %+v", r)
	}
	ok(t, h.WriteAt(ctx, []byte("written"), 0))
	for range 10 {
		sets(t, h, lockOf(1, wire.Unlocked, 0, wire.LockEnd), true)
		ok(t, h.WaitLock(ctx, lockOf(1, wire.Exclusive, 0, 9)))
		ok(t, h.WriteAt(ctx, []byte("over it"), 0))
	}
	if n := asked(c) - before; n > 0 || c.Count("Commit")+c.Count("Commits") > 1 {
		t.Errorf("%d messages about locks, and the file committed %d times after it grew once", n, c.Count("Commit")+c.Count("Commits"))
	}
	ok(t, h.Close(ctx))
}

// Somebody elsewhere may have been told, by other means than the file, that it is there.
func TestWhatWasWrittenUnderALockOutlivesTheClient(t *testing.T) {
	for _, give := range []wire.Lock{lockOf(1, wire.Unlocked, 0, wire.LockEnd), lockOf(1, wire.Shared, 0, 9)} {
		c := filetest.New()
		a, cl := newFS(c)
		b, _ := newFS(c)
		h := create(t, a, "f")
		for _, data := range []string{"written", "changed"} {
			sets(t, h, lockOf(1, wire.Exclusive, 0, 9), true)
			ok(t, h.WriteAt(ctx, []byte(data), 0))
			sets(t, h, give, true)
		}
		cl.Expire()
		g := open(t, b, "f", rw)
		got := make([]byte, 10)
		n, err := g.ReadAt(ctx, got, 0)
		if ok(t, err); string(got[:n]) != "changed" {
			t.Errorf("after %+v the file has %q", give, got[:n])
		}
		ok(t, g.Close(ctx))
		_ = h.Close(ctx)
	}
}

func TestLocksGrantedHereAreInTheWayOfOthers(t *testing.T) {
	c := filetest.New()
	a, _ := newFS(c)
	b, _ := newFS(c)
	h := create(t, a, "f")
	sets(t, h, lockOf(1, wire.Exclusive, 0, 9), true)
	sets(t, h, lockOf(2, wire.Shared, 20, 29), true)
	ok(t, h.WriteAt(ctx, []byte("written"), 0))
	sets(t, h, lockOf(1, wire.Unlocked, 0, 4), true)

	g := open(t, b, "f", rw)
	r, err := g.TestLock(ctx, lockOf(1, wire.Exclusive, 0, wire.LockEnd))
	if ok(t, err); !r.Found || r.Lock.PID != 1 || r.Lock.Start != 5 || r.Lock.End != 9 {
		t.Errorf("in the way: %+v", r)
	}
	sets(t, g, lockOf(1, wire.Shared, 9, 9), false)
	sets(t, g, lockOf(1, wire.Shared, 0, 4), true)
	if a := g.Attr(); a.Size != 7 {
		t.Errorf("a lock was granted of a file of %d bytes, 7 were written under the last", a.Size)
	}
	sets(t, g, lockOf(1, wire.Exclusive, 20, 20), false)
	sets(t, g, lockOf(1, wire.Shared, 20, 20), true)
	sets(t, h, lockOf(1, wire.Exclusive, 0, 0), false)
	done := make(chan error, 1)
	go func() { done <- g.WaitLock(ctx, lockOf(1, wire.Exclusive, 5, 9)) }()
	waitFor(t, "it is waited for", func() bool { return c.Count("WaitLock") > 0 })
	sets(t, h, lockOf(1, wire.Unlocked, 0, wire.LockEnd), true)
	ok(t, <-done)
	ok(t, g.Close(ctx))
	sets(t, h, lockOf(1, wire.Exclusive, 0, 9), true)
	ok(t, h.Close(ctx))
}

// Two processes of one client wait for each other, each in a file whose locks are granted
// there.
func TestWhoWaitsForALockGrantedHereIsSeenByTheMasters(t *testing.T) {
	c := filetest.New()
	a, _ := newFS(c)
	f, g := create(t, a, "f"), create(t, a, "g")
	sets(t, f, lockOf(1, wire.Exclusive, 0, 0), true)
	sets(t, g, lockOf(2, wire.Exclusive, 0, 0), true)
	done := make(chan error, 1)
	go func() { done <- f.WaitLock(ctx, lockOf(2, wire.Exclusive, 0, 0)) }()
	waitFor(t, "one waits", func() bool { return c.Count("WaitLock") > 0 })
	if err := g.WaitLock(ctx, lockOf(1, wire.Exclusive, 0, 0)); !errors.Is(err, ashlar.Deadlock) {
		t.Errorf("the second: %v", err)
	}
	ok(t, f.ReleaseOwner(ctx, 1))
	ok(t, <-done)

	soon, cancel := context.WithCancel(ctx)
	go cancel()
	if err := f.WaitLock(soon, lockOf(3, wire.Exclusive, 0, 0)); err == nil {
		t.Error("granted to two")
	}
	ok(t, f.Close(ctx))
	ok(t, g.Close(ctx))
}

func TestLocksGrantedHereGoWithTheSession(t *testing.T) {
	c := filetest.New()
	a, cl := newFS(c)
	b, _ := newFS(c)
	h, other := create(t, a, "f"), open(t, a, "f", rw)
	sets(t, h, lockOf(1, wire.Exclusive, 0, wire.LockEnd), true)
	sets(t, h, lockOf(1, wire.Exclusive, 0, 9), true)
	var g *file.Handle
	cl.ExpireWhile(func() {
		g = open(t, b, "f", rw)
		sets(t, g, lockOf(1, wire.Exclusive, 0, wire.LockEnd), true)
	})
	if _, err := h.SetLock(ctx, lockOf(1, wire.Shared, 0, 0)); !errors.Is(err, ashlar.IO) {
		t.Errorf("a handle that has lost a lock sets another: %v", err)
	}
	sets(t, other, lockOf(2, wire.Shared, 0, 0), false)
	ok(t, g.Close(ctx))
	sets(t, other, lockOf(2, wire.Shared, 0, 0), true)
	ok(t, other.Close(ctx))
	_ = h.Close(ctx)
}

func TestLocksThatTheMastersRefuseToTakeBackAreLost(t *testing.T) {
	c := filetest.New()
	a, cl := newFS(c)
	h := create(t, a, "f")
	sets(t, h, lockOf(1, wire.Exclusive, 0, 9), true)
	cl.SetFault(func(op string) error {
		if op == "ReturnLocks" {
			return ashlar.Stale
		}
		return nil
	})
	a.Recall(h.Inode(), wire.LeaseNone)
	if err := h.WriteAt(ctx, []byte("late"), 0); !errors.Is(err, ashlar.IO) {
		t.Errorf("got %v, want an I/O error", err)
	}
}

// lockedBytes is what locks mean: for every byte, owner and class, a type.
type lockedBytes map[lockedByte]wire.LockType

type lockedByte struct {
	client int
	class  wire.LockClass
	owner  uint64
	at     uint64
}

func (m lockedBytes) free(client int, l *wire.Lock) bool {
	for k, t := range m {
		mine := k.client == client && k.owner == l.Owner && k.class == l.Class
		if t != 0 && !mine && k.class.Meets(l.Class) && k.at >= l.Start && k.at <= l.End && (t == wire.Exclusive || l.Type == wire.Exclusive) {
			return false
		}
	}
	return true
}

// hurried is a clock of which a second is ten microseconds.
type hurried struct {
	clock.Clock
	began clock.Time
}

func (c hurried) Now() clock.Time { return clock.Time(100_000 * c.Clock.Now().Sub(c.began)) }

func (c hurried) AfterFunc(d time.Duration, f func()) (stop func() bool) {
	return c.Clock.AfterFunc(d/100_000, f)
}

// Owners of several clients lock and unlock a file at random while its leases go from one to
// the other: each is granted what a table of bytes says.
func TestRandomLocksOfSeveralClientsAgreeWithATableOfBytes(t *testing.T) {
	const clients, bytes = 3, 12
	returned := 0
	for seed := range uint64(40) {
		r := rand.New(rand.NewPCG(seed, 1))
		c, m := filetest.New(), lockedBytes{}
		var all [clients]*file.FS
		var sessions [clients]*filetest.Client
		var hs [clients]*file.Handle
		for k := range all {
			sessions[k] = c.Client()
			all[k] = file.New(file.Options{
				Meta: sessions[k], Data: sessions[k], Volume: c.Volume(), Lease: func() time.Duration { return time.Hour },
				WriteBehind: true, Clock: hurried{clock.Real, clock.Real.Now()},
			})
			if sessions[k].Attach(all[k]); k == 0 {
				hs[k] = create(t, all[k], "f")
				continue
			}
			hs[k] = open(t, all[k], "f", rw)
		}
		who := 0
		for step := range 300 {
			if r.IntN(8) == 0 { // it stays with one for a while
				who = r.IntN(clients)
			}
			if r.IntN(20) == 0 { // who is alone then
				for k := range m {
					_, err := hs[k.client].SetLock(ctx, wire.Lock{Class: k.class, Owner: k.owner, End: wire.LockEnd})
					ok(t, err)
				}
				clear(m)
			}
			switch r.IntN(30) {
			case 0:
				ok(t, hs[who].WriteAt(ctx, []byte{byte(step)}, r.Uint64N(bytes)))
			case 1:
				_, err := hs[who].ReadAt(ctx, make([]byte, bytes), 0)
				ok(t, err)
			case 2:
				all[who].Leases() // another leads
			case 3:
				_ = hs[who].Sync(ctx, false)
				sessions[who].Expire()
				maps.DeleteFunc(m, func(k lockedByte, _ wire.LockType) bool { return k.client == who })
				_ = hs[who].Close(ctx)
				hs[who] = open(t, all[who], "f", rw)
			}
			l := wire.Lock{Class: wire.LockClass(1 + r.IntN(3)), Owner: 1 + r.Uint64N(2), Type: wire.LockType(r.IntN(3)), Start: r.Uint64N(bytes)}
			if l.End = l.Start + r.Uint64N(bytes-l.Start); l.Class == wire.LockFlock {
				l.Start, l.End = 0, wire.LockEnd
			}
			free := l.Type == wire.Unlocked || m.free(who, &l)
			granted, err := hs[who].SetLock(ctx, l)
			if err != nil || granted != free {
				t.Fatalf("seed %d step %d, client %d: %+v: granted %v, %v; free is %v", seed, step, who, l, granted, err, free)
			}
			if !free && (l.Class != wire.LockFlock || m[lockedByte{who, l.Class, l.Owner, 0}] == l.Type) {
				continue
			} else if !free {
				l.Type = wire.Unlocked // to convert one is to give it up first
			}
			for at := range uint64(bytes) {
				if at >= l.Start && at <= l.End {
					m[lockedByte{who, l.Class, l.Owner, at}] = l.Type
				}
			}
		}
		for k := range hs {
			_ = hs[k].Close(ctx)
			ok(t, all[k].Close(ctx))
		}
		returned += c.Count("ReturnLocks")
	}
	if t.Logf("locks were returned %d times", returned); returned < 100 {
		t.Errorf("locks that were granted here were returned %d times: too few to tell anything", returned)
	}
}

// twice is a program that has opened a volume twice, in one session.
type twice [2]*file.FS

func (a twice) Recall(ino ashlar.Inode, keep wire.LeaseMode) wire.HeldLease {
	h, g := a[0].Recall(ino, keep), a[1].Recall(ino, keep)
	return wire.HeldLease{Inode: ino, Mode: max(h.Mode, g.Mode), Open: h.Open || g.Open}
}

func (a twice) Returned(inos []ashlar.Inode) {
	a[0].Returned(inos)
	a[1].Returned(inos)
}

func (a twice) Moving(wire.Moving) {}

func TestAVolumeThatIsOpenTwiceInOneSessionIsLockedOnce(t *testing.T) {
	c := filetest.New()
	cl := c.Client()
	var a twice
	for k := range a {
		a[k] = file.New(file.Options{Meta: cl, Data: cl, Volume: c.Volume(), Lease: func() time.Duration { return time.Hour }})
	}
	cl.Attach(a)
	h := create(t, a[0], "f")
	g := open(t, a[1], "f", rw)
	sets(t, g, lockOf(1, wire.Exclusive, 0, 0), true)
	sets(t, h, lockOf(2, wire.Exclusive, 0, 0), false)
	sets(t, h, lockOf(2, wire.Exclusive, 1, 1), true)
	sets(t, g, lockOf(1, wire.Exclusive, 1, 1), false)
	sets(t, g, lockOf(1, wire.Unlocked, 0, 0), true)
	sets(t, h, lockOf(2, wire.Exclusive, 0, 0), true)
	ok(t, h.Close(ctx))
	sets(t, g, lockOf(1, wire.Exclusive, 0, 9), true)
	ok(t, g.Close(ctx))
}
