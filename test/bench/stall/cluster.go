package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/ashlarfs/ashlar/test/harness"
)

const (
	nodes   = 3
	network = "10.99.0."
)

// cluster is three hosts on a bridge, and a mount.
type cluster struct {
	*harness.Cluster
	findings
	mount   *harness.Mount
	rejects int
	trace   bool // print the progress of a repair
}

func newCluster(ctx context.Context, o *options) (*cluster, error) {
	bin, err := filepath.Abs(o.bin)
	if err != nil {
		return nil, err
	}
	c := &cluster{Cluster: &harness.Cluster{Binary: bin, Dir: o.dir}, trace: o.trace}
	if err := c.start(ctx); err != nil {
		c.stop()
		return nil, fmt.Errorf("%w\n%s", err, c.Logs())
	}
	return c, nil
}

// start makes the network, starts the nodes and mounts a new volume.
func (c *cluster) start(ctx context.Context) (err error) {
	bridge := harness.Bridge{Name: "ashlar0"}
	if err := bridge.Create("", network+"254/24"); err != nil {
		return err
	}
	for i := 1; i <= nodes; i++ {
		h, err := c.AddHost(fmt.Sprint(network, i))
		if err != nil {
			return err
		}
		if err := bridge.Connect(fmt.Sprint("v", i), h.Namespace, "eth0", h.IP+"/24"); err != nil {
			return err
		}
	}
	if err := c.Configure(harness.TwoReplicas); err != nil {
		return err
	}
	for _, h := range c.Hosts {
		if err := c.StartNode(h); err != nil {
			return err
		}
	}
	if err := c.whole(ctx); err != nil {
		return err
	}
	if _, err := c.Run(ctx, "volume", "create", "main"); err != nil {
		return err
	}
	c.mount, err = c.Mount(ctx, "main", filepath.Join(c.Dir, "mnt"))
	return err
}

func (c *cluster) stop() {
	c.mount.Unmount()
	c.Stop()
}

// whole waits until every node is up and every replica is in sync.
func (c *cluster) whole(ctx context.Context) error {
	return harness.Poll(ctx, harness.HangTimeout, func() error {
		s, err := c.Status(ctx)
		if err != nil {
			return err
		}
		return c.CheckRecovered(&s)
	})
}

// victim returns the node that leads, or one that does not.
func (c *cluster) victim(ctx context.Context, lead bool, turn int) (*harness.Host, error) {
	s, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	var others []*harness.Host
	for _, n := range c.Hosts {
		if n.Name == s.Leader == lead {
			others = append(others, n)
		}
	}
	if len(others) == 0 {
		return nil, errors.New("nobody leads")
	}
	return others[turn%len(others)], nil
}

// proofs counts how often a master took a process for dead, by its own word.
func (c *cluster) proofs() (n int) {
	for _, m := range c.Hosts {
		log, err := os.ReadFile(m.File("log"))
		if err == nil {
			n += strings.Count(string(log), `msg="the process of a node has exited"`)
		}
	}
	return n
}
