package node

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// lookTimeout is how long the alert service waits for a leader. It covers an election.
const lookTimeout = 8 * time.Second

// initAlerts creates the alert service, and lets other nodes relay notifications through this one.
func (n *Node) initAlerts() {
	n.alerts = alert.New(alert.Node{
		Courier: alert.Courier{Name: n.conf.Name, Addr: n.conf.Advertise}, ClusterID: n.conf.Cluster.String(), Secret: n.conf.Secret,
		Cluster:    alerted{health.Cluster{Leader: n.leader, RPC: n.client}, n},
		ConfigFile: n.conf.File, File: filepath.Join(n.conf.Data, "alerts"),
		Wall: func() time.Time { return time.Unix(0, n.clock.Wall()) }, Logger: n.log,
	})
	n.server.Handle((*wire.DeliverAlert)(nil).Kind(), func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
		return n.alerts.Deliver(ctx, r.Msg.(*wire.DeliverAlert))
	})
}

// startAlerts runs the alert service. It evaluates alerts while the master of this node leads, and reports
// when no master leads.
func (n *Node) startAlerts(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { n.alerts.Run(ctx) })
	return func() {
		cancel()
		wg.Wait()
	}
}

// alerted is an alert.Cluster. It has a session only while it writes.
type alerted struct {
	health.Cluster
	n *Node
}

func (c alerted) Leads() bool { return c.n.master != nil && c.n.master.Leads() }

func (c alerted) Look(ctx context.Context) (*alert.Look, error) {
	r, err := c.Cluster.Look(ctx, lookTimeout)
	if err != nil {
		return nil, err
	}
	if r.Leaderless != nil {
		return nil, errors.New(r.Problems[0].What)
	}
	return r.ForAlerts(), nil
}

func (c alerted) Leaderless(ctx context.Context) wire.Risk {
	return c.WithoutLeader(ctx, nil).ForAlerts().Problems[0]
}

func (c alerted) PutDocuments(ctx context.Context, docs ...client.Document) error {
	return c.n.putDocuments(ctx, "alerts ", docs)
}

// putDocuments writes under a session that is opened for that; prefix begins its name.
func (n *Node) putDocuments(ctx context.Context, prefix string, docs []client.Document) error {
	s, err := client.DialConfig(ctx, n.ClientConfig(prefix))
	if err != nil {
		return err
	}
	defer closeClient(s)
	return s.PutDocuments(ctx, docs...)
}

func (c alerted) WatchDocuments(ctx context.Context, prefix string, revision uint64) (uint64, error) {
	return watchDocuments(ctx, prefix, revision, c.Leader.Call)
}
