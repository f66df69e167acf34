package file_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func newWriteBehind(c *filetest.Cluster) (*file.FS, *filetest.Client) {
	cl := c.Client()
	lease := func() time.Duration { return time.Minute }
	fs := file.New(file.Options{Meta: cl, Data: cl, Volume: c.Volume(), Lease: lease, WriteBehind: true})
	cl.Attach(fs)
	return fs, cl
}

func TestNewSmallFilesAreWrittenBehindTheirClose(t *testing.T) {
	c := filetest.New()
	a, cl := newWriteBehind(c)
	b, _ := newFS(c)
	gate := make(chan struct{})
	var held atomic.Bool
	held.Store(true)
	cl.SetFault(func(op string) error {
		if op == "write" && held.Load() {
			<-gate
		}
		return nil
	})
	for k := range 10 {
		h := create(t, a, fmt.Sprint("f", k))
		ok(t, h.WriteAt(ctx, []byte("contents"), 0))
		ok(t, h.Close(ctx)) // nothing can be written yet
		if at, err := a.GetAttr(ctx, root, h.Inode()); err != nil || at.Size != 8 {
			t.Fatalf("size %d after the close: %v", at.Size, err)
		}
	}
	if got := contents(t, open(t, a, "f1", file.Read)); string(got) != "contents" {
		t.Fatalf("read %q here", got)
	}
	seen := make(chan string)
	go func() { seen <- string(contents(t, open(t, b, "f2", file.Read))) }()
	held.Store(false)
	close(gate)
	if got := <-seen; got != "contents" {
		t.Fatalf("read %q elsewhere", got)
	}
	waitFor(t, "all are written and released", func() bool { return !a.Pending(c.Inode("f9")) && c.Open(c.Inode("f9")) == 0 })
	if n := c.Count("Commit"); n > 2 {
		t.Errorf("10 files took %d commits of one file", n)
	}
	before := c.Count("Commit")
	h := create(t, a, "big")
	ok(t, h.WriteAt(ctx, make([]byte, file.WriteBehindSize+1), 0))
	ok(t, h.Close(ctx))
	if n := c.Count("Commit") - before; n != 1 {
		t.Errorf("a large file was closed with %d commits", n)
	}
	ok(t, a.Close(ctx))
}

// A file that takes the place of another has its data first.
func TestAFileThatReplacesAnotherIsWrittenFirst(t *testing.T) {
	c := filetest.New()
	a, _ := newWriteBehind(c)
	ok(t, create(t, a, "f").Close(ctx))
	h := create(t, a, "new")
	ok(t, h.WriteAt(ctx, []byte("contents"), 0))
	ok(t, h.Close(ctx))
	_, _, err := a.Rename(ctx, root, &wire.Rename{OldParent: filetest.Root, OldName: "new", NewParent: filetest.Root, NewName: "f"})
	ok(t, err)
	if c.Count("Commit") != 1 {
		t.Error("the name was there before the data")
	}
	ok(t, a.Close(ctx))
}

// Times of a new file go to the leader with its first commit, and are seen as they
// were set, here and elsewhere, whatever else is set.
func TestTimesOfANewFileAreSetWithItsCommit(t *testing.T) {
	c := filetest.New()
	a, _ := newWriteBehind(c)
	b, _ := newFS(c)
	set := func(ino ashlar.Inode, m wire.SetAttr) {
		t.Helper()
		m.Inode = ino
		_, err := a.SetAttr(ctx, root, &m)
		ok(t, err)
	}
	both := func(ino ashlar.Inode) (here, there ashlar.Attr) {
		t.Helper()
		here, err := a.GetAttr(ctx, root, ino)
		ok(t, err)
		there, err = b.GetAttr(ctx, root, ino)
		ok(t, err)
		return here, there
	}
	h := create(t, a, "f")
	ok(t, h.WriteAt(ctx, []byte("contents"), 0))
	set(h.Inode(), wire.SetAttr{Valid: wire.SetAtime | wire.SetMtime, Atime: 5, Mtime: 7})
	if n := c.Count("SetAttr") + c.Count("Commit"); n != 0 {
		t.Errorf("asked %d times", n)
	}
	set(h.Inode(), wire.SetAttr{Valid: wire.SetUID | wire.SetGID, UID: 11, GID: 12})
	set(h.Inode(), wire.SetAttr{Valid: wire.SetMode, Mode: 0o640})
	ok(t, h.Close(ctx))
	if n := c.Count("Commit"); n != 0 {
		t.Errorf("committed %d times before others look", n)
	}
	here, there := both(h.Inode())
	for _, at := range []ashlar.Attr{here, there} {
		if at.Mode != 0o640 || at.UID != 11 || at.GID != 12 || at.Atime != 5 || at.Mtime != 7 || at.Size != 8 || at.Ctime < at.Btime {
			t.Errorf("%+v", at)
		}
	}
	if here.Ctime != there.Ctime {
		t.Errorf("ctime %d here and %d there", here.Ctime, there.Ctime)
	}
	g := create(t, a, "g")
	set(g.Inode(), wire.SetAttr{Valid: wire.SetMtime, Mtime: 7})
	ok(t, g.WriteAt(ctx, []byte("later"), 0))
	if here, there = both(g.Inode()); here.Mtime == 7 || there.Mtime == 7 {
		t.Error("a write left the time that was set before")
	}
	e := create(t, a, "empty")
	set(e.Inode(), wire.SetAttr{Valid: wire.SetAtime, Atime: 5})
	ok(t, e.Truncate(ctx, 100))
	if here, there = both(e.Inode()); here.Atime != 5 || there.Atime != 5 || there.Size != 100 {
		t.Errorf("atime %d and %d, size %d", here.Atime, there.Atime, there.Size)
	}
	ok(t, a.Close(ctx))
}

