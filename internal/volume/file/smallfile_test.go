package file_test

import (
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// These tests use a fake clock, so no timer sends the journal before the commit.

var wholeFile = wire.Lock{Class: wire.LockOFD, Type: wire.Exclusive, Owner: 1, End: wire.LockEnd}

// beginAsSamba makes the calls with which Samba saves a small file, up to the close.
func beginAsSamba(t *testing.T, fs *file.FS, name string) *file.Handle {
	t.Helper()
	_, err := fs.Readdir(ctx, root, &wire.Readdir{Inode: fs.Root(), Plus: true})
	ok(t, err)
	h := create(t, fs, name)
	ok(t, fs.SyncNamesOf(ctx, fs.Root()))
	ok(t, fs.SetXattr(ctx, root, h.Inode(), "user.DOSATTRIB", []byte("archive"), 0))
	ok(t, fs.SetXattr(ctx, root, h.Inode(), "security.NTACL", []byte(name), 0))
	_, err = h.TestLock(ctx, wholeFile)
	ok(t, err)
	ok(t, h.WriteAt(ctx, []byte(name), 0))
	return h
}

// isSaved checks that the masters have the size and attributes of a file of beginAsSamba.
func isSaved(t *testing.T, cl *filetest.Client, h *file.Handle, name string) {
	t.Helper()
	var e wire.Entry
	var x wire.XattrReply
	ok(t, cl.Do(ctx, root, &wire.GetAttr{Inode: h.Inode()}, &e))
	ok(t, cl.Do(ctx, root, &wire.GetXattr{Inode: h.Inode(), Name: "security.NTACL"}, &x))
	if e.Attr.Size != uint64(len(name)) || string(x.Value) != name {
		t.Errorf("the masters have the size %d and the attribute %q of file %q", e.Attr.Size, x.Value, name)
	}
}

func TestASmallFileOfSambaTakesTwoCommitsAndNoQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := filetest.New()
		fs, cl := buffering(t, c)
		var mu sync.Mutex
		requests := map[string]int{}
		const warm, files = 3, 20
		for k := range warm + files {
			name := fmt.Sprint("file", k)
			h := beginAsSamba(t, fs, name)
			ok(t, h.Sync(ctx, false))
			ok(t, h.Close(ctx))
			if synctest.Wait(); k < warm {
				isSaved(t, cl, h, name)
			}
			if k == warm-1 {
				cl.SetFault(func(op string) error {
					mu.Lock()
					defer mu.Unlock()
					requests[op]++
					return nil
				})
			}
		}
		if want := map[string]int{"Journal": files, "write": files, "sync": files, "JournalCommit": files}; !maps.Equal(requests, want) {
			t.Errorf("%d files took %v, want %v", files, requests, want)
		}
	})
}

func TestWaitingForABatchInFlightDoesNotSendLaterChangesEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := filetest.New()
		fs, cl := buffering(t, c)
		proceed, done := make(chan struct{}), make(chan error)
		cl.SetFault(func(op string) error {
			if op == "Journal" {
				<-proceed
			}
			return nil
		})
		before := c.Count("Journal")
		_, err := fs.Make(ctx, root, dirNamed(fs.Root(), "in flight"))
		ok(t, err)
		for range 2 {
			go func() { done <- fs.SyncNames(ctx) }()
			synctest.Wait()
		}
		_, err = fs.Make(ctx, root, dirNamed(fs.Root(), "later"))
		ok(t, err)
		close(proceed)
		ok(t, errors.Join(<-done, <-done))
		if synctest.Wait(); c.Count("Journal") != before+1 {
			t.Errorf("%d batches were sent, want 1", c.Count("Journal")-before)
		}
	})
}

