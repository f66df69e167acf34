//go:build integration

package damage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/master"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var (
	clusterID = ashlar.ClusterID{0xda, 0x3a, 0x9e}
	secret    = []byte("the secret of the damage test's cluster")
)

// The first node is the victim: only its files are damaged. It has two disks, so that the test
// sees whether a damaged disk keeps another disk from serving.
var (
	nodeNames = []string{"n1", "n2", "n3"}
	nodeDisks = [][]string{{"/disk1", "/disk2"}, {"/disk1"}, {"/disk1"}}
)

const (
	victim = 0
	// patience is how long any one step may take, in virtual time.
	patience  = 3 * time.Minute
	pollEvery = 250 * time.Millisecond
)

// cluster is three nodes and a client.
type cluster struct {
	local *rpc.Local // connects all nodes and the client
	// logBytes is the size at which masters flush their store and compact their log, 0 for the default.
	logBytes int64
	bootID   string
	nodes    []*node
	client   *client.Client
	log      *slog.Logger
}

// newCluster returns a stopped cluster whose nodes have the given files. It keeps certificates
// in dir, and logs to standard error.
func newCluster(trees []tree, bootID, dir string, level slog.Level) (*cluster, error) {
	c := &cluster{local: rpc.NewLocal(), bootID: bootID, log: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level}))}
	for i, name := range nodeNames {
		fsys, err := trees[i].mount()
		if err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, &node{
			cluster: c, name: name, disks: nodeDisks[i], fs: fsys, log: c.log.With("of", name), trustDir: filepath.Join(dir, name),
		})
	}
	return c, nil
}

func (c *cluster) peers() (peers []master.Peer) {
	for _, n := range c.nodes {
		peers = append(peers, master.Peer{Name: n.name, Addr: n.addr()})
	}
	return peers
}

func (c *cluster) addrs() (addrs []string) {
	for _, n := range c.nodes {
		addrs = append(addrs, n.addr())
	}
	return addrs
}

// delays says when the chunkserver of each node registers, counted from its start.
type delays [3]time.Duration

var (
	// inOrder makes the placement of a new cluster's groups the same in every run.
	inOrder = delays{2000 * time.Millisecond, 2010 * time.Millisecond, 2020 * time.Millisecond}
	// After a restart of all nodes, the masters hold back registrations until the last chunkserver
	// arrives or its session expires. The last one becomes the primary of its groups.
	victimPrimary = delays{victim: 2500 * time.Millisecond}
	victimLate    = delays{victim: 12 * time.Second}
	victimAlone   = delays{1: time.Minute, 2: time.Minute}
)

// start starts all nodes and connects the client.
func (c *cluster) start(d delays) error {
	if err := c.startNodes(d); err != nil {
		return err
	}
	return c.connect()
}

func (c *cluster) startNodes(d delays) error {
	for i, n := range c.nodes {
		if err := n.start(d[i]); err != nil {
			return fmt.Errorf("%s does not start: %w", n.name, err)
		}
	}
	return nil
}

func (c *cluster) clientConfig() client.Config {
	return plumbing.WithClock(plumbing.InNode(client.Config{
		Cluster: clusterID, Masters: c.addrs(), Secret: secret, Name: "client", Cred: &ashlar.Cred{},
		Dial: refuse, Logger: c.log.With("of", "client"),
	}, c.local, nil), virtualClock{clock.Real})
}

func (c *cluster) connect() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	c.client, err = client.DialConfig(ctx, c.clientConfig())
	return err
}

// stop shuts the cluster down cleanly, the victim last.
func (c *cluster) stop(ctx context.Context) error {
	err := c.client.Close(ctx)
	for i := len(c.nodes) - 1; i >= 0; i-- {
		if n := c.nodes[i]; n.running {
			err = errors.Join(err, n.stop())
		}
	}
	return err
}

// await polls the cluster's status until check returns nil.
func (c *cluster) await(ctx context.Context, check func(*wire.Status) error) error {
	var last error
	for {
		st, err := c.client.Admin().Status(ctx)
		if err != nil {
			return errors.Join(last, err)
		}
		if last = check(st); last == nil {
			return nil
		}
		time.Sleep(pollEvery)
	}
}

// elect makes a node the leader while it is one of two running masters. Metadata is then read
// from its store.
func (c *cluster) elect(ctx context.Context, n *node) error {
	return c.await(ctx, func(st *wire.Status) error {
		if st.Leader == n.name {
			return nil
		}
		return errors.Join(fmt.Errorf("%s does not become the leader", n.name), c.client.Admin().TransferLeader(ctx))
	})
}

// redundant returns an error unless all masters vote, all chunkservers are up and all placement
// groups have their replicas.
func redundant(st *wire.Status) error {
	voters, up := 0, 0
	for _, m := range st.Masters {
		if m.Alive && !m.Learner && m.Match >= st.Committed {
			voters++
		}
	}
	for _, n := range st.Nodes {
		if n.State == "up" {
			up++
		}
	}
	settled := len(st.Groups) > 0
	for _, g := range st.Groups {
		settled = settled && g.State == "ok"
	}
	if !st.Redundant || !settled || voters != len(nodeNames) || up != len(nodeNames) {
		return fmt.Errorf("the cluster is not fully redundant: %d masters vote, %d chunkservers are up, problems: %+v", voters, up, st.Problems)
	}
	return nil
}

// scrubMasters verifies the store of every master. It returns an error while a master is damaged
// or behind. Such a master repairs itself in the background.
func (c *cluster) scrubMasters(ctx context.Context) error {
	for _, n := range c.nodes {
		var state wire.MasterState
		if err := errors.Join(n.master.Scrub(), plumbing.Wire(c.client.Admin()).Ask(ctx, n.addr(), &wire.GetMasterState{}, &state)); err != nil {
			return fmt.Errorf("the master of %s: %w", n.name, err)
		}
		if state.Member == 0 || !state.Current || state.Damaged {
			return fmt.Errorf("the master of %s is not repaired: %+v", n.name, state)
		}
	}
	return nil
}

// scrub verifies every chunk like "ashlar disk scrub --wait". It returns the number of damaged
// blocks, and an error if any could not be repaired.
func (c *cluster) scrub(ctx context.Context) (damaged uint64, err error) {
	for _, n := range c.nodes {
		var r wire.ScrubReply
		if err := plumbing.Wire(c.client.Admin()).Ask(ctx, n.addr(), &wire.Scrub{Start: true}, &r); err != nil {
			return 0, err
		}
		for r.Running {
			time.Sleep(time.Millisecond)
			if err := plumbing.Wire(c.client.Admin()).Ask(ctx, n.addr(), &wire.Scrub{}, &r); err != nil {
				return 0, err
			}
		}
		if r.Damaged > r.Repaired || r.Skipped > 0 {
			return 0, fmt.Errorf("%s found %d damaged blocks, repaired %d, and skipped %d chunks", n.name, r.Damaged, r.Repaired, r.Skipped)
		}
		damaged += r.Damaged
	}
	return damaged, nil
}
