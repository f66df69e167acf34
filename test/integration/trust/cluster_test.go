//go:build integration

package trust

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/harness/devup"
)

// patience is how long anything may take on a slow machine.
const patience = time.Minute

// binary is the program under test.
var binary string

func TestMain(m *testing.M) {
	os.Exit(func() int {
		dir, err := os.MkdirTemp("", "ashlar-trust-bin-")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(dir)
		binary = filepath.Join(dir, "ashlar")
		if out, err := exec.Command("go", "build", "-o", binary, "github.com/ashlarfs/ashlar/cmd/ashlar").CombinedOutput(); err != nil {
			fmt.Fprintf(os.Stderr, "building ashlar: %v\n%s", err, out)
			return 1
		}
		return m.Run()
	}())
}

// cluster is three nodes with the volume "main". Who uses it is named by a client file.
type cluster struct {
	*testing.T
	*devup.Cluster
	dir   string // for files of the test; every user may enter it
	admin string // the client file that `ashlar dev up` wrote
}

// start starts a cluster that ends with the test. Flags are those of `ashlar dev up`.
func start(t *testing.T, flags ...string) *cluster {
	t.Helper()
	c := &cluster{T: t, dir: t.TempDir()}
	c.check(os.Chmod(filepath.Dir(c.dir), 0o755))
	var err error
	c.Cluster, err = devup.Start(t.Context(), binary, c.dir, "main", flags...)
	c.check(err)
	t.Cleanup(c.Stop)
	c.admin = c.ClientFile()
	return c
}

// in returns the cluster for a subtest.
func (c *cluster) in(t *testing.T) *cluster {
	sub := *c
	sub.T = t
	return &sub
}

func (c *cluster) check(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// try runs a command with a client file and returns all that it printed.
func (c *cluster) try(file string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(c.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Env = append(os.Environ(), "ASHLAR_CLUSTER="+file)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// run runs a command of the administrator, which has to succeed.
func (c *cluster) run(args ...string) string {
	c.Helper()
	out, err := c.try(c.admin, args...)
	if err != nil {
		c.Fatalf("ashlar %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// key makes a key and returns its client file. Flags are those of `ashlar key create`.
func (c *cluster) key(name string, flags ...string) string {
	c.Helper()
	file := filepath.Join(c.dir, name+".toml")
	c.run(append([]string{"key", "create", name, "--output", file}, flags...)...)
	return file
}

// dial returns a client of the SDK, which is closed with the test.
func (c *cluster) dial(file string) *client.Client {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), patience)
	defer cancel()
	k, err := client.Dial(ctx, file)
	c.check(err)
	c.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		k.Close(ctx)
	})
	return k
}

// mount mounts a volume until the test ends, and returns where. Its messages are in a
// file of that name with ".log".
func (c *cluster) mount(file, volume string) string {
	c.Helper()
	harness.Require(c, harness.Root, harness.FUSE)
	dir, err := os.MkdirTemp(c.dir, "mount-")
	c.check(err)
	m, err := devup.Mount(c.Context(), binary, file+":"+volume, dir)
	c.Cleanup(func() { devup.End(m, syscall.SIGTERM) })
	if err != nil {
		log, _ := os.ReadFile(dir + ".log")
		c.Fatalf("%v\n%s", err, log)
	}
	return dir
}

// await waits until a condition holds.
func (c *cluster) await(what string, ok func() bool) {
	c.Helper()
	c.check(devup.Await(c.Context(), what, patience, ok))
}
