package node

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// lookTimeout is how long the alert service waits for a leader. It covers an election.
const lookTimeout = 8 * time.Second

// initAlerts creates the alert service, and lets other nodes relay notifications through this one.
func (n *Node) initAlerts() {
	n.alerts = alert.New(alert.Node{
		Relay: alert.Relay{Name: n.conf.Name, Addr: n.conf.Advertise}, ClusterID: n.conf.Cluster.String(), Secret: n.keyRing.Secret,
		Cluster:    alertCluster{plumbing.Wire(n.newConn("alerts ")), n},
		ConfigFile: n.conf.File, File: filepath.Join(n.conf.Data, "alerts"),
		Wall: n.clusterNow, Logger: n.log,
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

// alertCluster implements alert.Cluster. It adds the results of package health, which imports alert.
type alertCluster struct {
	*adminconn.Conn
	n *Node
}

func (c alertCluster) Leads() bool { return c.n.master.Leads() }

func (c alertCluster) Look(ctx context.Context) (*alert.Look, error) {
	r, err := health.Look(ctx, c.n.conn, lookTimeout)
	if err != nil {
		return nil, err
	}
	if r.Leaderless != nil {
		return nil, errors.New(r.Problems[0].What)
	}
	return r.ForAlerts(), nil
}

func (c alertCluster) Leaderless(ctx context.Context) wire.Problem {
	return health.WithoutLeader(ctx, c.n.conn, nil).ForAlerts().Problems[0]
}
