package file_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// bothGrantors runs a test with locks that the client grants, and with locks that the masters do.
// h has written "one;two;three;", of which the last word is buffered. It has locked bytes 0 to 9
// and 25 to 29 exclusively, and 30 to 39 shared.
func bothGrantors(t *testing.T, test func(t *testing.T, c *filetest.Cluster, cl *filetest.Client, h *file.Handle, b *file.FS)) {
	for _, name := range []string{"delegated", "returned"} {
		t.Run(name, func(t *testing.T) {
			c := filetest.New()
			a, cl := newFS(c)
			b, _ := newFS(c)
			h := syncedLog(t, a)
			sets(t, h, lockOf(1, wire.Exclusive, 0, 9), true)
			if name == "returned" {
				sets(t, open(t, b, "f", rw), lockOf(1, wire.Shared, 0, 0), false)
			}
			sets(t, h, lockOf(1, wire.Exclusive, 20, 29), true)
			sets(t, h, lockOf(2, wire.Shared, 30, 39), true)
			sets(t, h, lockOf(1, wire.Unlocked, 20, 24), true)
			ok(t, h.WriteAt(ctx, []byte("three;"), 8))
			test(t, c, cl, h, b)
		})
	}
}

func TestLocksSurviveALostSessionIfNobodyTookOne(t *testing.T) {
	bothGrantors(t, func(t *testing.T, _ *filetest.Cluster, cl *filetest.Client, h *file.Handle, b *file.FS) {
		cl.Expire()
		ok(t, h.Sync(ctx, false))
		cl.ExpireWhile(func() { contents(t, open(t, b, "f", file.Read)) })
		ok(t, h.Sync(ctx, false))
		g := open(t, b, "f", rw)
		if got := contents(t, g); string(got) != "one;two;three;" {
			t.Errorf("the file has %q", got)
		}
		g = open(t, b, "f", rw)
		sets(t, g, lockOf(1, wire.Shared, 9, 9), false)
		sets(t, g, lockOf(1, wire.Exclusive, 10, 24), true)
		sets(t, g, lockOf(1, wire.Shared, 25, 25), false)
		sets(t, g, lockOf(1, wire.Exclusive, 30, 30), false)
		sets(t, g, lockOf(1, wire.Shared, 30, 30), true)
		ok(t, h.Close(ctx))
		sets(t, g, lockOf(1, wire.Exclusive, 0, wire.LockEnd), true)
	})
}

// I-7
func TestLocksAndWritesAreLostIfAnotherClientLockedOrChangedTheFile(t *testing.T) {
	for name, meanwhile := range map[string]func(*testing.T, *filetest.Cluster, *file.FS){
		"read under a lock": func(t *testing.T, _ *filetest.Cluster, b *file.FS) {
			g := open(t, b, "f", file.Read)
			sets(t, g, lockOf(1, wire.Shared, 0, 0), true)
			ok(t, g.Close(ctx))
		},
		"written without a lock": func(t *testing.T, _ *filetest.Cluster, b *file.FS) { overwrite(t, b, "ONE;")() },
	} {
		t.Run(name, func(t *testing.T) {
			bothGrantors(t, func(t *testing.T, c *filetest.Cluster, cl *filetest.Client, h *file.Handle, b *file.FS) {
				cl.ExpireWhile(func() { meanwhile(t, c, b) })
				_, read := h.ReadAt(ctx, make([]byte, 1), 0)
				_, lock := h.SetLock(ctx, lockOf(1, wire.Exclusive, 0, 9))
				for k, err := range []error{read, lock, h.WriteAt(ctx, []byte("late"), 0), h.Truncate(ctx, 0), h.Sync(ctx, false)} {
					if !errors.Is(err, ashlar.IO) {
						t.Errorf("call %d: got %v, want an I/O error", k, err)
					}
				}
				g := open(t, b, "f", rw)
				sets(t, g, lockOf(1, wire.Exclusive, 0, wire.LockEnd), true)
				if got := contents(t, g); len(got) != len("one;two;") {
					t.Errorf("the file has %q", got)
				}
			})
		})
	}
}

