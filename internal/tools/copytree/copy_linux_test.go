package copytree

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
)

// privateACL gives access to the owner and to user 2002, but not to the group. Its mask is rw-.
const privateACL = "\x02\x00\x00\x00" + "\x01\x00\x06\x00\xff\xff\xff\xff" + "\x02\x00\x06\x00\xd2\x07\x00\x00" +
	"\x04\x00\x00\x00\xff\xff\xff\xff" + "\x10\x00\x06\x00\xff\xff\xff\xff" + "\x20\x00\x00\x00\xff\xff\xff\xff"

func setXattr(t *testing.T, name, attr, value string) {
	t.Helper()
	if err := unix.Setxattr(name, attr, []byte(value), 0); errors.Is(err, unix.EOPNOTSUPP) {
		t.Skipf("the temporary directory does not support %s", attr)
	} else if err != nil {
		t.Fatal(err)
	}
}

func TestAnArchiveCopyHasTheAttributesOfItsSource(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFiles(t, "src/private", "src/plain", "dst/src/private")
	setXattr(t, "dst/src/private", "user.old", "stale")
	setXattr(t, "dst/src", acl.Default, privateACL)
	setXattr(t, "src/private", "user.color", "red")
	setXattr(t, "src/private", acl.Access, privateACL)
	if err := run(t, Options{Archive: true}, Local("dst"), Local("src")); err != nil {
		t.Fatal(err)
	}
	for _, want := range []struct{ name, attr, value string }{
		{"dst/src/private", "user.color", "red"},
		{"dst/src/private", acl.Access, privateACL},
		{"dst/src/private", "user.old", ""},
		{"dst/src/plain", acl.Access, ""},
		{"dst/src", acl.Default, ""},
	} {
		if got, err := (localTree{}).GetXattr(want.name, want.attr); string(got) != want.value {
			t.Errorf("%s of %s is %q (%v), want %q", want.attr, want.name, got, err, want.value)
		}
	}
}

// treeWithoutXattrs is a destination such as a FAT file system.
type treeWithoutXattrs struct{ localTree }

func (treeWithoutXattrs) SetXattr(string, string, []byte, int) error { return unix.EOPNOTSUPP }

func TestACopyWithoutItsACLIsPrivateAndFails(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFiles(t, "src/a", "src/b")
	setXattr(t, "src/a", acl.Access, privateACL)
	err := run(t, Options{Archive: true}, Path{treeWithoutXattrs{}, "dst", "dst"}, Local("src"))
	if err == nil || !strings.Contains(err.Error(), acl.Access+" of dst/a") {
		t.Errorf("the copy returned %v, want an error that names the ACL of dst/a", err)
	}
	for name, want := range map[string]os.FileMode{"dst/a": 0o600, "dst/b": 0o644} {
		if fi, err := os.Stat(name); err != nil || fi.Mode() != want {
			t.Errorf("%s is %v (%v), want mode %v", name, fi, err, want)
		}
	}
}

func TestASparseFileStaysSparse(t *testing.T) {
	const size = 8 << 20
	for name, offsets := range map[string][]int64{"empty": nil, "final hole": {0, 3 << 20}, "final data": {5000, size - 4}} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			f, err := os.Create("src")
			if err != nil {
				t.Fatal(err)
			}
			want := make([]byte, size)
			for _, off := range offsets {
				copy(want[off:], "data")
				f.WriteAt([]byte("data"), off)
			}
			if err := errors.Join(f.Truncate(size), f.Close(), run(t, Options{}, Local("dst"), Local("src"))); err != nil {
				t.Fatal(err)
			}
			if got, err := os.ReadFile("dst"); !bytes.Equal(got, want) {
				t.Errorf("the copy has wrong data: %d bytes (%v)", len(got), err)
			}
			var st syscall.Stat_t
			if err := syscall.Stat("dst", &st); err != nil || st.Blocks*512 > size/8 {
				t.Errorf("the copy uses %d bytes (%v)", st.Blocks*512, err)
			}
		})
	}
}

func TestACopyDoesNotWriteThroughTheLinksOfAnEarlierCopy(t *testing.T) {
	for name, link := range map[string]func(old, name string) error{"hard": os.Link, "symbolic": func(_, name string) error { return os.Symlink("a", name) }} {
		for _, o := range []Options{{Archive: true}, {Recursive: true}} {
			t.Run(fmt.Sprint(name, o), func(t *testing.T) {
				t.Chdir(t.TempDir())
				writeFiles(t, "src/a", "src/b", "dst/src/a")
				if err := errors.Join(link("dst/src/a", "dst/src/b"), run(t, o, Local("dst"), Local("src"))); err != nil {
					t.Fatal(err)
				}
				for _, want := range []string{"src/a", "src/b"} {
					if got, err := os.ReadFile("dst/" + want); string(got) != want {
						t.Errorf("the copy of %s contains %q (%v)", want, got, err)
					}
				}
			})
		}
	}
}