// Times that are set while a closed file is being committed are committed, too.
func TestTimesSetDuringTheLastCommitAreKept(t *testing.T) {
	c := filetest.New()
	a, cl := newWriteBehind(c)
	b, _ := newFS(c)
	asked, gate := make(chan struct{}), make(chan struct{})
	onceAt(cl, "Commit", func() {
		close(asked)
		<-gate
	})
	h := create(t, a, "f")
	ok(t, h.WriteAt(ctx, []byte("contents"), 0))
	ok(t, h.Close(ctx))
	<-asked
	_, err := a.SetAttr(ctx, root, &wire.SetAttr{Inode: h.Inode(), Valid: wire.SetAtime | wire.SetMtime, Atime: 5, Mtime: 7})
	ok(t, err)
	close(gate)
	waitFor(t, "the file is let go", func() bool { return len(a.Opens()) == 0 })
	for _, fs := range []*file.FS{a, b} {
		if at, err := fs.GetAttr(ctx, root, h.Inode()); err != nil || at.Atime != 5 || at.Mtime != 7 || at.Size != 8 {
			t.Errorf("%+v, %v", at, err)
		}
	}
	ok(t, a.Close(ctx))
}

// What can not be written after the close is told to who opens the file next;
// and the next close does not return before its data is written.
func TestAnErrorBehindACloseIsTold(t *testing.T) {
	c := filetest.New()
	a, cl := newWriteBehind(c)
	var full atomic.Bool
	full.Store(true)
	var refused atomic.Int32
	cl.SetFault(func(op string) error {
		if op == "write" && full.Load() {
			refused.Add(1)
			return ashlar.E("write", ashlar.NoSpace, "", nil)
		}
		return nil
	})
	h := create(t, a, "f")
	keep := open(t, a, "f", file.Read) // its state stays
	ok(t, h.WriteAt(ctx, []byte("contents"), 0))
	ok(t, h.Close(ctx))
	waitFor(t, "the first is refused", func() bool { return refused.Load() > 0 })
	waitFor(t, "who opens it next is told", func() bool {
		h := open(t, a, "f", rw)
		defer h.Close(ctx)
		return errors.Is(h.Sync(ctx, false), ashlar.NoSpace)
	})
	k := 0
	waitFor(t, "a close reports it", func() bool {
		k++
		h := create(t, a, fmt.Sprint("g", k))
		ok(t, h.WriteAt(ctx, []byte("contents"), 0))
		return errors.Is(h.Close(ctx), ashlar.NoSpace)
	})
	full.Store(false)
	if err := keep.Close(ctx); !errors.Is(err, ashlar.NoSpace) {
		t.Errorf("close of a descriptor that was open then: %v", err)
	}
	ok(t, a.Close(ctx))
}

// Data that was written during a flush is told of by a later commit, which is not to
// undo the times that were set after it.
func TestTimesSetDuringACommitStay(t *testing.T) {
	c := filetest.New()
	a, cl := newWriteBehind(c)
	b, _ := newFS(c)
	h := create(t, a, "f")
	onceAt(cl, "write", func() { // the flush below has decided what it waits for
		ok(t, h.WriteAt(ctx, []byte("second"), 4096))
		_, err := a.SetAttr(ctx, root, &wire.SetAttr{Inode: h.Inode(), Valid: wire.SetAtime | wire.SetMtime, Atime: 5, Mtime: 7})
		ok(t, err)
	})
	ok(t, h.WriteAt(ctx, []byte("first"), 0))
	ok(t, h.Sync(ctx, false))
	ok(t, h.Close(ctx))
	if at, err := b.GetAttr(ctx, root, h.Inode()); err != nil || at.Atime != 5 || at.Mtime != 7 {
		t.Errorf("times %d and %d, want 5 and 7: %v", at.Atime, at.Mtime, err)
	}
}

