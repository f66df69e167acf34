//go:build !portable

package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// withoutDescriptors runs f while this process can open nothing, until release is called.
func withoutDescriptors(t *testing.T, f func(release func())) {
	t.Helper()
	var was unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &was); err != nil {
		t.Fatal(err)
	}
	probe, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	lowest := uint64(probe.Fd()) // all below it are taken
	probe.Close()
	release := func() {
		if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &was); err != nil {
			t.Error(err)
		}
	}
	defer release()
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: lowest, Max: was.Max}); err != nil {
		t.Fatal(err)
	}
	if f, err := os.Open(os.DevNull); !errors.Is(err, syscall.EMFILE) {
		t.Fatalf("opened %v although there is no descriptor: %v", f, err)
	}
	f(release)
}

func TestAShortageOfDescriptorsIsWaitedOut(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "file")
	if err := os.WriteFile(name, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	sub := filepath.Join(dir, "sub")
	if err := os.MkdirAll(filepath.Join(sub, "sub"), 0o700); err != nil {
		t.Fatal(err)
	}
	for what, do := range map[string]func() error{
		"open": func() error {
			f, err := OS.Open(name)
			if err == nil {
				err = f.Close()
			}
			return err
		},
		"list":     func() error { _, err := OS.List(dir); return err },
		"remove":   func() error { return OS.RemoveAll(sub) },
		"sync dir": func() error { return OS.SyncDir(dir) },
		"lock": func() error {
			l, err := OS.Lock(filepath.Join(dir, "lock"))
			if err == nil {
				err = l.Close()
			}
			return err
		},
	} {
		t.Run(what, func(t *testing.T) {
			shortage.Store(0)
			withoutDescriptors(t, func(release func()) {
				done := make(chan error, 1)
				go func() { done <- do() }()
				for !Short(time.Minute) { // it has met the shortage
					select {
					case err := <-done:
						t.Fatalf("it did not wait: %v", err)
					case <-time.After(time.Millisecond):
					}
				}
				release()
				if err := <-done; err != nil {
					t.Error(err)
				}
			})
		})
	}
}
