package file_test

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Nothing is moved into a directory that was removed, also under leases.
func TestNothingIsMovedIntoARemovedDirectory(t *testing.T) {
	c := filetest.New()
	fs, _ := buffering(t, c)
	d, err := fs.Make(ctx, root, dirNamed(fs.Root(), "d"))
	ok(t, err)
	ok(t, create(t, fs, "f").Close(ctx))
	_, err = fs.Remove(ctx, root, fs.Root(), "d", true)
	ok(t, err)
	if _, _, err := fs.Rename(ctx, root, &wire.Rename{OldParent: fs.Root(), OldName: "f", NewParent: d.Inode, NewName: "f"}); err == nil {
		t.Error("a file was moved into a directory that was removed")
	}
	ok(t, fs.SyncNames(ctx))
	if c.Inode("f") == 0 {
		t.Error("the file is gone")
	}
}

// Who makes more files than leases may be held goes on: the deadlock of the first release
// was that the leases to be given back were looked for while they were being changed.
func TestMoreFilesAreMadeThanLeasesMayBeHeld(t *testing.T) {
	fs, _ := buffering(t, filetest.New())
	d, err := fs.Make(ctx, root, dirNamed(fs.Root(), "d"))
	ok(t, err)
	for k := range metacache.LeasesMax + 10 {
		_, err := fs.Make(ctx, root, &wire.Make{Parent: d.Inode, Name: fmt.Sprint(k), Type: ashlar.TypeFile, Exclusive: true})
		ok(t, err)
		if k%metacache.BufferedChangesMax == 0 {
			ok(t, fs.SyncNames(ctx)) // otherwise the leader makes them
		}
	}
}

// What the masters' rules can decide of what is leased is changed here: nothing of it is
// asked for.
func TestEveryKindOfNameIsChangedUnderLeases(t *testing.T) {
	c := filetest.New()
	fs, _ := buffering(t, c)
	dirs := make([]ashlar.Inode, 3)
	for k, parent := range []ashlar.Inode{fs.Root(), fs.Root(), 0} {
		if parent == 0 {
			parent = dirs[0]
		}
		a, err := fs.Make(ctx, root, dirNamed(parent, fmt.Sprint("d", k)))
		ok(t, err)
		dirs[k] = a.Inode
	}
	ok(t, fs.SyncNames(ctx))
	asked := func() int {
		return c.Count("Make") + c.Count("Rename") + c.Count("Remove") + c.Count("Link") + c.Count("SetXattr")
	}
	before := asked()
	for _, kind := range []ashlar.FileType{ashlar.TypeFIFO, ashlar.TypeSocket, ashlar.TypeChar} {
		a, err := fs.Make(ctx, root, &wire.Make{Parent: dirs[0], Name: fmt.Sprint(kind), Type: kind, Rdev: 0x105, Exclusive: true})
		ok(t, err)
		_, err = fs.Link(ctx, root, a.Inode, dirs[1], fmt.Sprint(kind))
		ok(t, err)
		ok(t, fs.SetXattr(ctx, root, a.Inode, "system.posix_acl_access", acl(6, 4, 4, false), 0)) // as cp -a does
		ok(t, fs.SetXattr(ctx, root, a.Inode, "system.posix_acl_access", acl(6, 4, 4, true), 0))
		ok(t, fs.SetXattr(ctx, root, a.Inode, "trusted.x", []byte("y"), 0))
	}
	for _, m := range []*wire.Rename{
		{OldParent: dirs[0], OldName: "d2", NewParent: dirs[1], NewName: "moved"},
		{OldParent: fs.Root(), OldName: "d0", NewParent: dirs[2], NewName: "below"},
		{OldParent: fs.Root(), OldName: "d1", NewParent: dirs[2], NewName: "below", Flags: wire.RenameExchange},
	} {
		_, _, err := fs.Rename(ctx, root, m)
		if loop := m.Flags != 0; loop != errors.Is(err, ashlar.Loop) {
			t.Errorf("%+v: %v", m, err)
		}
	}
	ok(t, fs.SyncNames(ctx))
	if n := asked() - before; n != 1 { // what is refused
		t.Errorf("the leader was asked %d times", n)
	}
	other, _ := newFS(c)
	for k, want := range []string{"below", "d1", "moved"} {
		up := []ashlar.Inode{dirs[2], fs.Root(), dirs[1]}[k]
		for _, fs := range []*file.FS{fs, other} {
			a, err := fs.Lookup(ctx, root, up, want)
			ok(t, err)
			r, err := fs.Readdir(ctx, root, &wire.Readdir{Inode: dirs[k]})
			ok(t, err)
			if a.Inode != dirs[k] || r.Parent != up {
				t.Errorf("%s is inode %d in %d, want %d in %d", want, a.Inode, r.Parent, dirs[k], up)
			}
		}
	}
}

