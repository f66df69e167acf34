package fusefs_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

// A directory is listed in batches, which outlast the lease under which they were
// asked for: the kernel is told of nothing in one that changed since, by another
// mount or this one.
func TestAListingTellsNothingThatHasChangedMeanwhile(t *testing.T) {
	for _, elsewhere := range []bool{false, true} {
		t.Run(fmt.Sprint("elsewhere=", elsewhere), func(t *testing.T) {
			c := filetest.New()
			a := mount(t, c)
			by := a
			if elsewhere {
				by = mount(t, c)
			}
			const n = 600
			name := func(k int) string { return fmt.Sprintf("file-with-a-long-name-%04d", k) }
			for k := range n {
				ok(t, os.WriteFile(filepath.Join(a, name(k)), []byte("old"), 0o644))
			}
			d, err := os.Open(a)
			ok(t, err)
			defer d.Close()
			seen, err := d.Readdirnames(1) // the kernel has asked for the first few by now
			ok(t, err)
			later := [4]string{name(n - 1), name(n - 2), name(n - 3), name(n - 4)}
			ok(t, os.Remove(filepath.Join(by, later[0])))
			ok(t, os.Rename(filepath.Join(by, later[1]), filepath.Join(by, "moved")))
			ok(t, os.Chmod(filepath.Join(by, later[2]), 0o600))
			ok(t, os.WriteFile(filepath.Join(by, later[3]), []byte("newer"), 0o644))
			for len(seen) < n {
				// A lookup gives the lease back that was taken, and has the kernel ask
				// for attributes with the next entries.
				_, err := os.Stat(filepath.Join(a, seen[len(seen)-1]))
				ok(t, err)
				more, err := d.Readdirnames(20)
				if len(more) == 0 || err != nil {
					break
				}
				seen = append(seen, more...)
			}
			for _, gone := range later[:2] {
				if _, err := os.Stat(filepath.Join(a, gone)); !errors.Is(err, syscall.ENOENT) {
					t.Errorf("%s: %v", gone, err)
				}
			}
			if st, err := os.Stat(filepath.Join(a, later[2])); err != nil || st.Mode().Perm() != 0o600 {
				t.Errorf("mode of %s: %v, %v", later[2], st, err)
			}
			if st, err := os.Stat(filepath.Join(a, later[3])); err != nil || st.Size() != 5 {
				t.Errorf("size of %s: %v, %v", later[3], st, err)
			}
		})
	}
}

// The kernel moves a name that it holds when it is renamed, and holds it on: what
// another mount does to it there is seen.
func TestANameThatWasMovedHereIsDroppedWhenOthersChangeIt(t *testing.T) {
	c := filetest.New()
	a, b := mount(t, c), mount(t, c)
	ok(t, os.Mkdir(filepath.Join(b, "to"), 0o755))
	for _, to := range []string{"new", "to/new"} {
		ok(t, os.WriteFile(filepath.Join(b, "old"), []byte("old"), 0o644))
		want(t, filepath.Join(a, "old"), "old")
		ok(t, os.Rename(filepath.Join(a, "old"), filepath.Join(a, to)))
		ok(t, os.Remove(filepath.Join(b, to)))
		if _, err := os.Stat(filepath.Join(a, to)); !errors.Is(err, syscall.ENOENT) {
			t.Errorf("%s was removed, and is there: %v", to, err)
		}
	}
}

// The kernel knows of a name that was looked for more than once that it is not there.
func TestANameThatWasNotThereIsFoundWhenAnotherMountMakesIt(t *testing.T) {
	c := filetest.New()
	a, b := mount(t, c), mount(t, c)
	here, there := filepath.Join(a, "f"), filepath.Join(b, "f")
	for round := range 30 {
		for range 3 {
			if _, err := os.Stat(here); !errors.Is(err, syscall.ENOENT) {
				t.Fatalf("round %d: it is not there: %v", round, err)
			}
		}
		switch round % 3 {
		case 0:
			ok(t, os.WriteFile(there, nil, 0o644))
		case 1:
			ok(t, os.Mkdir(there, 0o755))
		case 2:
			ok(t, os.WriteFile(there+"-", nil, 0o644))
			ok(t, os.Rename(there+"-", there))
		}
		if _, err := os.Stat(here); err != nil {
			t.Fatalf("round %d: it was made: %v", round, err)
		}
		if round%2 == 0 {
			ok(t, os.Remove(there))
		} else {
			ok(t, os.Remove(here))
		}
	}
}
