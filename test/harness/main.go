package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
)

const (
	// binaryEnv names a prebuilt ashlar binary.
	binaryEnv = "ASHLAR_BIN"
	// suiteEnv is "1" in the process that Main starts, and "ready" in the descendants of that process.
	suiteEnv = "ASHLAR_TEST_SUITE"
)

// Main runs a test suite and returns its exit status:
//
//	func TestMain(m *testing.M) { os.Exit(harness.Main(m.Run)) }
//
// Main builds the ashlar binary, unless the environment variable ASHLAR_BIN has the absolute path
// of a file named ashlar. The suite then runs in a private mount namespace. Otherwise every
// `ip netns exec` of another suite would copy this suite's mounts and keep them alive.
func Main(run func() int) int {
	status, err := runSuite(run)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return status
}

func runSuite(run func() int) (status int, err error) {
	switch os.Getenv(suiteEnv) {
	case "1":
		if err := errors.Join(detachForeignMounts(), shareMounts(), os.Setenv(suiteEnv, "ready")); err != nil {
			return 0, err
		}
		return run(), nil
	case "ready":
		return run(), nil
	}
	if binary := Binary(); binary == "" {
		dir, err := os.MkdirTemp("", "ashlar-bin-")
		if err != nil {
			return 0, err
		}
		defer os.RemoveAll(dir)
		binary = filepath.Join(dir, "ashlar")
		if err := errors.Join(Build(context.Background(), "cmd/ashlar", binary), os.Setenv(binaryEnv, binary)); err != nil {
			return 0, err
		}
	} else if !filepath.IsAbs(binary) || filepath.Base(binary) != "ashlar" {
		return 0, fmt.Errorf("cannot use %s=%s: set it to the absolute path of a file named ashlar", binaryEnv, binary)
	}
	status, err = ExitStatus(reexec(context.Background(), suiteEnv, os.Args[1:]).Run())
	if errors.Is(err, syscall.EPERM) { // An unprivileged process has no mounts to hide.
		return run(), nil
	}
	return status, err
}

// detachForeignMounts removes the mounts of other running tests from a new private mount namespace.
// A copy of a mount keeps its file system alive, so the other test would wait for it after
// unmounting.
func detachForeignMounts() error {
	table, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return err
	}
	foreign := regexp.MustCompile(`(?m)^\S+ (` + regexp.QuoteMeta(filepath.Clean(os.TempDir())) + `/(?:Test|ashlar-test-|go-test-script)\S+)`)
	for _, m := range foreign.FindAllStringSubmatch(string(table), -1) {
		_ = syscall.Unmount(m[1], syscall.MNT_DETACH) // Its owner may have removed the mount point.
	}
	return nil
}

// Binary returns the path of the ashlar binary under test. It is valid within Main.
func Binary() string { return os.Getenv(binaryEnv) }

// Build compiles the command in a directory of this module, such as "test/chaos", to a file.
func Build(ctx context.Context, dir, file string) error {
	return Exec(ctx, "go", "build", "-o", file, "github.com/ashlarfs/ashlar/"+dir)
}
