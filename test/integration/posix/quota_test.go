//go:build integration

package posix

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/test/harness"
)

// ashlar runs a command and returns its output. For an existing mount it uses the installed binary.
func ashlar(t *testing.T, args ...string) []byte {
	t.Helper()
	bin := harness.Binary()
	if cluster == nil {
		bin = "ashlar"
	}
	var stderr bytes.Buffer
	cmd := exec.Command(bin, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("ashlar %v: %v\n%s", args, err, &stderr)
	}
	return out
}

// limited makes a directory of so many bytes and inodes, itself included.
func limited(t *testing.T, bytes, inodes string) string {
	t.Helper()
	dir, err := os.MkdirTemp(mounted, "quota-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	ashlar(t, "quota", "set", dir, "--bytes", bytes, "--inodes", inodes)
	return dir
}

// TestAWriteBeyondAQuotaFails itself, and not some time later; what had room is
// there.
func TestAWriteBeyondAQuotaFails(t *testing.T) {
	const limit = 5<<20 + 1000
	dir := limited(t, "5243880", "none")
	for _, flags := range []int{0, unix.O_APPEND, unix.O_DSYNC, unix.O_DIRECT} {
		name := filepath.Join(dir, "f")
		f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|flags, 0o644)
		if err != nil {
			t.Fatal(err)
		}
		b, n := aligned(64<<10), 0
		for {
			k, err := unix.Write(int(f.Fd()), b)
			if err != nil {
				if err != unix.EDQUOT {
					t.Errorf("flags %x, after %d bytes: %v", flags, n, err)
				}
				break
			}
			n += k
		}
		if n != limit {
			t.Errorf("flags %x: %d bytes had room, want %d", flags, n, limit)
		}
		// What is there can be written again, and nothing else changed.
		if _, err := unix.Pwrite(int(f.Fd()), b, 0); err != nil && flags&unix.O_APPEND == 0 { // which pwrite(2) does, too
			t.Errorf("flags %x: the first bytes again: %v", flags, err)
		}
		if err := unix.Ftruncate(int(f.Fd()), limit+1); err != unix.EDQUOT {
			t.Errorf("truncate to more: %v", err)
		}
		if err := unix.Fallocate(int(f.Fd()), 0, 0, limit+1); err != unix.EDQUOT {
			t.Errorf("fallocate of more: %v", err)
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			t.Errorf("flags %x: fsync and close: %v", flags, err)
		}
		if st, err := os.Stat(filepath.Join(other(t, dir), "f")); err != nil || st.Size() != limit {
			t.Errorf("flags %x: the other mount sees %v, %v", flags, st, err)
		}
		var s unix.Statfs_t
		if err := unix.Statfs(name, &s); err != nil || s.Blocks != limit/4096 || s.Bavail != 0 || s.Bfree != 0 {
			t.Errorf("df: %+v, %v", s, err)
		}
		if err := os.Remove(name); err != nil {
			t.Fatal(err)
		}
	}
}

// other is a directory of the mount on the second mount, or on the same if there
// is one only.
func other(t *testing.T, dir string) string {
	t.Helper()
	if mounted2 == "" {
		return dir
	}
	rel, err := filepath.Rel(mounted, dir)
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(mounted2, rel)
}

