//go:build integration

package applications

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

const (
	// volume is the one that programs are run on.
	volume = "work"
	// killEvery is how long it takes from one death to the next, if the node is back by then:
	// programs have to come to something, too.
	killEvery = 5 * time.Second
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m.Run)) }

// cluster is three nodes and two mounts of one volume.
type cluster struct {
	*harness.Fixture
	files  string // the input files of the programs
	mounts [2]string
	deaths atomic.Int64 // the number of nodes that were killed and have recovered
}

func start(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{Fixture: harness.StartFixture(t, "--volume", volume)}
	c.files = filepath.Join(c.Dir, "files")
	c.Check(makeFiles(c.files))
	for i := range c.mounts {
		c.mounts[i] = c.mount(t, fmt.Sprintf("mount%d", i+1)).Dir
	}
	return c
}

// mount mounts the volume until a test or subtest ends.
func (c *cluster) mount(t *testing.T, name string) *harness.Mount {
	t.Helper()
	harness.Require(t, harness.Root, harness.FUSE)
	m, err := c.Mount(t.Context(), volume, filepath.Join(c.Dir, name))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = syscall.Unmount(m.Dir, syscall.MNT_DETACH) // A program may still have files open.
		m.Unmount()
	})
	return m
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

// killOne kills a node, starts it again and waits until every replica is in sync.
func (c *cluster) killOne(node string) error {
	ctx, cancel := context.WithTimeout(context.Background(), harness.HangTimeout)
	defer cancel()
	if err := c.RunDev(ctx, "kill", node); err != nil {
		return err
	}
	err := harness.Await(ctx, "the masters notice the death of "+node, func() bool {
		st, err := c.Status(ctx)
		return err == nil && slices.ContainsFunc(st.Nodes, func(n wire.NodeStatus) bool { return n.Name == node && !n.Alive })
	})
	if err != nil {
		return err
	}
	if err := c.RunDev(ctx, "start", node); err != nil {
		return err
	}
	if _, err := c.Run(ctx, "status", "--wait"); err != nil {
		return err
	}
	c.deaths.Add(1)
	return nil
}
