package main

import (
	"context"
	"fmt"
	"path/filepath"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
	"github.com/ashlarfs/ashlar/test/harness"
)

// settleTime is how long it may take until what workers left is cleaned up.
const settleTime = 10 * time.Second

// cluster is three nodes and two mounts of one volume.
type cluster struct {
	*harness.Cluster
	dir    string // contains the cluster and the mount points
	mounts []*mount
	nodes  []int // process IDs
	early  []usage
}

// mount is a mount and the address at which it serves profiles.
type mount struct {
	*harness.Mount
	pprof *socket.Reservation
}

func (c *cluster) path(name string) string { return filepath.Join(c.dir, name) }

func (c *cluster) start(ctx context.Context, binary string) (err error) {
	if c.Cluster, err = harness.Start(ctx, binary, c.path("cluster"), "--volume", "soak"); err != nil {
		return err
	}
	st, err := c.Processes(ctx)
	if err != nil {
		return err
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

// mount adds a mount of the volume.
func (c *cluster) mount(ctx context.Context) (*mount, error) {
	pprof, err := socket.Reserve("127.0.0.1:0", false)
	if err != nil {
		return nil, err
	}
	mounted, err := c.Mount(ctx, "soak", c.path(fmt.Sprintf("m%d", len(c.mounts)+1)), "--pprof", pprof.Addr)
	if err != nil {
		return nil, err
	}
	m := &mount{mounted, pprof}
	c.mounts = append(c.mounts, m)
	return m, nil
}

// stop stops the mounts and the cluster. It can be called twice.
func (c *cluster) stop() {
	for _, m := range c.mounts {
		_ = syscall.Unmount(m.Dir, syscall.MNT_DETACH) // A failed worker may still have files open.
		m.Unmount()
	}
	c.mounts = nil
	c.Stop()
}
