package fusefs_test

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

// Of two mounts that rename one thing to one place only one is told that it did,
// whatever the other knew of both names.
func TestWhatAnotherMountRenamedMeanwhileIsNotRenamed(t *testing.T) {
	file := func(name string) error { return os.WriteFile(name, nil, 0o600) }
	dir := func(name string) error { return os.Mkdir(name, 0o700) }
	for _, c := range []struct {
		what     string
		make     func(name string) error
		old, new string
		there    func(name string) error // made in the new place before
		seen     bool                    // and that was seen
		back     bool                    // it was in the new place, and seen there
		flags    uint
	}{
		{what: "a file", make: file, old: "new/1", new: "cur/1"},
		{what: "a file in its directory", make: file, old: "todo", new: "taken"},
		{what: "a file over another", make: file, old: "new/1", new: "cur/1", there: file},
		{what: "a file over another that was seen", make: file, old: "new/1", new: "cur/1", there: file, seen: true},
		{what: "a token", make: file, old: "free", new: "taken", back: true},
		{what: "a symbolic link", make: func(name string) error { return os.Symlink("x", name) }, old: "todo", new: "taken"},
		{what: "a directory", make: dir, old: "new/1", new: "cur/1"},
		{what: "a directory in its directory", make: dir, old: "todo", new: "taken"},
		{what: "a directory over another", make: dir, old: "todo", new: "taken", there: dir},
		{what: "an exchange", make: file, old: "new/1", new: "cur/1", there: file, seen: true, flags: unix.RENAME_EXCHANGE},
	} {
		t.Run(c.what, func(t *testing.T) {
			cluster := filetest.New()
			a, cl := mountClient(t, cluster, nil)
			b := mount(t, cluster)
			move := func(in, from, to string) error { return unix.Rename(filepath.Join(in, from), filepath.Join(in, to)) }
			ok(t, os.Mkdir(filepath.Join(b, "new"), 0o755))
			ok(t, os.Mkdir(filepath.Join(b, "cur"), 0o755))
			ok(t, c.make(filepath.Join(b, c.old)))
			if c.there != nil {
				ok(t, c.there(filepath.Join(b, c.new)))
			}
			if c.back {
				ok(t, move(b, c.old, c.new))
				ok(t, lstat(a, c.new))
				ok(t, move(b, c.new, c.old))
			}
			if c.seen {
				ok(t, lstat(a, c.new))
				ok(t, file(filepath.Join(b, "cur", "other"))) // it is asked for again
			}
			for _, name := range []string{"new", "cur", c.old} {
				ok(t, lstat(a, name))
			}
			var once sync.Once
			cl.SetFault(func(op string) error {
				if op == "Lookup" { // for the new name
					once.Do(func() { ok(t, move(b, c.old, c.new)) })
				}
				return nil
			})
			err := unix.Renameat2(unix.AT_FDCWD, filepath.Join(a, c.old), unix.AT_FDCWD, filepath.Join(a, c.new), c.flags)
			if !errors.Is(err, unix.ENOENT) {
				t.Errorf("both have renamed it: %v", err)
			}
			once.Do(func() { t.Error("the leader was not asked for the new name") })
			ok(t, lstat(a, c.new))
		})
	}
}

func lstat(dir, name string) error {
	_, err := os.Lstat(filepath.Join(dir, name))
	return err
}

// What another mount has moved is renamed, opened and walked through in its new place
// as anything is.
func TestWhatAnotherMountMovedIsUsedInItsPlace(t *testing.T) {
	cluster := filetest.New()
	a, b := mount(t, cluster), mount(t, cluster)
	at := func(in, name string) string { return filepath.Join(in, name) }
	ok(t, os.Mkdir(at(b, "dir"), 0o755))
	for _, name := range []string{"f", "g", "linked", "dir/f"} {
		ok(t, os.WriteFile(at(b, name), []byte(name), 0o644))
	}
	ok(t, os.Link(at(b, "linked"), at(b, "link")))
	for _, name := range []string{"f", "g", "linked", "link", "dir/f"} {
		want(t, at(a, name), map[bool]string{true: "linked", false: name}[name == "link"])
	}
	open, err := os.Open(at(a, "f"))
	ok(t, err)
	defer open.Close()
	for _, name := range []string{"f", "g", "dir"} {
		ok(t, os.Rename(at(b, name), at(b, name+"-moved")))
	}
	ok(t, os.Rename(at(a, "f-moved"), at(a, "f-again")))
	want(t, at(a, "f-again"), "f")
	var held, named unix.Stat_t
	ok(t, unix.Fstat(int(open.Fd()), &held))
	ok(t, unix.Stat(at(b, "f-again"), &named))
	if held.Ino != named.Ino || held.Ctim != named.Ctim {
		t.Errorf("an open file that was renamed: %+v, by name: %+v", held, named)
	}
	want(t, at(a, "g-moved"), "g")
	ok(t, os.Rename(at(a, "dir-moved/f"), at(a, "dir-moved/g")))
	want(t, at(a, "dir-moved/g"), "dir/f")
	ok(t, os.Rename(at(a, "linked"), at(a, "link"))) // two names of one file: nothing happens
	want(t, at(a, "linked"), "linked")
}
