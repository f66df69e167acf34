package file_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// interleaved is a client that lets other goroutines run around each request. It fails the test if the
// leader refuses a buffered change.
type interleaved struct {
	*filetest.Client
	t testing.TB
	// replying, if set, runs when the leader has evaluated a request, and before the caller has the reply.
	replying func(request wire.Message)
}

func newInterleaved(t *testing.T, c *filetest.Cluster) (*file.FS, *interleaved) {
	m := &interleaved{Client: c.Client(), t: t}
	fs := file.New(file.Options{Meta: m, Data: m, Volume: c.Volume(), Lease: m.LeaseLeft, WriteBehind: true})
	m.Attach(fs)
	return fs, m
}

func (c *interleaved) Do(ctx context.Context, cred ashlar.Cred, body, reply wire.Message) error {
	return c.DoIn(ctx, c.Session(), cred, body, reply)
}

func (c *interleaved) DoIn(ctx context.Context, in ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) error {
	yield()
	err := c.Client.DoIn(ctx, in, cred, body, reply)
	yield()
	if c.replying != nil {
		c.replying(body)
	}
	if r, isJournal := reply.(*wire.JournalReply); isJournal && err == nil {
		for k, result := range r.Results {
			if change := wire.JournalOf(body).List[k].Body; result.What != ashlar.Other {
				c.t.Errorf("the leader has refused %T%+v: %v", change, change, result.What)
			}
		}
	}
	return err
}

// yield lets other goroutines run, sometimes for long enough to complete several requests.
func yield() {
	for range 1 << rand.IntN(7) {
		runtime.Gosched()
	}
}

// The leader changes the ctime of an inode that it renames. A change that the client buffers meanwhile
// would be based on the old ctime. Linux does not lock a renamed directory that keeps its parent.
func TestAChangeDuringARenameByTheLeaderIsNotLost(t *testing.T) {
	for _, name := range []string{"cached", "not cached"} {
		c := filetest.New()
		fs, client := newWriteBehind(c)
		other, _ := newFS(c)
		dir, err := fs.Make(ctx, root, &wire.Make{Parent: filetest.Root, Name: "old", Type: ashlar.TypeDir, Mode: 0o755})
		ok(t, err)
		chmod := func(mode uint16) {
			_, err := fs.SetAttr(ctx, root, &wire.SetAttr{Inode: dir.Inode, Valid: wire.SetMode, Mode: mode})
			ok(t, err)
		}
		chmod(0o750)
		// The other client uses the parent, so the leader makes the rename.
		if name == "cached" {
			_, err = other.GetAttr(ctx, root, filetest.Root)
		} else {
			_, err = other.Make(ctx, root, &wire.Make{Parent: filetest.Root, Name: "other", Type: ashlar.TypeDir})
		}
		ok(t, err)
		onceAt(client, "Rename", func() { chmod(0o700) })
		_, _, err = fs.Rename(ctx, root, &wire.Rename{OldParent: filetest.Root, OldName: "old", NewParent: filetest.Root, NewName: "new", Flags: wire.RenameNoReplace})
		ok(t, err)
		if a, err := other.Lookup(ctx, root, filetest.Root, "new"); err != nil || a.Mode != 0o700 {
			t.Errorf("name %s: mode %o, error %v", name, a.Mode, err)
		}
		ok(t, errors.Join(fs.Close(ctx), other.Close(ctx)))
	}
}

