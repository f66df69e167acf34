package fusefs_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

// Who was told that data is lost does not find it in the kernel's cache afterwards, while
// others, and reads past the cache, find what was there before.
func TestWhatWasLostIsNotInTheCacheAnyMore(t *testing.T) {
	c := filetest.New()
	dir, cl := mountClient(t, c, nil)
	name := filepath.Join(dir, "f")
	before, after := strings.Repeat("a", 8192), strings.Repeat("b", 8192)
	f, err := os.Create(name)
	ok(t, err)
	defer f.Close()
	_, err = f.WriteString(before)
	ok(t, errors.Join(err, f.Sync()))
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

func TestStoresToAMappingSurviveALostSessionUnlessAnotherClientWrote(t *testing.T) {
	for _, written := range []bool{false, true} {
		c := filetest.New()
		dir, cl := mountClient(t, c, nil)
		other := filepath.Join(mount(t, c), "f")
		f, err := os.Create(filepath.Join(dir, "f"))
		ok(t, err)
		defer f.Close()
		_, err = f.WriteString("before")
		ok(t, errors.Join(err, f.Sync()))
		m, err := unix.Mmap(int(f.Fd()), 0, 6, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		ok(t, err)
		defer unix.Munmap(m)
		// The kernel stores: a page fault in Go code could block the runtime that serves it.
		r, w, err := os.Pipe()
		ok(t, err)
		_, err = w.WriteString("stored")
		ok(t, errors.Join(err, w.Close()))
		_, err = r.Read(m)
		ok(t, errors.Join(err, r.Close()))
		want := "stored"
		cl.ExpireWhile(func() {
			if written {
				want = "theirs"
				ok(t, os.WriteFile(other, []byte(want), 0o644))
			}
		})
		for range 2 {
			if err := f.Sync(); errors.Is(err, unix.EIO) != written {
				t.Errorf("written %v: fsync: %v", written, err)
			}
		}
		if got, err := os.ReadFile(other); string(got) != want {
			t.Errorf("written %v: the file has %q: %v", written, got, err)
		}
	}
}
