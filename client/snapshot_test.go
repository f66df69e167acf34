package client

import (
	"errors"
	"io/fs"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

// What was written and not synced is in a clone, by whichever client it is made.
func TestACloneHasWhatWasWrittenBefore(t *testing.T) {
	c := filetest.New()
	v, w := newVolume(c), newVolume(c)
	f, err := v.Create("f")
	ok(t, err)
	defer f.Close()
	for i, by := range []*Volume{v, w} {
		_, err = f.WriteAt([]byte{'1' + byte(i)}, 0)
		ok(t, err)
		name := []string{"a", "b"}[i]
		ok(t, by.Clone("f", name))
		_, err = f.WriteAt([]byte("x"), 0)
		ok(t, err)
		if b, err := w.ReadFile(name); err != nil || b[0] != '1'+byte(i) {
			t.Errorf("clone %s has %q: %v", name, b, err)
		}
	}
	if b, err := w.ReadFile("f"); err != nil || string(b) != "x" {
		t.Errorf("the file has %q: %v", b, err)
	}
	if err := v.Clone("f", "a"); !errors.Is(err, fs.ErrExist) {
		t.Errorf("over another file: %v", err)
	}
}

func TestAFileGoesBackToAnEarlierClone(t *testing.T) {
	c := filetest.New()
	v, w := newVolume(c), newVolume(c)
	ok(t, v.WriteFile("f", []byte("old"), 0o600))
	ok(t, v.Clone("f", "snap"))
	ok(t, v.WriteFile("f", []byte("newer"), 0o600))
	ok(t, v.Restore("f", "snap"))
	for _, x := range []*Volume{v, w} {
		if b, err := x.ReadFile("f"); err != nil || string(b) != "old" {
			t.Errorf("it has %q: %v", b, err)
		}
	}
	open, err := v.Open("f")
	ok(t, err)
	defer open.Close()
	if err := v.Restore("f", "snap"); ashlar.KindOf(err) != ashlar.Busy {
		t.Errorf("while it is open: %v", err)
	}
}

func TestASnapshotOfATreeIsThereWholeOrNotAtAll(t *testing.T) {
	c := filetest.New()
	v := newVolume(c)
	ok(t, v.MkdirAll("src/deep", 0o755))
	ok(t, v.WriteFile("src/one", []byte("1"), 0o640))
	ok(t, v.WriteFile("src/deep/two", []byte("2"), 0o600))
	ok(t, v.Link("src/one", "src/deep/one"))
	ok(t, v.Symlink("one", "src/link"))
	ok(t, v.Chmod("src/deep", 0o500))
	var mu sync.Mutex
	made := map[string]bool{}
	ok(t, v.Snapshot("src", "dst", func(name string) { mu.Lock(); made[name] = true; mu.Unlock() }))
	if len(made) < 5 {
		t.Errorf("told of %v", made)
	}
	ok(t, v.WriteFile("src/one", []byte("changed"), 0o640))
	if b, err := v.ReadFile("dst/one"); err != nil || string(b) != "1" {
		t.Errorf("one has %q: %v", b, err)
	}
	a, err := v.Stat("dst/one")
	ok(t, err)
	b, err := v.Stat("dst/deep/one")
	ok(t, err)
	if a.Sys().(*ashlar.Attr).Inode != b.Sys().(*ashlar.Attr).Inode {
		t.Error("two names of one file are of two files")
	}
	if to, err := v.ReadLink("dst/link"); err != nil || to != "one" {
		t.Errorf("the link leads to %q: %v", to, err)
	}
	if d, err := v.Stat("dst/deep"); err != nil || d.Mode().Perm() != 0o500 {
		t.Errorf("%v: %v", d, err)
	}

	// Within itself, and one that breaks off.
	ok(t, v.Snapshot("src", "src/inner", nil))
	if l, err := v.ReadDir("src/inner"); err != nil || len(l) != 3 {
		t.Errorf("%v: %v", l, err)
	}
	cl := c.Client()
	broken := openVolume(c, cl)
	cl.SetFault(func(op string) error {
		if op == "Clone" {
			return ashlar.Quota
		}
		return nil
	})
	if err := broken.Snapshot("src", "other", nil); !errors.Is(err, ashlar.Quota) {
		t.Errorf("it breaks off with %v", err)
	}
	if _, err := v.Stat("other"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("half a tree: %v", err)
	}
	if l, err := v.SnapshotLeftovers("."); err != nil || len(l) > 0 {
		t.Errorf("left over: %v, %v", l, err)
	}
	ok(t, v.Mkdir(snapshotPrefix+"1", 0o700))
	if l, err := v.SnapshotLeftovers("."); err != nil || len(l) != 1 {
		t.Errorf("left over: %v, %v", l, err)
	}
}

// Whoever makes a snapshot of a tree may be gone at any request: then there is all of it
// under its name, or nothing.
func TestASnapshotOfATreeThatIsBrokenOffIsNotThere(t *testing.T) {
	for n := 1; ; n++ {
		c := filetest.New()
		v, cl := newVolume(c), c.Client()
		ok(t, v.MkdirAll("src/deep", 0o755))
		for _, name := range []string{"src/one", "src/deep/two", "src/deep/three"} {
			ok(t, v.WriteFile(name, []byte(name), 0o640))
		}
		left := atomic.Int64{}
		left.Store(int64(n))
		cl.SetFault(func(string) error {
			if left.Add(-1) < 0 {
				return ashlar.Canceled
			}
			return nil
		})
		err := openVolume(c, cl).Snapshot("src", "dst", nil)
		if _, serr := v.Stat("dst"); (serr == nil) != (err == nil) {
			t.Fatalf("gone at request %d: the snapshot ended with %v, and %v", n, err, serr)
		}
		if err == nil {
			for _, name := range []string{"one", "deep/two", "deep/three"} {
				if b, err := v.ReadFile("dst/" + name); err != nil || string(b) != "src/"+name {
					t.Errorf("%s has %q: %v", name, b, err)
				}
			}
			if n < 8 {
				t.Errorf("it took %d requests", n)
			}
			return
		}
	}
}

func TestASnapshotGoesOnWhileItsTreeIsChanged(t *testing.T) {
	c := filetest.New()
	v, cl := newVolume(c), c.Client()
	ok(t, v.MkdirAll("src/deep/gone", 0o755))
	ok(t, v.WriteFile("src/deep/saved", []byte("old"), 0o640))
	ok(t, v.WriteFile("new", []byte("new"), 0o640))
	change := sync.OnceValue(func() error {
		return errors.Join(v.Rename("new", "src/deep/saved"), v.Remove("src/deep/gone"), v.Rename("src/deep", "src/moved"))
	})
	cl.SetFault(func(op string) error {
		if op == "Clone" {
			return change()
		}
		return nil
	})
	ok(t, openVolume(c, cl).Snapshot("src", "dst", nil))
	if _, err := v.ReadFile("dst/deep/saved"); err != nil {
		t.Errorf("a file that was there all the time: %v", err)
	}
}

func TestTreesWithNamesThatAreNoTextAreSnapshottedAndRemoved(t *testing.T) {
	v := newVolume(filetest.New())
	src, err := v.makeDir(entry{v.root, "src"}, 0o755)
	ok(t, err)
	_, err = v.makeDir(entry{src.Inode, "caf\xe9"}, 0o755)
	ok(t, err)
	ok(t, v.Snapshot("src", "dst", nil))
	if l, err := v.ReadDir("dst"); err != nil || len(l) != 1 || l[0].Name() != "caf\xe9" {
		t.Errorf("%v: %v", l, err)
	}
	ok(t, v.RemoveAll("dst"))
}