// The reply to a read grants a lease, and arrives after the reply to a later change by the same client.
func TestAnOvertakenReplyDoesNotFillTheCache(t *testing.T) {
	for _, change := range []string{"Rename", "SetXattr", "SetAttr"} {
		c := filetest.New()
		other, _ := newFS(c)
		fs, client := newInterleaved(t, c)
		h := create(t, other, "f")
		ino := h.Inode()
		_, err := other.Link(ctx, root, ino, filetest.Root, "link")
		ok(t, errors.Join(err, h.Close(ctx), create(t, other, "g").Close(ctx)))
		other.GiveBack([]ashlar.Inode{ino})

		evaluated, changed, read := make(chan struct{}), make(chan struct{}), make(chan error)
		hold := sync.OnceFunc(func() {
			close(evaluated)
			<-changed
		})
		onceAt(client.Client, change, func() {
			fs.Doubt(ino) // the client ignores the attributes in the reply to the change
			client.replying = func(request wire.Message) {
				if _, isRead := request.(*wire.GetAttr); isRead {
					hold()
				}
			}
			go func() {
				_, err := fs.GetAttr(ctx, root, ino)
				read <- err
			}()
			<-evaluated
		})
		switch change {
		case "Rename":
			_, _, err = fs.Tree.Rename(ctx, root, &wire.Rename{OldParent: filetest.Root, OldName: "g", NewParent: filetest.Root, NewName: "f"})
		case "SetXattr":
			err = fs.SetXattr(ctx, root, ino, "user.a", nil, 0)
		default:
			_, err = fs.GetAttr(ctx, root, ino)
			ok(t, err)
			_, err = fs.SetAttr(ctx, ashlar.Cred{}, &wire.SetAttr{Inode: ino, Valid: wire.SetUID, UID: 7})
		}
		close(changed)
		ok(t, errors.Join(err, <-read))

		_, err = fs.SetAttr(ctx, root, &wire.SetAttr{Inode: ino, Valid: wire.SetMode, Mode: 0o600})
		if err = errors.Join(err, fs.Close(ctx), other.Close(ctx)); err != nil {
			t.Errorf("chmod after %s: %v", change, err)
		}
	}
}

// beforeReply runs f once, after the leader has evaluated a request of type M.
func beforeReply[M wire.Message](c *interleaved, f func()) {
	var done atomic.Bool
	c.replying = func(request wire.Message) {
		if _, matches := request.(M); matches && !done.Swap(true) {
			f()
		}
	}
}

// The leader decides every request with these credentials, because it must check the permissions.
var unchecked = ashlar.Cred{}

func mkdirByLeader(t *testing.T, fs *file.FS, name string) ashlar.Inode {
	t.Helper()
	a, err := fs.Make(ctx, unchecked, &wire.Make{Parent: filetest.Root, Name: name, Type: ashlar.TypeDir})
	ok(t, err)
	return a.Inode
}

func TestAChangeDuringARenameIsNotLostIfTheOldNameIsReused(t *testing.T) {
	fs, client := newInterleaved(t, filetest.New())
	var dir ashlar.Inode
	beforeReply[*wire.Rename](client, func() {
		mkdirByLeader(t, fs, "old")
		_, err := fs.SetAttr(ctx, root, &wire.SetAttr{Inode: dir, Valid: wire.SetMode, Mode: 0o700})
		ok(t, err)
	})
	dir = mkdirByLeader(t, fs, "old")
	mkdirByLeader(t, fs, "new")
	_, _, err := fs.Tree.Rename(ctx, unchecked, &wire.Rename{OldParent: filetest.Root, OldName: "old", NewParent: filetest.Root, NewName: "new"})
	ok(t, errors.Join(err, fs.Close(ctx)))
}

func TestARemovalThatAnExchangeOvertakesUpdatesTheCachedName(t *testing.T) {
	fs, client := newInterleaved(t, filetest.New())
	beforeReply[*wire.Remove](client, func() {
		_, _, err := fs.Tree.Rename(ctx, unchecked, &wire.Rename{OldParent: filetest.Root, OldName: "a", NewParent: filetest.Root, NewName: "b", Flags: wire.RenameExchange})
		ok(t, err)
	})
	for _, name := range []string{"a", "b", "removed"} {
		mkdirByLeader(t, fs, name)
	}
	_, err := fs.Remove(ctx, unchecked, filetest.Root, "removed", true)
	ok(t, err)
	if ino, _ := fs.CachedName(filetest.Root, "removed"); ino != 0 {
		t.Errorf("the removed name still leads to inode %d", ino)
	}
	ok(t, fs.Close(ctx))
}

