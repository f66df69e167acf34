//go:build integration

package applications

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/harness/devup"
)

const (
	// volume is the one that programs are run on.
	volume = "work"
	// killEvery is how long it takes from one death to the next, if the node is back by then:
	// programs have to come to something, too.
	killEvery = 5 * time.Second
)

// cluster is three nodes and two mounts of one volume.
type cluster struct {
	bin, dir string
	files    string // what programs work with
	up       *devup.Cluster
	mounts   [2]string
	deaths   atomic.Int64 // of nodes, each of which has come back
}

// start starts the cluster.
func start(t *testing.T) *cluster {
	t.Helper()
	harness.Require(t, harness.Root, harness.FUSE)
	dir, err := os.MkdirTemp("", "ashlar-applications-")
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{bin: filepath.Join(dir, "ashlar"), dir: dir, files: filepath.Join(dir, "files")}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("everything is kept in %s", dir)
		} else if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	if err := os.Chmod(dir, 0o755); err != nil { // servers are somebody else
		t.Fatal(err)
	}
	if out, err := exec.Command("go", "build", "-o", c.bin, "github.com/ashlarfs/ashlar/cmd/ashlar").CombinedOutput(); err != nil {
		t.Fatalf("building ashlar: %v\n%s", err, out)
	}
	if err := makeFiles(c.files); err != nil {
		t.Fatal(err)
	}
	if c.up, err = devup.Start(t.Context(), c.bin, dir, volume); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.up.Stop)
	for i := range c.mounts {
		c.mounts[i], _ = c.mount(t, fmt.Sprintf("mount%d", i+1))
	}
	return c
}

// mount mounts the volume until the test ends, or somebody kills the process that serves it.
func (c *cluster) mount(t *testing.T, name string) (string, *exec.Cmd) {
	t.Helper()
	dir := filepath.Join(c.dir, name)
	served, err := c.up.Mount(t.Context(), c.bin, volume, dir)
	t.Cleanup(func() {
		_ = syscall.Unmount(dir, syscall.MNT_DETACH) // its process ends then
		devup.End(served, syscall.SIGTERM)
	})
	if err != nil {
		t.Fatal(err)
	}
	return dir, served
}

// ashlar runs a command on the cluster.
func (c *cluster) ashlar(ctx context.Context, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, c.bin, args...)
	cmd.Env = append(os.Environ(), "ASHLAR_CLUSTER="+c.up.ClientFile())
	out, err := cmd.Output()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		err = fmt.Errorf("ashlar %v: %w: %s", args, err, exit.Stderr)
	}
	return out, err
}

// killInTurn kills a node, starts it again and waits until every copy is there, then the
// next, until the test ends.
func (c *cluster) killInTurn(t *testing.T) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		var err error
		tick := time.NewTicker(killEvery)
		defer tick.Stop()
		for i := 0; err == nil && ctx.Err() == nil; i++ {
			err = c.killOne(fmt.Sprintf("n%d", i%3+1))
			select {
			case <-tick.C:
			case <-ctx.Done():
			}
		}
		ended <- err
	}()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		t.Logf("%d nodes were killed and came back", c.deaths.Load())
	})
}

// killOne returns when the node is back with all that it should have.
func (c *cluster) killOne(node string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	if _, err := c.ashlar(ctx, "dev", "kill", "--dir", c.up.Dir, node); err != nil {
		return err
	}
	if err := devup.Await(ctx, node+" is missed", time.Minute, func() bool { return c.missed(ctx, node) }); err != nil {
		return err
	}
	if _, err := c.ashlar(ctx, "dev", "start", "--dir", c.up.Dir, node); err != nil {
		return err
	}
	if _, err := c.ashlar(ctx, "status", "--wait"); err != nil {
		return err
	}
	c.deaths.Add(1)
	return nil
}

// missed tells whether the masters know that a node is dead.
func (c *cluster) missed(ctx context.Context, node string) bool {
	out, _ := c.ashlar(ctx, "status", "-json") // fails where data is at risk
	var st wire.Status
	return json.Unmarshal(out, &st) == nil &&
		slices.ContainsFunc(st.Nodes, func(n wire.NodeStatus) bool { return n.Name == node && !n.Alive })
}
