package file_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// buffering returns a client that makes changes under leases: the first are the
// leader's, until it has leases and numbers for inodes.
func buffering(t testing.TB, c *filetest.Cluster) (*file.FS, *filetest.Client) {
	t.Helper()
	fs, cl := newWriteBehind(c)
	warmChangeBuffer(t, c, fs)
	return fs, cl
}

func warmChangeBuffer(t testing.TB, c *filetest.Cluster, fs *file.FS) {
	t.Helper()
	t.Cleanup(func() { _ = fs.Close(ctx) })
	for n, made := 0, -1; made != c.Count("Make"); n++ {
		if n == 10_000 {
			t.Fatal("the leader makes every change")
		}
		name := fmt.Sprint("first", n)
		_, err := fs.Lookup(ctx, root, fs.Root(), name) // as a kernel does first
		if !errors.Is(err, ashlar.NotExist) {
			t.Fatal(err)
		}
		made = c.Count("Make")
		_, err = fs.Make(ctx, root, dirNamed(fs.Root(), name))
		ok(t, err)
		_, err = fs.Remove(ctx, root, fs.Root(), name, true)
		ok(t, err)
		ok(t, fs.SyncNames(ctx))
	}
}

func dirNamed(parent ashlar.Inode, name string) *wire.Make {
	return &wire.Make{Parent: parent, Name: name, Type: ashlar.TypeDir, Mode: 0o755, Exclusive: true}
}

// A thousand changes of names are a few operations, and nobody can tell.
func TestNamesAreChangedUnderLeasesManyAtATime(t *testing.T) {
	c := filetest.New()
	fs, _ := buffering(t, c)
	other, _ := newFS(c)
	d, err := fs.Make(ctx, root, dirNamed(fs.Root(), "d"))
	ok(t, err)
	ok(t, fs.SyncNames(ctx))
	asked, journals := c.Count("Make")+c.Count("Remove")+c.Count("Rename"), c.Count("Journal")
	const n = 1000
	for k := range n {
		h, _, err := fs.Create(ctx, root, &wire.Make{Parent: d.Inode, Name: fmt.Sprint(k), Mode: 0o644}, rw)
		ok(t, err)
		ok(t, h.Close(ctx))
	}
	for k := range n / 2 {
		_, err := fs.Remove(ctx, root, d.Inode, fmt.Sprint(k), false)
		ok(t, err)
	}
	_, _, err = fs.Rename(ctx, root, &wire.Rename{OldParent: d.Inode, OldName: fmt.Sprint(n - 1), NewParent: d.Inode, NewName: "last"})
	ok(t, err)
	if got := c.Count("Make") + c.Count("Remove") + c.Count("Rename") - asked; got != 0 {
		t.Errorf("the leader was asked %d times", got)
	}
	r, err := other.Readdir(ctx, root, &wire.Readdir{Inode: d.Inode})
	ok(t, err)
	if len(r.Entries) != n/2 || !slices.ContainsFunc(r.Entries, func(e wire.DirEntry) bool { return e.Name == "last" }) {
		t.Errorf("%d names elsewhere, want %d", len(r.Entries), n/2)
	}
	if got := c.Count("Journal") - journals; got > n/10 {
		t.Errorf("%d journals for %d changes", got, n+n/2+1)
	}
}

// What fsync returned for is with the masters; so is what was changed before it.
func TestSyncingAFileSyncsTheNamesBeforeIt(t *testing.T) {
	c := filetest.New()
	fs, _ := buffering(t, c)
	_, err := fs.Make(ctx, root, dirNamed(fs.Root(), "before"))
	ok(t, err)
	h := create(t, fs, "f")
	ok(t, h.Sync(ctx, true))
	if c.Inode("before") == 0 || c.Inode("f") == 0 {
		t.Error("a name is missing after fsync")
	}
	ok(t, h.Close(ctx))
}

