package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
	"github.com/ashlarfs/ashlar/internal/tools/devcluster"
	"github.com/ashlarfs/ashlar/test/harness/devup"
)

// settleTime is how long it may take until what workers left is cleaned up.
const settleTime = 10 * time.Second

// cluster is three nodes and two mounts of one volume.
type cluster struct {
	bin, dir string
	up       *devup.Cluster
	mounts   []*mount
	nodes    []int // processes
	early    []usage
}

// mount is one mount and the process that serves it.
type mount struct {
	dir   string
	pprof *socket.Reservation
	cmd   *exec.Cmd
}

func (c *cluster) path(name string) string { return filepath.Join(c.dir, name) }

func (c *cluster) start(ctx context.Context) error {
	var err error
	if c.up, err = devup.Start(ctx, c.bin, c.dir, "soak"); err != nil {
		return err
	}
	var st devcluster.Status
	b, err := exec.Command(c.bin, "dev", "status", "--dir", c.up.Dir, "-json").Output()
	if err == nil {
		err = json.Unmarshal(b, &st)
	}
	if err != nil {
		return fmt.Errorf("dev status: %w", err)
	}
	for _, n := range st.Nodes {
		c.nodes = append(c.nodes, n.PID)
	}
	for range 2 {
		if _, err := c.mount(ctx); err != nil {
			return err
		}
	}
	return nil
}

// mount mounts the volume once more.
func (c *cluster) mount(ctx context.Context) (*mount, error) {
	m := &mount{dir: c.path(fmt.Sprintf("m%d", len(c.mounts)+1))}
	var err error
	if m.pprof, err = socket.Reserve("127.0.0.1:0", false); err != nil {
		return nil, err
	}
	m.cmd, err = c.up.Mount(ctx, c.bin, "soak", m.dir, "--pprof", m.pprof.Addr)
	c.mounts = append(c.mounts, m)
	return m, err
}

// await tries until there is no error, or returns the last.
func await(ctx context.Context, limit time.Duration, try func() error) error {
	late := time.NewTimer(limit)
	defer late.Stop()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		err := try()
		if err == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-late.C:
			return fmt.Errorf("after %v: %w", limit, err)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// stop ends everything that was started; it may be called twice.
func (c *cluster) stop() {
	for _, m := range c.mounts {
		_ = syscall.Unmount(m.dir, syscall.MNT_DETACH) // its process ends, or is ended
		devup.End(m.cmd, syscall.SIGTERM)
	}
	c.mounts = nil
	c.up.Stop()
	c.up = nil
}