// What a change here relies on is not changed by others before the masters have it: two
// directories, each moved below the other by one of two mounts, make no loop.
func TestDirectoriesThatTwoMoveMakeNoLoop(t *testing.T) { synctest.Test(t, moveBelowEachOther) }

func moveBelowEachOther(t *testing.T) {
	c := filetest.New()
	fs, cl := buffering(t, c)
	other, _ := newFS(c)
	own, err := fs.Make(ctx, root, dirNamed(fs.Root(), "own"))
	ok(t, err)
	a, err := fs.Make(ctx, root, dirNamed(own.Inode, "a"))
	ok(t, err)
	up, err := fs.Make(ctx, root, dirNamed(fs.Root(), "up"))
	ok(t, err)
	b, err := fs.Make(ctx, root, dirNamed(up.Inode, "b"))
	ok(t, err)
	x, err := fs.Make(ctx, root, dirNamed(a.Inode, "x"))
	ok(t, err)
	ok(t, fs.SyncNames(ctx))
	synctest.Wait()
	_, err = other.Make(ctx, root, dirNamed(x.Inode, "theirs")) // nothing is known here of x any more
	ok(t, err)
	for _, fs := range []*file.FS{other, fs} { // both have a lease on what is above
		synctest.Wait() // until recalled leases have been returned
		_, err = fs.Lookup(ctx, root, fs.Root(), "up")
		ok(t, err)
	}
	synctest.Wait()
	var once sync.Once
	moved := make(chan error, 1)
	cl.SetFault(func(op string) error {
		if op == "Journal" {
			once.Do(func() {
				go func() {
					_, _, err := other.Rename(ctx, root, &wire.Rename{OldParent: fs.Root(), OldName: "up", NewParent: x.Inode, NewName: "up"})
					moved <- err
				}()
				select {
				case err := <-moved:
					moved <- err
				case <-time.After(50 * time.Millisecond): // it waits for this journal
				}
			})
		}
		return nil
	})
	_, _, err = fs.Rename(ctx, root, &wire.Rename{OldParent: own.Inode, OldName: "a", NewParent: b.Inode, NewName: "a"})
	ok(t, err)
	if c.Count("Rename") > 0 {
		t.Fatal("the leader was asked")
	}
	ok(t, fs.SyncNames(ctx))
	if err := <-moved; !errors.Is(err, ashlar.Loop) {
		t.Errorf("the second was moved: %v", err)
	}
}

// Who has a file open and asks for nothing else finds the extended attributes that another
// mount has just set.
func TestOthersFindExtendedAttributesThatWereSetUnderLeases(t *testing.T) {
	c := filetest.New()
	fs, _ := buffering(t, c)
	other, _ := newFS(c)
	f, err := fs.Make(ctx, root, &wire.Make{Parent: fs.Root(), Name: "f", Type: ashlar.TypeFile, Exclusive: true})
	ok(t, err)
	ok(t, fs.SyncNames(ctx))
	for _, x := range []struct {
		what string
		do   func(name string) error
	}{
		{"read", func(name string) error { _, err := other.GetXattr(ctx, root, f.Inode, name); return err }},
		{"listed", func(name string) error {
			names, err := other.ListXattr(ctx, root, f.Inode)
			if !slices.Contains(names, name) {
				t.Errorf("%q are listed", names)
			}
			return err
		}},
		{"replaced", func(name string) error {
			return other.SetXattr(ctx, root, f.Inode, name, []byte("z"), wire.XattrReplace)
		}},
		{"removed", func(name string) error { return other.RemoveXattr(ctx, root, f.Inode, name) }},
	} {
		asked := c.Count("SetXattr")
		f, err = fs.Make(ctx, root, &wire.Make{Parent: fs.Root(), Name: x.what, Type: ashlar.TypeFile, Exclusive: true})
		ok(t, err)
		ok(t, fs.SyncNames(ctx))
		ok(t, fs.SetXattr(ctx, root, f.Inode, "user.x", []byte("y"), 0))
		if c.Count("SetXattr") > asked {
			t.Fatal("the leader set it")
		}
		if err := x.do("user.x"); err != nil {
			t.Errorf("%s: %v", x.what, err)
		}
	}
}
