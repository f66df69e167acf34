package harness

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestPollReportsTheLastError(t *testing.T) {
	cause := errors.New("not ready")
	if err := Poll(t.Context(), 0, func() error { return cause }); !errors.Is(err, cause) {
		t.Errorf("after the limit: got %v, want %v", err, cause)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := Poll(ctx, HangTimeout, func() error { return cause }); !errors.Is(err, cause) || !errors.Is(err, context.Canceled) {
		t.Errorf("after a cancellation: got %v, want both causes", err)
	}
}

func TestMissingNamesThePackage(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if err := Missing("ip"); err == nil || !strings.Contains(err.Error(), "iproute2") {
		t.Errorf("got %v, want the name of the package", err)
	}
}

func TestAnEarlyExitEndsTheWaitAndShowsTheLog(t *testing.T) {
	p, err := StartProcess(exec.Command("sh", "-c", "echo $((6*7)) problems; exit 3"), filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	err = p.awaitReady(t.Context(), "it is ready", func() bool { return false })
	if status, _ := ExitStatus(err); status != 3 || !strings.Contains(err.Error(), "42 problems") {
		t.Errorf("got %v, want status 3 and the output", err)
	}
}

func TestAMountDoesNotOutliveATestThatCrashes(t *testing.T) {
	const dirEnv = "ASHLAR_TEST_ORPHAN"
	read := func(name string) string {
		text, _ := os.ReadFile(name)
		return strings.TrimSpace(string(text))
	}
	if dir := os.Getenv(dirEnv); dir != "" {
		m, err := (&Cluster{Binary: dir + "/ashlar"}).StartMount("main", dir+"/mnt")
		if err != nil {
			t.Fatal(err)
		}
		Eventually(t, "the mount has started", func() bool { return read(m.Log) != "" })
		os.Exit(3)
	}
	// Like a mount with unsynced data and no cluster, this program survives SIGTERM.
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/ashlar", []byte("#!/bin/sh\ntrap '' TERM; echo $$; exec tail -f /dev/null\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv(dirEnv, dir)
	if status, err := ExitStatus(exec.Command(os.Args[0], "-test.run="+t.Name()).Run()); status != 3 {
		t.Fatalf("the crashing test has exit status %d: %v", status, err)
	}
	Eventually(t, "the mount has exited", func() bool { return read("/proc/"+read(dir+"/mnt.log")+"/cmdline") == "" })
}
