//go:build integration

package posix

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/client"
)

// largeEntries is how many names the large directory has unless
// ASHLAR_POSIX_ENTRIES says otherwise; make test-long STAGE=posix has a million.
const largeEntries = 5000

// What a process may take, in KiB: a mount keeps what it knows under leases, up to a
// limit, and has so much dirty at most; a node keeps metadata on disk.
const (
	mountRSSMax = 256 << 10
	nodeRSSMax  = 1 << 20
)

// timed runs a part of a test and says how long it took.
func timed(t *testing.T, what string, n int, fn func()) {
	t.Helper()
	began := time.Now()
	fn()
	took := time.Since(began)
	t.Logf("%s: %v, %.0f a second", what, took.Round(time.Millisecond), float64(n)/took.Seconds())
}

// peak is the most memory that a process has had, in KiB.
func peak(t *testing.T, pid int) int {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(b), "VmHWM:")
	n, err := strconv.Atoi(strings.Fields(rest)[0])
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// TestALargeDirectory is made, listed whole, looked through and emptied, through
// two mounts, and neither they nor the masters grow with it beyond a limit.
func TestALargeDirectory(t *testing.T) {
	n := largeEntries
	if os.Getenv("ASHLAR_POSIX_ENTRIES") != "" {
		n = entries(t)
	}
	dir, err := os.MkdirTemp(mounted, "large-")
	if err != nil {
		t.Fatal(err)
	}
	v := sdk(t)
	sub, err := v.SubVolume(filepath.Base(dir))
	if err != nil {
		t.Fatal(err)
	}
	// The kernel changes one name of a directory at a time; the SDK does not.
	timed(t, "made", n, func() {
		together(t, n, func(name string) error {
			f, err := sub.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
			if err != nil {
				return err
			}
			return f.Close()
		})
	})
	few := min(n, 500)
	timed(t, "more made and removed through a mount", few, func() {
		for k := range few {
			name := filepath.Join(dir, fmt.Sprintf("come-%d", k))
			if err := errors.Join(unix.Mknod(name, unix.S_IFREG|0o644, 0), unix.Unlink(name)); err != nil {
				t.Fatal(err)
			}
		}
	})
	for _, d := range []string{dir, other(t, dir), dir} {
		timed(t, "listed", n, func() { staying(t, names(t, d), n) })
	}
	for _, d := range []string{other(t, dir), dir} {
		timed(t, "1000 looked up", 1000, func() {
			for range 1000 {
				k := rand.IntN(n)
				if _, err := os.Lstat(filepath.Join(d, fmt.Sprintf("stay-%d", k))); err != nil {
					t.Fatal(err)
				}
				if _, err := os.Lstat(filepath.Join(d, fmt.Sprintf("stray-%d", k))); !errors.Is(err, os.ErrNotExist) {
					t.Fatal(err)
				}
			}
		})
	}
	timed(t, "ls -l", n, func() {
		out, err := exec.Command("ls", "-lU", other(t, dir)).Output()
		if lines := strings.Count(string(out), "\n"); err != nil || lines != n+1 {
			t.Fatalf("%d lines, %v", lines, err)
		}
	})
	timed(t, "removed", n, func() { together(t, n, sub.Remove) })
	if left := names(t, other(t, dir)); len(left) != 2 {
		t.Errorf("%d names are left", len(left)-2)
	}
	if err := os.Remove(dir); err != nil {
		t.Error(err)
	}
	mountsAreSmall(t)
	for _, pid := range nodes(t) {
		if kib := peak(t, pid); kib > nodeRSSMax {
			t.Errorf("the node had %d MiB", kib>>10)
		} else {
			t.Logf("the node had %d MiB at most", kib>>10)
		}
	}
}

func mountsAreSmall(t *testing.T) {
	t.Helper()
	for k, m := range mounts {
		if kib := peak(t, m.PID); kib > mountRSSMax {
			t.Errorf("mount %d had %d MiB", k, kib>>10)
		} else {
			t.Logf("mount %d had %d MiB at most", k, kib>>10)
		}
	}
}

// TestAMountStaysSmallWhileManyFilesAreWritten and read, as much at once as it takes.
func TestAMountStaysSmallWhileManyFilesAreWritten(t *testing.T) {
	const files, size = 24, 16 << 20
	dir, err := os.MkdirTemp(mounted, "many-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	each := func(fn func(name string) error) {
		var g errgroup.Group
		for k := range files {
			g.Go(func() error { return fn(fmt.Sprintf("%s/%d", dir, k)) })
		}
		if err := g.Wait(); err != nil {
			t.Fatal(err)
		}
	}
	b := make([]byte, size)
	each(func(name string) error { return os.WriteFile(name, b, 0o644) })
	dir = other(t, dir)
	each(func(name string) error {
		got, err := os.ReadFile(name)
		if err == nil && len(got) != size {
			err = fmt.Errorf("%s: %d bytes", name, len(got))
		}
		return err
	})
	mountsAreSmall(t)
}

// nodes returns the processes of the cluster's nodes.
func nodes(t *testing.T) []int {
	t.Helper()
	if cluster == nil {
		return nil
	}
	pid, err := cluster.PID("n1")
	if err != nil {
		t.Fatal(err)
	}
	return []int{pid}
}

// names returns all names of a directory.
func names(t *testing.T, dir string) (all []dirent) {
	t.Helper()
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	for {
		part := getdents(t, fd, 256<<10)
		if len(part) == 0 {
			return all
		}
		all = append(all, part...)
	}
}

// sdk opens the mounted volume without the kernel.
func sdk(t *testing.T) *client.Volume {
	t.Helper()
	if cluster == nil {
		t.Skip("needs a cluster of its own")
	}
	conf, err := client.LoadConfig(cluster.ClientFile())
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.DialConfig(t.Context(), conf)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close(context.Background()) })
	v, err := c.Volume(t.Context(), "main")
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// together calls fn with the names that makeEntries makes, many at a time.
func together(t *testing.T, n int, fn func(name string) error) {
	t.Helper()
	var g errgroup.Group
	const at = 256
	for k := range at {
		g.Go(func() error {
			for i := k; i < n; i += at {
				if err := fn(fmt.Sprintf("stay-%d", i)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
}