// Who sets times of a new file while somebody else empties it finds them as they were set.
func TestTimesSetWhileAFileIsEmptiedStay(t *testing.T) {
	c := filetest.New()
	a, cl := newWriteBehind(c)
	b, _ := newFS(c)
	h := create(t, a, "f")
	onceAt(cl, "Open", func() {
		_, err := a.SetAttr(ctx, root, &wire.SetAttr{Inode: h.Inode(), Valid: wire.SetAtime, Atime: 5})
		ok(t, err)
	})
	ok(t, open(t, a, "f", rw|file.Truncate).Close(ctx))
	ok(t, h.Close(ctx))
	for _, fs := range []*file.FS{a, b} {
		if at, err := fs.GetAttr(ctx, root, h.Inode()); err != nil || at.Atime != 5 {
			t.Errorf("time %d, want 5: %v", at.Atime, err)
		}
	}
	ok(t, a.Close(ctx))
}

// rsync and others give a file the size that it has at last: a change of its times, which
// waits for nobody.
func TestAFileIsGivenTheSizeThatItHas(t *testing.T) {
	c := filetest.New()
	a, _ := newWriteBehind(c)
	b, _ := newFS(c)
	h := create(t, a, "f")
	ok(t, h.WriteAt(ctx, []byte("contents"), 0))
	before := h.Attr()
	ok(t, h.Truncate(ctx, 8))
	if at := h.Attr(); at.Size != 8 || at.Mtime <= before.Mtime || at.Ctime <= before.Ctime {
		t.Errorf("%+v, after %+v", at, before)
	}
	ok(t, h.Sync(ctx, false))
	committed := h.Attr()
	ok(t, h.Truncate(ctx, 8))
	if n := c.Count("SetAttr"); n > 0 {
		t.Errorf("the masters were asked %d times", n)
	}
	seen, err := b.GetAttr(ctx, root, h.Inode())
	if ok(t, err); seen.Size != 8 || seen.Mtime <= committed.Mtime || seen.Version <= committed.Version {
		t.Errorf("elsewhere it has %+v, after %+v", seen, committed)
	}
	ok(t, h.Truncate(ctx, 4))
	ok(t, h.Truncate(ctx, 6))
	if got := contents(t, open(t, b, "f", file.Read)); string(got) != "cont\x00\x00" {
		t.Errorf("cut and made longer it is %q", got)
	}
	_, err = a.SetAttr(ctx, root, &wire.SetAttr{Inode: h.Inode(), Valid: wire.SetMode, Mode: 0o4755})
	ok(t, err)
	_, err = a.SetAttr(ctx, ashlar.Cred{UID: 7, Checked: true}, &wire.SetAttr{Inode: h.Inode(), Valid: wire.SetSize, Size: 6})
	ok(t, err)
	if at, err := a.GetAttr(ctx, root, h.Inode()); err != nil || at.Mode&ashlar.ModeSetuid != 0 {
		t.Errorf("mode %o after a write by another than root: %v", at.Mode, err)
	}
	ok(t, h.Close(ctx))
}

func TestOnlyALaterWriteRemovesCapabilities(t *testing.T) {
	const name = "security.capability"
	for _, state := range []string{"open", "closed"} {
		for _, mount := range []func(*filetest.Cluster) (*file.FS, *filetest.Client){newWriteBehind, newFS} {
			c := filetest.New()
			fs, _ := mount(c)
			other, _ := newFS(c)
			h := create(t, fs, "program")
			ok(t, h.WriteAt(ctx, []byte("contents"), 0))
			if state == "closed" {
				ok(t, h.Close(ctx))
			}
			ok(t, fs.SetXattr(ctx, root, h.Inode(), name, make([]byte, 20), 0))
			_, err := fs.SetAttr(ctx, root, &wire.SetAttr{Inode: h.Inode(), Valid: wire.SetMtime, Mtime: 1})
			ok(t, errors.Join(err, fs.Sync(ctx)))
			if _, err := other.GetXattr(ctx, root, h.Inode(), name); err != nil {
				t.Errorf("%s: an earlier write has removed the capabilities: %v", state, err)
			}
			w := open(t, fs, "program", rw)
			ok(t, errors.Join(w.WriteAt(ctx, []byte("other"), 0), w.Sync(ctx, false)))
			if _, err := other.GetXattr(ctx, root, h.Inode(), name); !errors.Is(err, ashlar.NoAttr) {
				t.Errorf("%s: a later write has left the capabilities: %v", state, err)
			}
		}
	}
}