func TestANewFileIsSyncedAndCommittedAtTheSameTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := filetest.New()
		fs, cl := buffering(t, c)
		h := beginAsSamba(t, fs, "file")
		var written, returned atomic.Bool
		var waiting atomic.Int32
		proceed := make(chan struct{})
		cl.SetFault(func(op string) error {
			switch op {
			case "write":
				if synctest.Wait(); waiting.Load() > 0 {
					t.Error("the size was sent before the data")
				}
				written.Store(true)
			case "sync", "JournalCommit":
				waiting.Add(1)
				<-proceed
			}
			return nil
		})
		done := make(chan error)
		go func() {
			err := h.Sync(ctx, false)
			returned.Store(true)
			done <- err
		}()
		for left := range 2 {
			proceed <- struct{}{}
			if synctest.Wait(); left == 0 && (!written.Load() || waiting.Load() != 2 || returned.Load()) {
				t.Errorf("written: %v, steps begun: %d, returned after the first: %v", written.Load(), waiting.Load(), returned.Load())
			}
		}
		ok(t, <-done)
		ok(t, h.Close(ctx))
	})
}

func TestAttributesAndSizeAreSavedWhenTheyCannotGoTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, cl := buffering(t, filetest.New())
		var tries atomic.Int32
		cl.SetFault(func(op string) error {
			if op != "JournalCommit" {
				return nil
			}
			tries.Add(1)
			return ashlar.E("commit", ashlar.Quota, "", nil)
		})
		for _, name := range []string{"first", "second"} {
			h := beginAsSamba(t, fs, name)
			ok(t, h.Sync(ctx, false))
			isSaved(t, cl, h, name)
			ok(t, h.Close(ctx))
		}
		if tries.Load() != 2 {
			t.Errorf("the leader was asked %d times", tries.Load())
		}
	})
}

func TestARefusedJournalCommitChangesNothing(t *testing.T) {
	c := filetest.New()
	cl := c.Client()
	var made, now wire.Entry
	ok(t, cl.Do(ctx, root, &wire.Make{Parent: filetest.Root, Name: "file", Type: ashlar.TypeFile, Mode: 0o600}, &made))
	ino, at := made.Attr.Inode, made.Attr.Ctime
	chmod := wire.Journaled{At: at + 1, Was: at, Inode: ino, Body: &wire.SetAttr{Inode: ino, Valid: wire.SetMode, Mode: 0o644}}
	remove := wire.Journaled{At: at + 2, Inode: ino, Body: &wire.Remove{Parent: filetest.Root, Name: "file"}}
	commit := wire.Commit{Inode: ino, Layer: made.Object.Layer, Gen: made.Object.Gen, Size: 1}
	outdated := commit
	outdated.Gen++
	for want, m := range map[ashlar.Kind]*wire.JournalCommit{
		ashlar.WrongGeneration: {Journal: wire.Journal{List: []wire.Journaled{chmod}}, Commit: outdated},
		ashlar.Stale:           {Journal: wire.Journal{List: []wire.Journaled{chmod, chmod}}, Commit: commit},
		ashlar.Invalid:         {Journal: wire.Journal{List: []wire.Journaled{chmod, remove}}, Commit: commit},
	} {
		if err := cl.Do(ctx, root, m, &now); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
		if ok(t, cl.Do(ctx, root, &wire.GetAttr{Inode: ino}, &now)); now.Attr != made.Attr {
			t.Fatalf("after %v the file is %+v, want %+v", want, now.Attr, made.Attr)
		}
	}
}

func TestTheLocksOfANewFileAreSeenOnceAnyoneCanHaveSetThem(t *testing.T) {
	c := filetest.New()
	fs, _ := buffering(t, c)
	other, _ := newFS(c)
	for name, locker := range map[string]*file.FS{"here": fs, "elsewhere": other} {
		h := beginAsSamba(t, fs, name)
		second, err := locker.Open(ctx, root, h.Inode(), file.Read)
		ok(t, err)
		granted, err := second.SetLock(ctx, wire.Lock{Class: wire.LockOFD, Type: wire.Shared, Owner: 2, End: 1})
		ok(t, err)
		ok(t, h.WriteAt(ctx, []byte("again"), 0)) // under a new exclusive lease
		r, err := h.TestLock(ctx, wholeFile)
		if ok(t, err); !granted || !r.Found {
			t.Errorf("a lock that was set %s: granted %v, found %v", name, granted, r.Found)
		}
		ok(t, errors.Join(second.Close(ctx), h.Close(ctx)))
	}
}
