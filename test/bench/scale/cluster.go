package main

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/tools/devcluster"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/test/harness"
)

// stopTimeout is how long a session may take to be closed.
const stopTimeout = 30 * time.Second

// cluster is a local cluster of three nodes.
type cluster struct{ *harness.Cluster }

// leader returns the node that leads.
func (c *cluster) leader(ctx context.Context) (devcluster.NodeStatus, error) {
	st, err := c.Processes(ctx)
	if err != nil {
		return devcluster.NodeStatus{}, err
	}
	for _, n := range st.Nodes {
		if n.Leader {
			return n, nil
		}
	}
	return devcluster.NodeStatus{}, errors.New("no node leads")
}

// dial opens a session and the volume.
func (c *cluster) dial(ctx context.Context) (*client.Client, *client.Volume, error) {
	s, err := client.Dial(ctx, c.ClientFile())
	if err != nil {
		return nil, nil, err
	}
	v, err := s.Volume(ctx, "main")
	if err != nil {
		return nil, nil, errors.Join(err, s.Close(ctx))
	}
	return s, v, nil
}

// withFS runs fn on the volume's inodes, in a session of its own.
func (c *cluster) withFS(ctx context.Context, fn func(*file.FS) error) error {
	s, err := client.Dial(ctx, c.ClientFile())
	if err != nil {
		return err
	}
	fs, err := plumbing.OpenFS(ctx, s, "main", func(ashlar.Inode, uint64, uint64) {})
	if err == nil {
		err = fn(fs)
	}
	return errors.Join(err, s.Close(ctx))
}

// with runs fn on a new cluster.
func with(ctx context.Context, o *options, name string, fn func(*cluster, *client.Volume) error) error {
	up, err := harness.Start(ctx, o.bin, filepath.Join(o.dir, name), "--replicas", "2")
	if err != nil {
		return err
	}
	c := &cluster{up}
	defer c.Stop()
	s, v, err := c.dial(ctx)
	if err != nil {
		return err
	}
	err = fn(c, v)
	cctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	return errors.Join(err, s.Close(cctx))
}
