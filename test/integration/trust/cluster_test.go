//go:build integration

package trust

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m.Run)) }

// cluster is three nodes with the volume "main". A client file selects the identity of a user.
type cluster struct {
	*testing.T
	*harness.Cluster
	admin string // the client file of the administrator
}

// start starts a cluster. The flags are those of `ashlar dev up`.
func start(t *testing.T, flags ...string) *cluster {
	t.Helper()
	f := harness.StartFixture(t, flags...)
	return &cluster{t, f.Cluster, f.ClientFile()}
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
	ctx, cancel := context.WithTimeout(c.Context(), harness.HangTimeout)
	defer cancel()
	out, err := c.As(file).Command(ctx, args...).CombinedOutput()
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
	file := filepath.Join(c.Dir, name+".toml")
	c.run(append([]string{"key", "create", name, "--output", file}, flags...)...)
	return file
}

// dial returns a client of the SDK, which is closed with the test.
func (c *cluster) dial(file string) *client.Client {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), harness.HangTimeout)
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
	f := harness.Fixture{Cluster: c.As(file), T: c.T, Ctx: c.Context()}
	return f.MountVolume(volume).Dir
}
