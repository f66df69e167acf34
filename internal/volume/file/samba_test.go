package file_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestADirectorysExtendedAttributesAreKeptUntilAnotherChangesThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := filetest.New()
		fs, _ := buffering(t, c)
		other, _ := newFS(c)
		defer other.Close(ctx)
		for _, value := range []string{"first", "second"} {
			ok(t, other.SetXattr(ctx, root, fs.Root(), "security.NTACL", []byte(value), 0))
			synctest.Wait() // a client takes no new lease until the leader has confirmed the return of the old one
			_, err := fs.GetAttr(ctx, root, fs.Root())
			ok(t, err)
			asked := c.Count("GetXattr") + c.Count("GetXattrs")
			for range 50 {
				if got, err := fs.GetXattr(ctx, root, fs.Root(), "security.NTACL"); string(got) != value {
					t.Fatalf("%q, %v; want %q", got, err, value)
				}
				if _, err := fs.GetXattr(ctx, root, fs.Root(), "user.none"); !errors.Is(err, ashlar.NoAttr) {
					t.Fatal(err)
				}
			}
			if n := c.Count("GetXattr") + c.Count("GetXattrs") - asked; n > 1 {
				t.Errorf("the leader was asked %d times", n)
			}
		}
	})
}

// attributed makes files that have their names as the value of user.name, and lists them by another client.
func attributed(t *testing.T, c *filetest.Cluster, n int) (maker, fs *file.FS, all []wire.DirEntry) {
	maker, _ = newFS(c)
	for k := range n {
		f, err := maker.Make(ctx, root, &wire.Make{Parent: maker.Root(), Name: fmt.Sprint(k), Type: ashlar.TypeFile})
		ok(t, err)
		ok(t, maker.SetXattr(ctx, root, f.Inode, "user.name", fmt.Append(nil, k), 0))
	}
	fs, _ = buffering(t, c)
	r, err := fs.Readdir(ctx, root, &wire.Readdir{Inode: fs.Root(), Plus: true})
	ok(t, err)
	return maker, fs, r.Entries
}

func hasXattr(t *testing.T, fs *file.FS, ino ashlar.Inode, name, want string) {
	t.Helper()
	if got, err := fs.GetXattr(ctx, root, ino, name); string(got) != want {
		t.Fatalf("%s is %.20q, %v; want %.20q", name, got, err, want)
	}
	if all, err := fs.ListXattr(ctx, root, ino); !slices.Contains(all, name) {
		t.Fatalf("%s is not among %q, %v", name, all, err)
	}
}

func TestExtendedAttributesOfFilesThatAreLookedAtInTurnAreFetchedTogether(t *testing.T) {
	c := filetest.New()
	maker, fs, all := attributed(t, c, 500)
	large := strings.Repeat("x", wire.XattrsBytesMax)
	ok(t, maker.SetXattr(ctx, root, all[100].Inode, "user.large", []byte(large), 0))
	for k, e := range all {
		if k == 30 { // the next ones are here by now
			ok(t, maker.SetXattr(ctx, root, all[31].Inode, "user.name", []byte("changed"), 0))
			ok(t, fs.SetXattr(ctx, root, all[32].Inode, "user.name", []byte("changed"), 0))
			all[31].Name, all[32].Name = "changed", "changed"
		}
		hasXattr(t, fs, e.Inode, "user.name", all[k].Name)
	}
	hasXattr(t, fs, all[100].Inode, "user.large", large)
	if n := c.Count("GetXattr") + c.Count("ListXattr") + c.Count("GetXattrs"); n > 25 {
		t.Errorf("the leader was asked %d times", n)
	}
}

func TestExtendedAttributesThatWereFetchedLongAgoMakeRoom(t *testing.T) {
	synctest.Test(t, testEvictionOfXattrs)
}

func testEvictionOfXattrs(t *testing.T) {
	c := filetest.New()
	value := strings.Repeat("x", wire.XattrsBytesMax-100)
	maker, fs, all := attributed(t, c, metacache.XattrsHeld/len(value))
	defer maker.Close(ctx)
	for _, e := range all[:wire.ReaddirMax] {
		ok(t, maker.SetXattr(ctx, root, e.Inode, "user.large", []byte(value), 0))
		synctest.Wait() // for the return of the lease
		_, err := fs.GetAttr(ctx, root, e.Inode)
		ok(t, err)
		hasXattr(t, fs, e.Inode, "user.large", value)
	}
	if first, last := fs.KnowsXattrs(all[0].Inode), fs.KnowsXattrs(all[wire.ReaddirMax-1].Inode); first || !last {
		t.Errorf("kept: of the first file %v, of the last %v", first, last)
	}
	hasXattr(t, fs, all[0].Inode, "user.large", value)
}

func TestOnlyWhatWasAddedToADirectoryIsListedAgain(t *testing.T) {
	c := filetest.New()
	fs, _ := buffering(t, c)
	for k := range 300 {
		ok(t, create(t, fs, fmt.Sprint(k)).Close(ctx))
		r, err := fs.Readdir(ctx, root, &wire.Readdir{Inode: fs.Root(), Plus: true})
		if ok(t, err); len(r.Entries) != k+1 {
			t.Fatalf("%d names, want %d", len(r.Entries), k+1)
		}
	}
	if n := c.Count("DirEntry"); n > 310 {
		t.Errorf("the leader has listed %d names", n)
	}
}

func TestAListingThatIsKeptUpIsAsTheMastersHaveIt(t *testing.T) {
	c := filetest.New()
	fs, cl := buffering(t, c)
	dir, random := fs.Root(), rand.New(rand.NewPCG(1, 2))
	name := func() string { return fmt.Sprint(random.IntN(12)) }
	for range 20000 {
		switch a, b := name(), name(); random.IntN(8) { // many are refused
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
		case 3:
			if f, _, err := fs.Rename(ctx, root, &wire.Rename{OldParent: dir, OldName: a, NewParent: dir, NewName: b}); err == nil {
				_, _ = fs.Link(ctx, root, f.Inode, dir, a)
			}
		case 4:
			_, _, _ = fs.Rename(ctx, root, &wire.Rename{OldParent: dir, OldName: a, NewParent: dir, NewName: b, Flags: wire.RenameExchange})
		default:
			_, _ = fs.Make(ctx, root, &wire.Make{Parent: dir, Name: a, Type: ashlar.TypeFile, Exclusive: true})
		}
		if random.IntN(2) == 0 { // several changes come between two listings
			continue
		}
		got, err := fs.Readdir(ctx, root, &wire.Readdir{Inode: dir})
		ok(t, err)
		ok(t, fs.SyncNames(ctx))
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
	fs, _ := buffering(t, c)
	h := create(t, fs, "f")
	other, _ := newFS(c)
	_, err := other.GetAttr(ctx, root, fs.Root())
	ok(t, err)
	_, err = other.GetAttr(ctx, root, h.Inode()) // from now on it could lock the file
	ok(t, err)
	for want := range 2 {
		_, err := h.TestLock(ctx, wire.Lock{Class: wire.LockOFD, Type: wire.Exclusive, Owner: 1, End: 1})
		if ok(t, err); c.Count("DelegateLocks") != want {
			t.Errorf("%d times at look %d", c.Count("DelegateLocks"), want+1)
		}
	}
	ok(t, h.Close(ctx))
}
