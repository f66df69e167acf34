package harness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// isolatedEnv is set in a process that Isolate starts.
const isolatedEnv = "ASHLAR_TEST_ISOLATED"

// Isolate returns a command that runs this program again in new network and mount namespaces.
// All ports and interface names are free there. Starting the command needs root.
func Isolate(ctx context.Context, args ...string) *exec.Cmd {
	cmd := reexec(ctx, isolatedEnv, args)
	cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWNET
	return cmd
}

// Isolated reports whether Isolate started this process. If so, it prepares the new namespaces.
func Isolated() (bool, error) {
	if os.Getenv(isolatedEnv) == "" {
		return false, nil
	}
	if err := shareMounts(); err != nil {
		return true, err
	}
	return true, ExecLines("ip link set lo up")
}

// IsolateTest runs a test or subtest again with Isolate. It returns true in the new process. In
// the original process it reports the result and returns false, and the test must then return.
func IsolateTest(t *testing.T) bool {
	t.Helper()
	Require(t, Root, "ip")
	inside, err := Isolated()
	if err != nil {
		t.Fatal(err)
	}
	if inside {
		return true
	}
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	cmd := Isolate(t.Context(), "-test.run", pattern, "-test.v")
	cmd.Stdout, cmd.Stderr = nil, nil
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(out), "=== RUN   "+t.Name()+"\n") {
		t.Fatalf("the isolated process found no test that matches %s", pattern)
	}
	return false
}

// reexec returns a command that runs this program again in a private mount namespace, with the
// environment variable marker set.
func reexec(ctx context.Context, marker string, args []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", args...)
	cmd.Args[0] = os.Args[0]
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), marker+"=1")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGTERM}
	return cmd
}

// shareMounts propagates later mounts and unmounts to the processes that `ip netns exec` starts.
// See ip-netns(8).
func shareMounts() error {
	if err := syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_SHARED, ""); err != nil {
		return fmt.Errorf("cannot share the mounts of the new namespace: %w", err)
	}
	return nil
}
