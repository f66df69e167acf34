//go:build integration

package posix

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

// mounted and mounted2 are two mount points of one Ashlar volume.
var mounted, mounted2 string

// cluster and mounts are nil if ASHLAR_POSIX_DIR names an existing mount.
var (
	cluster *harness.Cluster
	mounts  []*harness.Mount
)

func TestMain(m *testing.M) {
	syscall.Umask(0o022)
	if mounted = os.Getenv("ASHLAR_POSIX_DIR"); mounted != "" {
		mounted2 = os.Getenv("ASHLAR_POSIX_DIR2")
		os.Exit(m.Run())
	}
	os.Exit(harness.Main(func() int {
		status, err := runOnCluster(m)
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		return status
	}))
}

// runOnCluster runs the tests on one node whose volume is mounted twice, with device files and
// setuid programs allowed.
func runOnCluster(m *testing.M) (status int, err error) {
	if err := harness.Missing(harness.Root, harness.FUSE); err != nil {
		return 0, err
	}
	dir, err := os.MkdirTemp("", "ashlar-posix-")
	if err != nil {
		return 0, err
	}
	if err := os.Chmod(dir, 0o755); err != nil { // The tests act as other users.
		return 0, err
	}
	ctx := context.Background()
	if cluster, err = harness.Start(ctx, harness.Binary(), dir, "--nodes", "1", "--replicas", "1"); err != nil {
		return 0, err
	}
	defer func() {
		for _, mount := range mounts {
			mount.Unmount()
			err = errors.Join(err, mount.Failure())
		}
		cluster.Stop()
		if err = errors.Join(err, cluster.Supervisor.Failure()); err == nil && status == 0 {
			err = os.RemoveAll(dir)
		} else {
			fmt.Fprintf(os.Stderr, "%sthe files of the tests are kept in %s\n", cluster.Logs(), dir)
		}
	}()
	mounted, mounted2 = filepath.Join(dir, "mnt"), filepath.Join(dir, "mnt2")
	for _, at := range []string{mounted, mounted2} {
		mount, err := cluster.Mount(ctx, "main", at, "-o", "dev,suid")
		if err != nil {
			return 0, err
		}
		mounts = append(mounts, mount)
	}
	return m.Run(), nil
}

// refDir is where the local file system is: it should be ext4.
func refDir(t testing.TB) string {
	t.Helper()
	if dir := os.Getenv("ASHLAR_POSIX_REF"); dir != "" {
		return dir
	}
	return os.TempDir()
}
