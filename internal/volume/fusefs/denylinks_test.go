package fusefs_test

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

func TestDeniedLinksAreNeitherFollowedNorRead(t *testing.T) {
	patterns := filepath.Join(t.TempDir(), "patterns")
	ok(t, os.WriteFile(patterns, []byte("dir\nsnap-*\n"), 0o600))
	dir, _ := mountClient(t, filetest.New(), func(o *fusefs.Options) { o.DenyLinks = patterns })
	in := func(name string) string { return filepath.Join(dir, name) }
	denied := func(link string) {
		t.Helper()
		_, followed := os.Stat(in(link + "/file"))
		_, read := os.Readlink(in(link))
		if !errors.Is(followed, syscall.EACCES) || !errors.Is(read, syscall.EACCES) {
			t.Errorf("%s: following gives %v, reading gives %v", link, followed, read)
		}
	}
	ok(t, os.Mkdir(in("dir"), 0o755))
	ok(t, os.WriteFile(in("dir/file"), []byte("text"), 0o644))
	for _, link := range []string{"snap-1", "renamed", "later", "last"} {
		ok(t, os.Symlink("dir", in(link)))
	}
	_, err := os.ReadDir(dir) // A listing must not put a link into the kernel's cache.
	ok(t, err)
	denied("snap-1")

	want(t, in("renamed/file"), "text")
	ok(t, os.Rename(in("renamed"), in("snap-2")))
	denied("snap-2")

	want(t, in("later/file"), "text")
	ok(t, os.WriteFile(patterns, []byte("later\n"), 0o600))
	denied("later")

	want(t, in("last/file"), "text")
	ok(t, os.Remove(patterns))
	denied("last")
	want(t, in("dir/file"), "text")
}