func TestALookupThatAnUnansweredRemovalOvertakesIsNotCached(t *testing.T) {
	fs, client := newInterleaved(t, filetest.New())
	beforeReply[*wire.Lookup](client, func() {
		client.SetFault(func(string) error { return ashlar.OutcomeUnknown })
		defer client.SetFault(func(string) error { return nil })
		if _, err := fs.Remove(ctx, unchecked, filetest.Root, "d", true); !errors.Is(err, ashlar.OutcomeUnknown) {
			t.Errorf("remove: %v", err)
		}
	})
	mkdirByLeader(t, fs, "d")
	_, err := fs.Lookup(ctx, unchecked, filetest.Root, "d")
	if _, cached := fs.CachedName(filetest.Root, "d"); cached {
		t.Error("a name that may have been removed is cached")
	}
	ok(t, errors.Join(err, fs.Close(ctx)))
}

func TestARemovalDuringADowngradeUpdatesTheCachedName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, _ := newInterleaved(t, filetest.New())
		mkdirByLeader(t, fs, "removed")
		_, err := fs.SetAttr(ctx, root, &wire.SetAttr{Inode: filetest.Root, Valid: wire.SetMode, Mode: 0o777})
		ok(t, errors.Join(err, fs.SyncNames(ctx)))
		use := fs.UseNow(filetest.Root, wire.LeaseExclusive) // delays the end of the downgrade
		var downgrade sync.WaitGroup
		downgrade.Go(func() { fs.Recall(filetest.Root, wire.LeaseShared) })
		synctest.Wait()

		_, err = fs.Remove(ctx, root, filetest.Root, "removed", true)
		ok(t, err)
		fs.EndUse(use)
		downgrade.Wait()
		fs.Returned([]ashlar.Inode{filetest.Root})
		if ino, _ := fs.CachedName(filetest.Root, "removed"); ino != 0 {
			t.Errorf("the removed name still leads to inode %d", ino)
		}
		ok(t, fs.Close(ctx))
	})
}

// Several programs on one or two clients write files, and change names and attributes, at the same time.
func TestNoBufferedChangeOfConcurrentProgramsIsRefused(t *testing.T) {
	for seed := range uint64(24) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runPrograms(t, seed) })
	}
}

func runPrograms(t *testing.T, seed uint64) {
	c := filetest.New()
	var programs sync.WaitGroup
	var clients []*file.FS
	for k := range 1 + seed%2 {
		fs, _ := newInterleaved(t, c)
		clients = append(clients, fs)
		for n := range 1 + seed/2%3 {
			w := walker{fs: fs, rand: rand.New(rand.NewPCG(seed, k<<8|n)), dirs: []ashlar.Inode{filetest.Root}}
			programs.Go(func() {
				for range 150 {
					if w.step(); w.rand.IntN(3) == 0 {
						w.useFile()
					}
				}
			})
		}
	}
	programs.Wait()
	for _, fs := range clients {
		ok(t, fs.Close(ctx))
	}
}

// useFile opens or creates a file, and uses it at random. Other programs may make any step fail.
func (w *walker) useFile() {
	m := &wire.Make{Parent: w.dirs[w.rand.IntN(len(w.dirs))], Name: string(rune('a' + w.rand.IntN(8))), Type: ashlar.TypeFile, Mode: 0o644}
	h, _, err := w.fs.Create(ctx, root, m, file.Write)
	if err != nil {
		return
	}
	for range w.rand.IntN(8) {
		switch w.rand.IntN(9) {
		case 0, 1:
			_ = h.WriteAt(ctx, []byte("contents"), uint64(w.rand.IntN(100)))
		case 2:
			_ = h.Truncate(ctx, uint64(w.rand.IntN(100)))
		case 3:
			_ = h.Sync(ctx, false)
		case 4:
			_, _ = w.fs.SetAttr(ctx, root, &wire.SetAttr{Inode: h.Inode(), Valid: wire.SetUID | wire.SetMode, UID: 7, Mode: 0o600})
		case 5:
			_, _ = w.fs.SetAttr(ctx, root, &wire.SetAttr{Inode: h.Inode(), Valid: wire.SetAtime | wire.SetMtime, Atime: 5, Mtime: 6})
		case 6:
			_ = w.fs.SetXattr(ctx, root, h.Inode(), "user.a", []byte("value"), 0)
		default:
			w.step()
		}
	}
	_ = h.Close(ctx)
}
