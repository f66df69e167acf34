package file_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// overwrite returns a function that has a client write to the start of "f" and close it.
func overwrite(t *testing.T, fs *file.FS, data string) func() {
	return func() {
		h := open(t, fs, "f", rw)
		ok(t, h.WriteAt(ctx, []byte(data), 0))
		ok(t, h.Close(ctx))
	}
}

// syncedLog returns an open file "f" that holds "one;" on stable storage and "two;" in its buffer.
func syncedLog(t *testing.T, fs *file.FS) *file.Handle {
	h := create(t, fs, "f")
	ok(t, h.WriteAt(ctx, []byte("one;"), 0))
	ok(t, h.Sync(ctx, false))
	ok(t, h.WriteAt(ctx, []byte("two;"), 4))
	return h
}

func TestBufferedWritesSurviveALostSessionUnlessTheDataWasChanged(t *testing.T) {
	for name, meanwhile := range map[string]func(b *file.FS, ino ashlar.Inode) error{
		"nothing": func(*file.FS, ashlar.Inode) error { return nil },
		"read":    func(b *file.FS, _ ashlar.Inode) error { contents(t, open(t, b, "f", rw)); return nil },
		"chmod": func(b *file.FS, ino ashlar.Inode) error {
			_, err := b.SetAttr(ctx, root, &wire.SetAttr{Inode: ino, Valid: wire.SetMode, Mode: 0o600})
			return err
		},
		"clone": func(b *file.FS, ino ashlar.Inode) error {
			_, err := b.Clone(ctx, root, &wire.Clone{Source: ino, Parent: b.Root(), Name: "clone"})
			return err
		},
	} {
		c := filetest.New()
		a, cl := newFS(c)
		b, _ := newFS(c)
		h := syncedLog(t, a)
		cl.ExpireWhile(func() { ok(t, meanwhile(b, h.Inode())) })
		_, err := h.Append(ctx, []byte("three;"), 0)
		if err = errors.Join(err, h.Sync(ctx, false), h.Close(ctx)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if got := contents(t, open(t, b, "f", file.Read)); string(got) != "one;two;three;" {
			t.Errorf("%s: the file has %q", name, got)
		}
	}
}

// I-7
func TestAHandleThatLostWritesFailsForGood(t *testing.T) {
	for name, meanwhile := range map[string]func(b *file.FS, cl *filetest.Client){
		"written and closed": func(b *file.FS, _ *filetest.Client) { overwrite(t, b, "ONE;")() },
		"buffered": func(b *file.FS, _ *filetest.Client) {
			ok(t, open(t, b, "f", rw).WriteAt(ctx, []byte("ONE;"), 0))
		},
		"written by a client that died before its commit": func(b *file.FS, cl *filetest.Client) {
			ok(t, open(t, b, "f", rw|file.Through).WriteAt(ctx, []byte("ONE;"), 0))
			cl.Hang()
			cl.Expire()
		},
	} {
		c := filetest.New()
		a, cl := newFS(c)
		b, other := newFS(c)
		h := syncedLog(t, a)
		cl.ExpireWhile(func() { meanwhile(b, other) })
		for range 2 {
			_, appended := h.Append(ctx, []byte("three;"), 0)
			for _, err := range []error{h.WriteAt(ctx, []byte("three;"), 8), appended, h.Allocate(ctx, 0, 100, false), h.Sync(ctx, true), h.Flush(ctx)} {
				if !errors.Is(err, ashlar.IO) {
					t.Errorf("%s: got %v, want an I/O error", name, err)
				}
			}
		}
		if got := contents(t, h); string(got) != "ONE;" {
			t.Errorf("%s: the file has %q", name, got)
		}
		overwrite(t, a, "next")() // a new handle works
		if err := h.Close(ctx); !errors.Is(err, ashlar.IO) {
			t.Errorf("%s: close: %v", name, err)
		}
	}
}

func TestWritesThatAreResentAreNotKept(t *testing.T) {
	a, cl := newFS(filetest.New())
	ok(t, create(t, a, "f").Close(ctx))
	h := open(t, a, "f", rw|file.Resent)
	ok(t, h.WriteAt(ctx, []byte("lost"), 0))
	cl.Expire()
	if err := h.Sync(ctx, false); !errors.Is(err, ashlar.IO) {
		t.Errorf("got %v, want an I/O error", err)
	}
	ok(t, h.Sync(ctx, false))
	if got := contents(t, open(t, a, "f", file.Read)); len(got) > 0 {
		t.Errorf("the file has %q", got)
	}
}

// unanswered loses its session between the next commit and its answer.
type unanswered struct {
	*filetest.Client
	armed atomic.Bool
}

func (u *unanswered) DoIn(ctx context.Context, in ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) error {
	err := u.Client.DoIn(ctx, in, cred, body, reply)
	if _, commit := body.(*wire.Commit); commit && u.armed.CompareAndSwap(true, false) {
		u.Expire()
		return ashlar.NoSession
	}
	return err
}

func TestAClientRecognizesItsOwnUnansweredCommit(t *testing.T) {
	for _, setTimes := range []bool{false, true} {
		c := filetest.New()
		leader := &unanswered{Client: c.Client()}
		fs := file.New(file.Options{Meta: leader, Data: leader, Volume: c.Volume(), Lease: leader.LeaseLeft, WriteBehind: true})
		leader.Attach(fs)
		h := create(t, fs, "f")
		ok(t, h.WriteAt(ctx, []byte("contents"), 0))
		if setTimes {
			_, err := fs.SetAttr(ctx, root, &wire.SetAttr{Inode: h.Inode(), Valid: wire.SetMtime, Mtime: 42})
			ok(t, err)
		}
		leader.armed.Store(true)
		ok(t, h.Sync(ctx, false))
		if got := contents(t, h); string(got) != "contents" || leader.armed.Load() {
			t.Errorf("the file has %q", got)
		}
	}
}

func TestSyncOfADeletedFileFails(t *testing.T) {
	c := filetest.New()
	a, cl := newFS(c)
	b, _ := newFS(c)
	h := syncedLog(t, a)
	ok(t, h.Sync(ctx, false))
	cl.ExpireWhile(func() {
		_, err := b.Remove(ctx, root, b.Root(), "f", false)
		ok(t, err)
		waitFor(t, "the file is deleted", func() bool { return !c.Exists(h.Inode()) })
	})
	for range 2 {
		if err := h.Sync(ctx, false); err == nil {
			t.Error("fsync succeeds")
		}
	}
}

func TestLostWritesOfAClosedFileAreReportedUnlessItWasDeleted(t *testing.T) {
	for n := range 8 {
		deleted, closed, held := n&1 != 0, n&2 != 0, n&4 != 0
		c := filetest.New()
		a, cl := newFS(c)
		b, _ := newFS(c)
		h := syncedLog(t, a)
		cl.ExpireWhile(overwrite(t, b, "ONE;"))
		contents(t, h) // waits until the writes are discarded
		if deleted {
			_, err := a.Remove(ctx, root, a.Root(), "f", false)
			ok(t, err)
		}
		if held {
			t.Cleanup(h.HoldInBackground())
		}
		if closed {
			_ = h.Release(ctx) // the kernel ignores the result
		}
		if err := a.Sync(ctx); (err == nil) != (deleted && closed) {
			t.Errorf("deleted %v, closed %v, held %v: the sync of the file system returns %v", deleted, closed, held, err)
		}
	}
}

// Sessions are lost in the middle of any request. With no other client nothing may fail.
func TestLostSessionsAloneLoseNothing(t *testing.T) {
	for seed := range uint64(10) {
		c := filetest.New()
		a, cl := buffering(t, c)
		var requests atomic.Uint64
		cl.SetFault(func(op string) error {
			// The outcome of other changes is unknown after a loss, and their callers are told so.
			if repeated := op == "write" || op == "Commit" || op == "Commits" || op == "Journal" || op == "AcquireLease"; repeated && requests.Add(1)%(7+seed) == 0 {
				cl.Expire()
			}
			return nil
		})
		r, want := rand.New(rand.NewPCG(seed, 0)), map[string][]byte{}
		for n := range 12 {
			name := fmt.Sprint("f", n)
			h := create(t, a, name)
			for k := range r.IntN(6) {
				p := bytes.Repeat([]byte{byte(k + 1)}, 1+r.IntN(1<<(4+r.IntN(18))))
				want[name] = append(want[name], p...)
				_, err := h.Append(ctx, p, 0)
				if ok(t, err); r.IntN(3) == 0 {
					ok(t, h.Sync(ctx, true))
				}
			}
			ok(t, h.Close(ctx))
		}
		ok(t, a.FlushAll(ctx))
		cl.SetFault(func(string) error { return nil })
		b, _ := newFS(c)
		for name, data := range want {
			if got := contents(t, open(t, b, name, file.Read)); !bytes.Equal(got, data) {
				t.Errorf("seed %d: %s has %d bytes, want %d", seed, name, len(got), len(data))
			}
		}
	}
}