// TestInodesAreLimited, whatever sort they are of, until they are closed.
func TestInodesAreLimited(t *testing.T) {
	dir := limited(t, "none", "4")
	at := func(name string) string { return filepath.Join(dir, name) }
	f, err := os.Create(at("file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := errors.Join(os.Mkdir(at("dir"), 0o755), os.Symlink("x", at("link"))); err != nil {
		t.Fatal(err)
	}
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil || s.Files != 4 || s.Ffree != 0 {
		t.Errorf("df -i: %+v, %v", s, err)
	}
	makes := map[string]func() error{
		"open":    func() error { _, err := os.Create(at("more")); return err },
		"mkdir":   func() error { return os.Mkdir(at("more"), 0o755) },
		"symlink": func() error { return os.Symlink("x", at("more")) },
		"mkfifo":  func() error { return unix.Mkfifo(at("more"), 0o600) },
		"tmpfile": func() error { _, err := os.OpenFile(dir, unix.O_TMPFILE|os.O_RDWR, 0o600); return err },
		"rename":  func() error { return os.Rename(outside(t), at("more")) },
	}
	for what, fn := range makes {
		if err := fn(); !errors.Is(err, unix.EDQUOT) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if err := os.Link(at("file"), at("name")); err != nil {
		t.Errorf("another name is no inode: %v", err)
	}
	if err := errors.Join(os.Remove(at("file")), os.Remove(at("name"))); err != nil {
		t.Fatal(err)
	}
	if err := makes["mkdir"](); !errors.Is(err, unix.EDQUOT) {
		t.Errorf("mkdir while a removed file is open: %v", err)
	}
	f.Close()
	harness.EventuallySucceeds(t, "mkdir after the file was closed", makes["mkdir"])
}

// outside makes a file without a quota.
func outside(t *testing.T) string {
	t.Helper()
	f, err := os.CreateTemp(mounted, "outside-")
	if err != nil {
		t.Fatal(err)
	}
	f.Close()
	t.Cleanup(func() { os.Remove(f.Name()) })
	return f.Name()
}

// TestMovingBetweenQuotas: rename(2) takes files along, mv(1) everything.
func TestMovingBetweenQuotas(t *testing.T) {
	one, two := limited(t, "1MiB", "none"), limited(t, "1MiB", "none")
	tree := filepath.Join(one, "tree")
	if err := errors.Join(os.Mkdir(tree, 0o755), os.WriteFile(filepath.Join(tree, "f"), make([]byte, 700<<10), 0o644)); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(tree, filepath.Join(two, "tree")); !errors.Is(err, unix.EXDEV) {
		t.Errorf("rename of a directory: %v", err)
	}
	if err := os.Link(filepath.Join(tree, "f"), filepath.Join(two, "f")); !errors.Is(err, unix.EXDEV) {
		t.Errorf("link: %v", err)
	}
	if out, err := exec.Command("mv", tree, two).CombinedOutput(); err != nil {
		t.Fatalf("mv: %v\n%s", err, out)
	}
	if err := os.Rename(filepath.Join(two, "tree", "f"), filepath.Join(one, "f")); err != nil {
		t.Errorf("rename of a file: %v", err)
	}
	if err := os.WriteFile(filepath.Join(two, "f"), make([]byte, 700<<10), 0o644); err != nil {
		t.Errorf("where it was, there is no room: %v", err)
	}
	if err := os.Rename(filepath.Join(two, "f"), filepath.Join(one, "g")); !errors.Is(err, unix.EDQUOT) {
		t.Errorf("rename to where there is no room: %v", err)
	}
}

// TestAQuotaCountsWhatWasThere before it was set, and after a change of mind.
func TestAQuotaCountsWhatWasThere(t *testing.T) {
	dir, err := os.MkdirTemp(mounted, "quota-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	deep := filepath.Join(dir, "a", "b")
	if err := errors.Join(os.MkdirAll(deep, 0o755), os.WriteFile(filepath.Join(deep, "f"), make([]byte, 1000), 0o644)); err != nil {
		t.Fatal(err)
	}
	type quota struct {
		Bytes, Inodes uint64
		Counting      bool
	}
	holds := func(path string, want ...quota) {
		t.Helper()
		harness.EventuallySucceeds(t, "the usage is counted", func() error {
			var got []quota
			if err := json.Unmarshal(ashlar(t, "quota", "get", path, "-json"), &got); err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(got, want) {
				return fmt.Errorf("got %+v, want %+v", got, want)
			}
			return nil
		})
	}
	ashlar(t, "quota", "set", dir, "--bytes", "2000")
	holds(deep, quota{1000, 4, false})
	ashlar(t, "quota", "set", deep, "--bytes", "1500")
	holds(deep, quota{1000, 2, false}, quota{1000, 4, false})
	ashlar(t, "quota", "remove", dir)
	holds(deep, quota{1000, 2, false})
	ashlar(t, "quota", "remove", deep)
	holds(deep)
}
