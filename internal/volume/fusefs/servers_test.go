package fusefs

import (
	"context"
	"errors"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestWhoUnmountsCanWaitForTheProcessThatServedTheMount(t *testing.T) {
	dir := t.TempDir()
	c := startMount(t, dir, StuckVariable+"="+dir) // it never ends by itself
	s, err := ServersOf(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if len(s.ends) != 1 {
		t.Fatalf("%d processes serve it", len(s.ends))
	}
	if err := s.Wait(t.Context()); err != nil {
		t.Errorf("while it is mounted: %v", err)
	}
	if err := unix.Unmount(dir, 0); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := s.Wait(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("while the process lives: %v", err)
	}
	if err := c.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	if err := s.Wait(t.Context()); err != nil {
		t.Errorf("when it has ended: %v", err)
	}
	if _, err := ServersOf(dir); err == nil {
		t.Error("a directory at which nothing is mounted is served")
	}
}
