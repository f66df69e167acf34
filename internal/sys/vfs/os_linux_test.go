//go:build !portable

package vfs_test

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/vfstest"
)

func TestOSConforms(t *testing.T) {
	vfstest.Run(t, func(t *testing.T) (vfs.FS, string) { return vfs.OS, t.TempDir() })
}

func TestReadOnlySeesALockAndTakesNone(t *testing.T) {
	name := filepath.Join(t.TempDir(), "lock")
	if _, err := vfs.ReadOnly.Lock(name); err != nil {
		t.Fatalf("no lock file: %v", err)
	}
	l, err := vfs.OS.Lock(name)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := vfs.ReadOnly.Lock(name); !errors.Is(err, syscall.EWOULDBLOCK) {
		t.Fatalf("a held lock: %v", err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := vfs.ReadOnly.Lock(name); err != nil {
		t.Fatal(err)
	}
	if l, err = vfs.OS.Lock(name); err != nil {
		t.Fatalf("looking took the lock: %v", err)
	}
	_ = l.Close()
}

func TestErrfsWithoutFaultsConforms(t *testing.T) {
	vfstest.Run(t, func(t *testing.T) (vfs.FS, string) {
		return errfs.Wrap(vfs.OS, errfs.All()), t.TempDir()
	})
}
