package node

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/chunkserver"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// skewInterval is how often a node compares its clock with the cluster time.
const skewInterval = 5 * time.Second

// skewWatch compares the local clock with the cluster time, for the log and the metrics.
type skewWatch struct {
	leader chunkserver.Leader
	clock  clock.Clock
	log    *slog.Logger
	ahead  *atomic.Int64 // receives the skew in nanoseconds
	off    bool          // the clock was off at the last comparison
}

// run compares the clocks until ctx ends.
func (s *skewWatch) run(ctx context.Context) {
	ticker := s.clock.NewTicker(skewInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C():
			s.compare(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// compare logs when the skew exceeds the limit, and when it returns below it.
func (s *skewWatch) compare(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, skewInterval)
	defer cancel()
	var reply wire.ClockReply
	if s.leader.Call(ctx, &wire.GetClock{}, &reply) != nil { // there is no leader
		return
	}
	skew := time.Duration(s.clock.Wall() - reply.Cluster)
	s.ahead.Store(int64(skew))
	switch off := skew.Abs() > wire.ClockSkewMax; {
	case off && !s.off:
		s.log.Warn("this node's clock differs from the cluster's time; check NTP with `chronyc tracking` or `timedatectl`",
			"ahead", skew.Round(time.Second))
		s.off = true
	case !off && s.off:
		s.log.Info("this node's clock matches the cluster's time again")
		s.off = false
	}
}

// clusterClock is the node's clock with the cluster time as its time of day.
type clusterClock struct {
	clock.Clock
	node *Node
}

// Wall implements clock.Clock. A node without a master has only its own time.
func (c clusterClock) Wall() int64 { return c.node.master.ClusterTime() }

// clusterNow returns the cluster time.
func (n *Node) clusterNow() time.Time { return time.Unix(0, n.master.ClusterTime()) }
