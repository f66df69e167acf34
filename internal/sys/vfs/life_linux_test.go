//go:build !portable

package vfs_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/test/harness/device"
	"golang.org/x/sys/unix"
)

// One superblock has one life, wherever and however it is mounted.
func TestALifeIsThatOfTheSuperblock(t *testing.T) {
	for _, name := range device.FileSystems {
		t.Run(name, func(t *testing.T) {
			d := device.ForTest(t, name)
			must := func(what string, err error) {
				t.Helper()
				if err != nil {
					t.Fatalf("%s: %v", what, err)
				}
			}
			life := func(dir string) string {
				t.Helper()
				s, err := vfs.OS.Life(dir)
				must("life", err)
				if s == "" {
					t.Skip("this kernel does not tell")
				}
				return s
			}
			first := life(d.Path())

			other := t.TempDir()
			must("bind", unix.Mount(d.Path(), other, "", unix.MS_BIND, ""))
			t.Cleanup(func() { _ = unix.Unmount(other, unix.MNT_DETACH) })
			if got := life(other); got != first {
				t.Errorf("mounted a second time it has %q, not %q", got, first)
			}
			for _, flag := range []uintptr{unix.MS_RDONLY, 0} {
				must("remount", unix.Mount("", d.Path(), "", unix.MS_REMOUNT|flag, ""))
				if got := life(d.Path()); got != first {
					t.Errorf("mounted with other options it has %q, not %q", got, first)
				}
			}
			if name == "btrfs" {
				sub := filepath.Join(d.Path(), "sub")
				out, err := exec.Command("btrfs", "subvolume", "create", sub).CombinedOutput()
				must(string(out), err)
				if got := life(sub); got != first {
					t.Errorf("a subvolume has %q, not %q", got, first)
				}
			}
			// Unmounted while it is in use, it lives on, and is what is mounted next.
			must("detach", unix.Unmount(d.Path(), unix.MNT_DETACH))
			must("bind", unix.Mount(other, d.Path(), "", unix.MS_BIND, ""))
			if got := life(d.Path()); got != first {
				t.Errorf("after a lazy unmounting it has %q, not %q", got, first)
			}

			must("unmount", errors.Join(unix.Unmount(other, 0), os.Remove(other)))
			must("mount", errors.Join(d.Unmount(), d.Mount()))
			if got := life(d.Path()); got == first {
				t.Errorf("mounted anew it still has %q", got)
			}
		})
	}
}

// The kernel tells one process, once, that something could not be written. I-8
func TestALifeEndsWithAFailedWriteBack(t *testing.T) {
	for _, name := range device.FileSystems {
		t.Run(name, func(t *testing.T) {
			d := device.ForTest(t, name)
			life := func() string {
				t.Helper()
				s, err := vfs.OS.Life(d.Path())
				if err != nil {
					t.Fatal(err)
				}
				return s
			}
			first := life()
			if first == "" {
				t.Skip("this kernel does not tell")
			}
			t.Cleanup(func() { _ = os.Remove("/dev/shm/ashlar-failed-" + strings.ReplaceAll(first, " ", "-")) })
			if err := vfs.OS.SyncAll(d.Path()); err != nil || life() != first {
				t.Fatalf("a good disk: %v, and then it has %q, not %q", err, life(), first)
			}
			if err := os.WriteFile(filepath.Join(d.Path(), "f"), make([]byte, 1<<20), 0o600); err != nil {
				t.Fatal(err)
			}
			if err := d.Break(device.Fault{Writes: true}); err != nil {
				t.Fatal(err)
			}
			if err := vfs.OS.SyncAll(d.Path()); err == nil || life() == first {
				t.Errorf("what could not be written is remembered still (%v)", err)
			}
		})
	}
}
