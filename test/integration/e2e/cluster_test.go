//go:build integration

package e2e

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

func TestMain(m *testing.M) {
	if name := os.Getenv(writerEnv); name != "" {
		os.Exit(writer(name))
	}
	if name := os.Getenv(ownerEnv); name != "" {
		os.Exit(owner(name))
	}
	os.Exit(harness.Main(m.Run))
}

// cluster is a local cluster whose volume is mounted at mnt.
type cluster struct {
	*harness.Fixture
	mnt     string
	closers []func() // close the open files, so that a mount can be removed
}

// start starts a cluster. The flags are those of `ashlar dev up`.
func start(t *testing.T, flags ...string) *cluster {
	t.Helper()
	c := prepare(t)
	c.run(flags...)
	return c
}

// prepare returns a cluster that is not running yet.
func prepare(t *testing.T) *cluster {
	t.Helper()
	harness.Require(t, harness.Root, harness.FUSE)
	f := harness.NewFixture(t)
	return &cluster{Fixture: f, mnt: filepath.Join(f.Dir, "mnt")}
}

// run starts a prepared cluster.
func (c *cluster) run(flags ...string) {
	c.T.Helper()
	c.Up(append([]string{"--mount", c.mnt}, flags...)...)
}

// status returns the state of the cluster. ok is false while there is no leader.
func (c *cluster) status() (st wire.Status, ok bool) {
	st, err := c.Status(c.Ctx)
	return st, err == nil && st.Health != "unknown"
}

// restart starts a killed node and waits until it has registered.
func (c *cluster) restart(name string) {
	c.T.Helper()
	c.registers(name, func() { c.Dev("start", name) })
}

// registers calls start and waits until the masters know the node's new incarnation. The masters
// do not notice a short outage, so until then the node's replicas count as in sync.
func (c *cluster) registers(name string, start func()) {
	c.T.Helper()
	var before uint64
	c.Eventually("there is a status", func() (ok bool) { before, ok = c.incarnation(name); return ok })
	start()
	c.Eventually(name+" has registered", func() bool {
		now, ok := c.incarnation(name)
		return ok && now != before
	})
}

// incarnation returns the incarnation of a node as the masters know it.
func (c *cluster) incarnation(name string) (uint64, bool) {
	st, ok := c.status()
	for _, n := range st.Nodes {
		if n.Name == name {
			return n.Incarnation, ok
		}
	}
	return 0, false
}

// killAll kills all nodes at once.
func (c *cluster) killAll() {
	c.T.Helper()
	for _, n := range c.DevStatus().Nodes {
		if n.PID != 0 {
			c.Check(syscall.Kill(n.PID, syscall.SIGKILL))
		}
	}
	c.Eventually("all nodes are dead", func() bool {
		for _, n := range c.DevStatus().Nodes {
			if n.PID != 0 {
				return false
			}
		}
		return true
	})
}

// freshMount calls fn with another mount of the volume, which has empty caches.
func (c *cluster) freshMount(fn func(dir string)) {
	c.T.Helper()
	m := c.MountVolume("main")
	defer func() {
		m.Unmount()
		if err := m.Failure(); err != nil {
			c.T.Error(err)
		}
	}()
	fn(m.Dir)
}
