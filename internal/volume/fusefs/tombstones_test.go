package fusefs_test

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

// What a rename has replaced, and somebody holds, can be looked at, also when no lease
// tells of it any more.
func TestWhatARenameReplacedCanBeLookedAt(t *testing.T) {
	mkdir := func(name string) error { return os.Mkdir(name, 0o755) }
	file := func(name string) error { return os.WriteFile(name, nil, 0o644) }
	for what, c := range map[string]struct {
		make func(name string) error
		open int
	}{"an open directory": {mkdir, unix.O_RDONLY}, "a directory": {mkdir, unix.O_PATH}, "a file": {file, unix.O_PATH}} {
		t.Run(what, func(t *testing.T) {
			dir, cl := mountClient(t, filetest.New(), nil)
			old, name := filepath.Join(dir, "old"), filepath.Join(dir, "new")
			ok(t, c.make(old))
			ok(t, c.make(name))
			fd, err := unix.Open(name, c.open, 0)
			ok(t, err)
			defer unix.Close(fd)
			ok(t, unix.Rename(old, name))
			cl.Expire() // and with the session its leases
			var st unix.Stat_t
			if err := unix.Fstat(fd, &st); err != nil || st.Nlink != 0 {
				t.Errorf("%d links, %v", st.Nlink, err)
			}
		})
	}
}
