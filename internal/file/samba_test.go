package file_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestADirectorysExtendedAttributesAreKeptUntilAnotherChangesThem(t *testing.T) {
	c := filetest.New()
	fs, _ := journaling(t, c)
	other, _ := newFS(c)
	for _, value := range []string{"first", "second"} {
		ok(t, other.SetXattr(ctx, root, fs.Root(), "security.NTACL", []byte(value), 0))
		_, err := fs.GetAttr(ctx, root, fs.Root())
		ok(t, err)
		asked := c.Count("GetXattr")
		for range 50 {
			if got, err := fs.GetXattr(ctx, root, fs.Root(), "security.NTACL"); string(got) != value {
				t.Fatalf("%q, %v; want %q", got, err, value)
			}
			if _, err := fs.GetXattr(ctx, root, fs.Root(), "user.none"); !errors.Is(err, ashlar.NoAttr) {
				t.Fatal(err)
			}
		}
		if n := c.Count("GetXattr") - asked; n > 10 {
			t.Errorf("the leader was asked %d times", n)
		}
	}
}

func TestAListingThatIsKeptUpIsAsTheMastersHaveIt(t *testing.T) {
	c := filetest.New()
	fs, cl := journaling(t, c)
	dir, random := fs.Root(), rand.New(rand.NewPCG(1, 2))
	name := func() string { return fmt.Sprint(random.IntN(12)) }
	for range 1000 {
		switch a, b := name(), name(); random.IntN(5) { // many are refused
		case 0:
			_, _ = fs.Remove(ctx, root, dir, a, false)
		case 1:
			_, _, _ = fs.Rename(ctx, root, &wire.Rename{OldParent: dir, OldName: a, NewParent: dir, NewName: b})
		case 2:
			_, _, _ = fs.Rename(ctx, root, &wire.Rename{OldParent: dir, OldName: a, NewParent: dir, NewName: "aside"})
			if f, err := fs.Lookup(ctx, root, dir, "aside"); err == nil {
				_, _ = fs.Link(ctx, root, f.Inode, dir, a)
				_, _ = fs.Remove(ctx, root, dir, "aside", false)
			}
		default:
			_, _ = fs.Make(ctx, root, &wire.Make{Parent: dir, Name: a, Type: ashlar.TypeFile, Exclusive: true})
		}
		got, err := fs.Readdir(ctx, root, &wire.Readdir{Inode: dir})
		ok(t, err)
		var want wire.ReaddirReply
		ok(t, cl.Do(ctx, root, &wire.Readdir{Inode: dir}, &want))
		if !slices.EqualFunc(got.Entries, want.Entries, func(a, b wire.DirEntry) bool {
			return a.Name == b.Name && a.Inode == b.Inode && a.Cookie == b.Cookie
		}) {
			t.Fatalf("%+v, want %+v", got.Entries, want.Entries)
		}
	}
}

func TestLocksAreFetchedAtTheSecondLookForOne(t *testing.T) {
	c := filetest.New()
	fs, _ := journaling(t, c)
	h := create(t, fs, "f")
	for want := range 2 {
		_, err := h.TestLock(ctx, wire.Lock{Class: wire.LockOFD, Type: wire.Exclusive, Owner: 1, End: 1})
		if ok(t, err); c.Count("DelegateLocks") != want {
			t.Errorf("%d times at look %d", c.Count("DelegateLocks"), want+1)
		}
	}
	ok(t, h.Close(ctx))
}