// Who has lost its session makes what nobody stands against, and nothing over what
// others have done since.
func TestChangesUnderLeasesOutliveTheirSessionUnlessOthersWereThere(t *testing.T) {
	c := filetest.New()
	fs, cl := buffering(t, c)
	other, _ := newFS(c)
	a, err := fs.Make(ctx, root, dirNamed(fs.Root(), "mode"))
	ok(t, err)
	ok(t, fs.SyncNames(ctx))
	resume := cl.Hang()
	for _, name := range []string{"mine", "taken"} {
		_, err := fs.Make(ctx, root, dirNamed(fs.Root(), name))
		ok(t, err)
	}
	_, err = fs.SetAttr(ctx, root, &wire.SetAttr{Inode: a.Inode, Valid: wire.SetMode, Mode: 0o700})
	ok(t, err)
	cl.Expire()
	theirs, err := other.Make(ctx, root, dirNamed(fs.Root(), "taken"))
	ok(t, err)
	_, err = other.SetAttr(ctx, root, &wire.SetAttr{Inode: a.Inode, Valid: wire.SetMode, Mode: 0o711})
	ok(t, err)
	resume()
	if err := fs.SyncNames(ctx); !errors.Is(err, ashlar.Exist) && !errors.Is(err, ashlar.Stale) {
		t.Errorf("nobody is told that a change is lost: %v", err)
	}
	ok(t, fs.SyncNames(ctx)) // once
	if c.Inode("mine") == 0 {
		t.Error("a directory is lost that nobody stood against")
	}
	if c.Inode("taken") != theirs.Inode {
		t.Error("a directory was replaced by one that was made before")
	}
	for _, v := range []*file.FS{fs, other} {
		if now, err := v.GetAttr(ctx, root, a.Inode); err != nil || now.Mode != 0o711 {
			t.Errorf("mode %o, %v: an old change was made over a later one", now.Mode, err)
		}
	}
}

// Who syncs another file first is told that a change is lost, and so is who relies on it.
func TestALostChangeIsToldToWhoSyncsWhatItConcerned(t *testing.T) {
	c := filetest.New()
	fs, cl := buffering(t, c)
	other, _ := newFS(c)
	f, g := create(t, fs, "f"), create(t, fs, "g")
	ok(t, fs.SyncNames(ctx))
	resume := cl.Hang()
	_, err := fs.SetAttr(ctx, root, &wire.SetAttr{Inode: f.Inode(), Valid: wire.SetMode, Mode: 0o600})
	ok(t, err)
	cl.Expire()
	_, err = other.SetAttr(ctx, root, &wire.SetAttr{Inode: f.Inode(), Valid: wire.SetMode, Mode: 0o644})
	ok(t, err)
	resume()
	for _, h := range []*file.Handle{g, f} {
		if err := h.Sync(ctx, false); !errors.Is(err, ashlar.Stale) {
			t.Errorf("fsync of inode %d: %v", h.Inode(), err)
		}
		ok(t, h.Sync(ctx, false)) // once
	}
}

// While no master answers, changes are made here for a while only: what could be
// lost with this process does not grow for ever.
func TestChangesUnderLeasesWaitForTheMastersInTheEnd(t *testing.T) {
	c := filetest.New()
	fs, cl := buffering(t, c)
	resume := cl.Hang()
	made := make(chan int)
	stop := make(chan struct{})
	go func() {
		n := 0
		defer func() { made <- n }()
		for ; ; n++ {
			select {
			case <-stop:
				return
			default:
			}
			if _, err := fs.Make(ctx, root, dirNamed(fs.Root(), fmt.Sprint(n))); err != nil {
				t.Error(err)
				return
			}
		}
	}()
	until := time.After(metacache.ChangeDelay * 4)
	<-until
	close(stop)
	resume()
	if n := <-made; n > metacache.BufferedChangesMax+1 {
		t.Errorf("%d changes were made while nobody knew, at most %d should", n, metacache.BufferedChangesMax)
	}
}

func TestALostWriteIsToldThoughNamesAreNotSyncedInTime(t *testing.T) {
	fs, cl := buffering(t, filetest.New())
	h := create(t, fs, "f")
	_, err := fs.Make(ctx, root, dirNamed(fs.Root(), "first"))
	ok(t, err)
	ok(t, h.Sync(ctx, false))
	held, resume := context.WithCancel(ctx)
	defer resume()
	soon, giveUp := context.WithCancel(ctx)
	defer giveUp()
	cl.SetFault(func(op string) error {
		switch op {
		case "write":
			return ashlar.E(op, ashlar.IO, "", nil)
		case "Journal":
			<-held.Done()
		}
		return nil
	})
	waitFor(t, "a name is changed here", func() bool { return fs.Changes(fs.Root(), "d") })
	_, err = fs.Make(ctx, root, dirNamed(fs.Root(), "d"))
	ok(t, err)
	ok(t, h.WriteAt(ctx, []byte("lost"), 0))
	defer time.AfterFunc(10*time.Second, giveUp).Stop()
	if err := h.Sync(soon, false); !errors.Is(err, ashlar.IO) {
		t.Errorf("synced: %v", err)
	}
}
