//go:build integration

package posix

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/test/harness"
)

// replacedFor is how long names are replaced.
const replacedFor = 3 * time.Second

// TestANameThatIsReplacedIsAlwaysThere: while one mount writes new files and
// renames them over an old one, whoever opens, looks at or changes that name through
// the other, or the same, has the old or the new, whole, and never an error.
func TestANameThatIsReplacedIsAlwaysThere(t *testing.T) {
	dir, err := os.MkdirTemp(mounted, "replaced-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	for what, through := range map[string]string{"same": dir, "other": other(t, dir)} {
		t.Run(what+" mount", func(t *testing.T) { replace(t, dir, through) })
	}
}

func replace(t *testing.T, dir, through string) {
	at := func(name string) string { return filepath.Join(dir, name) }
	content := func(n int) []byte { return bytes.Repeat([]byte{byte(n)}, 5000) }
	put := func(n int, name, tmp string) error {
		if err := os.WriteFile(at(tmp), content(n), 0o644); err != nil {
			return err
		}
		return os.Rename(at(tmp), at(name))
	}
	point := func(n int) error { // a link leads to what stays
		_ = os.Remove(at("tmp-link"))
		return errors.Join(os.Symlink([]string{"stay", "./stay"}[n%2], at("tmp-link")), os.Rename(at("tmp-link"), at("link")))
	}
	if err := errors.Join(put(0, "f", "tmp"), put(0, "stay", "tmp"), point(0)); err != nil {
		t.Fatal(err)
	}
	stop := make(chan struct{})
	var wg sync.WaitGroup
	rounds := func(what string, fn func(n int) error) {
		wg.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-stop:
					return
				default:
				}
				if err := fn(n); err != nil {
					t.Errorf("%s, round %d: %v", what, n, err)
					return
				}
			}
		})
	}
	whole := func(name string) error {
		b, err := os.ReadFile(filepath.Join(through, name))
		if err == nil && (len(b) != 5000 || !bytes.Equal(b, content(int(b[0])))) {
			err = fmt.Errorf("%d bytes, not all the same", len(b))
		}
		return err
	}
	rounds("replace", func(n int) error { return put(n, "f", "tmp-0") })
	rounds("replace", func(n int) error { return put(n, "f", "tmp-1") })
	rounds("replace a link", point)
	seen := filepath.Join(through, "f")
	for range 2 {
		rounds("read", func(int) error { return whole("f") })
	}
	rounds("read through a link", func(int) error { return whole("link") })
	rounds("stat", func(int) error { _, err := os.Stat(seen); return err })
	rounds("lstat a link", func(int) error { _, err := os.Lstat(filepath.Join(through, "link")); return err })
	rounds("chmod", func(int) error { return os.Chmod(seen, 0o600) })
	rounds("getxattr", func(int) error { _, err := unix.Getxattr(seen, "user.x", nil); return ignore(err, unix.ENODATA) })
	rounds("link", func(int) error { // a file that has lost its last name gets no other
		if err := os.Link(seen, seen+"-link"); err != nil {
			return ignore(err, unix.ENOENT)
		}
		return os.Remove(seen + "-link")
	})
	harness.Elapse(t.Context(), replacedFor)
	close(stop)
	wg.Wait()
}

func ignore(err error, what unix.Errno) error {
	if e, ok := err.(*os.LinkError); ok && e.Err == what || err == what {
		return nil
	}
	return err
}
