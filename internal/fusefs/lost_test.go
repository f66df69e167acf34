package fusefs_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/file/filetest"
)

// Who was told that data is lost does not find it in the kernel's cache afterwards, while
// others, and reads past the cache, find what was there before.
func TestWhatWasLostIsNotInTheCacheAnyMore(t *testing.T) {
	c := filetest.New()
	dir, cl := mountClient(t, c, nil)
	name := filepath.Join(dir, "f")
	before, after := strings.Repeat("a", 8192), strings.Repeat("b", 8192)
	ok(t, os.WriteFile(name, []byte(before), 0o644))
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	ok(t, err)
	defer f.Close()
	ok(t, f.Sync())
	cl.SetFault(func(op string) error {
		if op == "write" {
			return ashlar.E("write", ashlar.NoSpace, "", nil)
		}
		return nil
	})
	_, err = f.WriteAt([]byte(after), 0)
	ok(t, err)
	if err := f.Sync(); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("%v, want ENOSPC", err)
	}
	got := make([]byte, len(before))
	_, err = f.ReadAt(got, 0)
	ok(t, err)
	if string(got) != before {
		t.Errorf("%q is read", got[:1])
	}
}