func TestAHandleThatHoldsNoLockAnyMoreOutlivesTheLocksOfOthers(t *testing.T) {
	bothGrantors(t, func(t *testing.T, _ *filetest.Cluster, cl *filetest.Client, h *file.Handle, b *file.FS) {
		sets(t, h, lockOf(1, wire.Unlocked, 0, wire.LockEnd), true)
		sets(t, h, lockOf(2, wire.Unlocked, 0, wire.LockEnd), true)
		cl.ExpireWhile(func() {
			g := open(t, b, "f", rw)
			sets(t, g, lockOf(1, wire.Exclusive, 0, 9), true)
			ok(t, g.Close(ctx))
		})
		sets(t, h, lockOf(1, wire.Exclusive, 0, 9), true)
		ok(t, h.Close(ctx))
	})
}

// The client grants the unlock before it learns that the session has expired.
func TestALockThatIsGivenUpAfterItWasLostIsReported(t *testing.T) {
	c := filetest.New()
	b, _ := newFS(c)
	cl := c.Client()
	var paused atomic.Bool
	a := file.New(file.Options{Meta: cl, Data: cl, Volume: c.Volume(), Lease: func() time.Duration {
		if paused.Load() {
			return 0
		}
		return time.Hour
	}})
	cl.Attach(a)
	h := create(t, a, "f")
	sets(t, h, lockOf(1, wire.Shared, 0, 9), true)
	cl.ExpireWhile(func() {
		paused.Store(true)
		defer paused.Store(false)
		sets(t, open(t, b, "f", rw), lockOf(1, wire.Exclusive, 0, 9), true)
		sets(t, h, lockOf(1, wire.Unlocked, 0, 9), true)
	})
	if err := h.Sync(ctx, false); !errors.Is(err, ashlar.IO) {
		t.Errorf("got %v, want an I/O error", err)
	}
}

// interrupted loses its session between the next request of a kind and its answer.
type interrupted struct {
	*filetest.Client
	at        atomic.Uint32
	meanwhile func()
}

func (m *interrupted) DoIn(ctx context.Context, in ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) error {
	err := m.Client.DoIn(ctx, in, cred, body, reply)
	if m.at.CompareAndSwap(uint32(body.Kind()), 0) {
		m.ExpireWhile(m.meanwhile)
	}
	return err
}

// A grant of the expired session must not count in the next one.
func TestALockRequestThatMeetsALostSessionIsMadeAgain(t *testing.T) {
	for _, taken := range []bool{false, true} {
		for _, at := range []wire.Message{&wire.DelegateLocks{}, &wire.SetLock{}} {
			c := filetest.New()
			b, _ := newFS(c)
			m := &interrupted{Client: c.Client()}
			a := file.New(file.Options{Meta: m, Data: m, Volume: c.Volume(), Lease: func() time.Duration { return time.Hour }})
			m.Attach(a)
			h, g := create(t, a, "f"), open(t, b, "f", rw)
			if _, undelegated := at.(*wire.SetLock); undelegated {
				sets(t, g, lockOf(1, wire.Shared, 50, 50), true)
			}
			m.meanwhile = func() {
				if taken {
					sets(t, g, lockOf(1, wire.Shared, 0, 0), true)
				}
			}
			ok(t, h.Own(ctx, 0, 0)) // only a client with a lease asks for the delegation
			m.at.Store(uint32(at.Kind()))
			sets(t, h, lockOf(1, wire.Exclusive, 0, 9), !taken)
			sets(t, g, lockOf(1, wire.Shared, 0, 0), taken)
			if m.at.Load() != 0 {
				t.Errorf("%T was not sent", at)
			}
		}
	}
}

func TestLocksSurviveASessionThatIsLostDuringTheirRecovery(t *testing.T) {
	c := filetest.New()
	b, _ := newFS(c)
	m := &interrupted{Client: c.Client(), meanwhile: func() {}}
	a := file.New(file.Options{Meta: m, Data: m, Volume: c.Volume(), Lease: func() time.Duration { return time.Hour }})
	m.Attach(a)
	h := syncedLog(t, a)
	sets(t, h, lockOf(1, wire.Exclusive, 0, 9), true)
	m.at.Store(uint32(new(wire.ReclaimLocks).Kind()))
	m.Expire()
	ok(t, h.Sync(ctx, false))
	sets(t, open(t, b, "f", rw), lockOf(1, wire.Shared, 0, 0), false)
	if n := c.Count("ReclaimLocks"); n != 2 {
		t.Errorf("the locks were reclaimed %d times, want 2", n)
	}
}
