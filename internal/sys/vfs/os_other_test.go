//go:build !linux || portable

package vfs_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

func TestPortableOSWritesFiles(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	f, err := vfs.Replace(vfs.OS, name, []byte("abcd"), 6)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.PunchHole(1, 2), f.PunchHole(5, 10), f.Close()); err != nil {
		t.Fatal(err)
	}
	const want = "a\x00\x00d\x00\x00"
	if got, err := os.ReadFile(name); err != nil || string(got) != want {
		t.Errorf("the file holds %q, want %q: %v", got, want, err)
	}
}

func TestPortableOSRefusesToLock(t *testing.T) {
	_, err := vfs.OS.Lock(filepath.Join(t.TempDir(), "lock"))
	if !errors.Is(err, errors.ErrUnsupported) || vfs.Taken(err) {
		t.Errorf("Lock returned %v, want ErrUnsupported", err)
	}
}