func TestADirectoryIsNotCopiedThroughASymbolicLink(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFiles(t, "src/new/f", "dst/src/old/f")
	if err := os.Symlink("old", "dst/src/new"); err != nil {
		t.Fatal(err)
	}
	if err := run(t, Options{Archive: true}, Local("dst"), Local("src")); !errors.Is(err, ashlar.NotDir) {
		t.Errorf("the copy returned %v, want %v", err, ashlar.NotDir)
	}
	if got, err := os.ReadFile("dst/src/old/f"); string(got) != "dst/src/old/f" {
		t.Errorf("the file behind the link contains %q (%v)", got, err)
	}
}

func TestAnArchiveCopyKeepsTheTimesAndHardLinksOfSymbolicLinks(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFiles(t, "src/f")
	then := time.Unix(1e9, 0)
	if err := errors.Join(os.Symlink("f", "src/a"), os.Link("src/a", "src/b"), localTree{}.Lchtimes("src/a", then, then),
		run(t, Options{Archive: true}, Local("dst"), Local("src"))); err != nil {
		t.Fatal(err)
	}
	a, errA := os.Lstat("dst/a")
	b, errB := os.Lstat("dst/b")
	if err := errors.Join(errA, errB); err != nil {
		t.Fatal(err)
	}
	if !os.SameFile(a, b) || !a.ModTime().Equal(then) {
		t.Errorf("one file: %v, modified at %v; want one file, modified at %v", os.SameFile(a, b), a.ModTime(), then)
	}
}

func wantMode(t *testing.T, name string, want os.FileMode) {
	t.Helper()
	if fi, err := os.Stat(name); err != nil {
		t.Error(err)
	} else if fi.Mode().Perm() != want {
		t.Errorf("%s has the mode %v, want %v", name, fi.Mode().Perm(), want)
	}
}

// treeWithWindowsACLs has a Windows ACL on every file. Only root could set a real one.
type treeWithWindowsACLs struct {
	localTree
	removed *[]string
}

func (treeWithWindowsACLs) ListXattr(string) ([]string, error) { return []string{acl.Windows}, nil }

func (t treeWithWindowsACLs) RemoveXattr(name, _ string) error {
	*t.removed = append(*t.removed, name)
	return nil
}

func TestAnArchiveCopyLeavesTheWindowsACLsOfItsDestination(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFiles(t, "src/a", "dst/src/a")
	var removed []string
	if err := run(t, Options{Archive: true}, Path{treeWithWindowsACLs{removed: &removed}, "dst", "dst"}, Local("src")); err != nil || len(removed) > 0 {
		t.Errorf("the copy has removed the Windows ACLs of %v: %v", removed, err)
	}
}

func TestAnArchiveCopyClosesItsDestinationBeforeItWrites(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFiles(t, "src/a", "dst/src/a")
	if err := errors.Join(os.Chmod("src", 0o750), os.Chmod("src/a", 0o600)); err != nil {
		t.Fatal(err)
	}
	opened := false
	from := changingTree{onOpen: func() error {
		opened = true
		wantMode(t, "dst/src", 0o750)
		wantMode(t, "dst/src/a", 0o600)
		return nil
	}}
	if err := run(t, Options{Archive: true}, Local("dst"), Path{from, "src", "src"}); err != nil || !opened {
		t.Fatalf("the copy has not read its source: %v", err)
	}
}

func TestAPlainCopyAdmitsNoFurtherUsers(t *testing.T) {
	t.Chdir(t.TempDir())
	defer syscall.Umask(syscall.Umask(0o022))
	writeFiles(t, "src/acl", "src/shared", "src/new/shared", "src/public", "dst/src/public")
	setXattr(t, "src/acl", acl.Access, privateACL)
	err := errors.Join(os.Chmod("src/shared", 0o660), os.Chmod("src/new", 0o770), os.Chmod("dst/src/public", 0o600))
	if err = errors.Join(err, run(t, Options{Recursive: true}, Local("dst"), Local("src"))); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]os.FileMode{"acl": 0o600, "shared": 0o640, "new": 0o750, "public": 0o600} {
		wantMode(t, "dst/src/"+name, want)
	}
}

func TestAnArchiveCopyTakesItsDestinationFromItsOwnerBeforeItWrites(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can change owners")
	}
	t.Chdir(t.TempDir())
	writeFiles(t, "src/a", "dst/src/a")
	if err := errors.Join(os.Chown("dst/src", 2002, 0), os.Chown("dst/src/a", 2002, 0)); err != nil {
		t.Fatal(err)
	}
	c, err := New(Options{Archive: true}, []Path{Local("src")}, Local("dst"))
	if err != nil {
		t.Fatal(err)
	}
	err = c.Run(t.Context(), Progress{func(string) {}, func(int) {
		for _, name := range []string{"dst/src", "dst/src/a"} {
			if fi, err := os.Stat(name); err != nil || statOf(fi).uid != 0 {
				t.Errorf("%s has new data and its old owner: %v", name, err)
			}
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
}
