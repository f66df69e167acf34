package file_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// lockWait is a file that a soft mount and another client have open. The other client has locked bytes 0 and 7.
type lockWait struct {
	*testing.T
	conn        *filetest.Client
	soft, other *file.Handle
}

func byteRange(typ wire.LockType, start, end uint64) wire.Lock {
	return wire.Lock{Class: wire.LockOFD, Type: typ, Owner: 1, Start: start, End: end}
}

func (w lockWait) set(h *file.Handle, typ wire.LockType, start, end uint64) {
	w.Helper()
	if granted, err := h.SetLock(ctx, byteRange(typ, start, end)); err != nil || !granted {
		w.Fatalf("the lock was not granted: %v", err)
	}
}

// interrupt cancels a wait for bytes 0 to 5 during a partition, which lasts until reconnect is called.
func (w lockWait) interrupt(typ wire.LockType) (reconnect func()) {
	waiting, cancel := context.WithCancel(ctx)
	done := make(chan error)
	go func() { done <- w.soft.WaitLock(waiting, byteRange(typ, 0, 5)) }()
	synctest.Wait()
	resume := w.conn.Hang()
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		w.Fatalf("the interrupted wait returned %v", err)
	}
	return func() { resume(); synctest.Wait() }
}

// want compares the soft mount's locks, with one letter for each byte.
func (w lockWait) want(want string) {
	w.Helper()
	synctest.Wait()
	got := ""
	for n := range uint64(len(want)) {
		r, err := w.other.TestLock(ctx, byteRange(wire.Exclusive, n, n))
		ok(w, err)
		got += map[wire.LockType]string{wire.Unlocked: "-", wire.Shared: "r", wire.Exclusive: "w"}[r.Lock.Type]
	}
	if got != want {
		w.Errorf("the soft mount holds %s, want %s", got, want)
	}
}

func TestAnInterruptedWaitLeavesNoLockIfItsWithdrawalTimesOut(t *testing.T) {
	for name, test := range map[string]func(w lockWait){
		"still waiting": func(w lockWait) {
			w.interrupt(wire.Exclusive)()
			w.set(w.other, wire.Unlocked, 0, 0)
			w.want("--------")
		},
		"granted": func(w lockWait) {
			reconnect := w.interrupt(wire.Exclusive)
			w.set(w.other, wire.Unlocked, 0, 0)
			reconnect()
			w.want("--------")
		},
		"granted over earlier locks": func(w lockWait) {
			w.set(w.soft, wire.Exclusive, 2, 2)
			w.set(w.soft, wire.Shared, 4, 6)
			reconnect := w.interrupt(wire.Exclusive)
			w.set(w.other, wire.Unlocked, 0, 0)
			reconnect()
			w.want("--w-rrr-")
		},
		"granted while another thread waits": func(w lockWait) {
			done := make(chan error)
			go func() { done <- w.soft.WaitLock(ctx, byteRange(wire.Exclusive, 4, 7)) }()
			reconnect := w.interrupt(wire.Exclusive)
			w.set(w.other, wire.Unlocked, 0, 0)
			reconnect()
			w.set(w.other, wire.Unlocked, 7, 7)
			ok(w, <-done)
			w.want("----wwww")
		},
		"requested again during the release": func(w lockWait) {
			reconnect := w.interrupt(wire.Exclusive)
			w.set(w.other, wire.Unlocked, 0, 0)
			deliver, done := make(chan struct{}), make(chan error)
			w.conn.SetFault(func(op string) error {
				if op == "SetLock" {
					<-deliver
				}
				return nil
			})
			reconnect()
			go func() { done <- w.soft.WaitLock(ctx, byteRange(wire.Exclusive, 0, 1)) }()
			synctest.Wait()
			close(deliver)
			ok(w, <-done)
			w.want("ww------")
		},
		"a downgrade cannot be undone": func(w lockWait) {
			w.set(w.soft, wire.Exclusive, 2, 2)
			reconnect := w.interrupt(wire.Shared)
			w.set(w.other, wire.Unlocked, 0, 0)
			w.set(w.other, wire.Shared, 2, 2)
			reconnect()
			if w.soft.CheckLocks(ctx) == nil {
				w.Error("the loss of the exclusive lock is not reported")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := filetest.New()
				mount := func(cl *filetest.Client) *file.FS {
					fs := file.New(file.Options{Meta: cl, Data: cl, Volume: c.Volume(), Timeout: time.Second})
					t.Cleanup(func() { _ = fs.Close(ctx) })
					return fs
				}
				w := lockWait{T: t, conn: c.Client(), other: create(t, mount(c.Client()), "f")}
				w.soft = open(t, mount(w.conn), "f", rw)
				w.set(w.other, wire.Exclusive, 0, 0)
				w.set(w.other, wire.Exclusive, 7, 7)
				test(w)
			})
		})
	}
}
