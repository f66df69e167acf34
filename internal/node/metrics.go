package node

import (
	"context"
	"net/http"
	"path/filepath"
	"time"

	"github.com/ashlarfs/ashlar/internal/monitor/activity"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/monitor/metrics"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// recordActivity records the node's activity history and serves it over RPC. A stop does not wait for the
// recorder, because the history file is valid at any time.
func (n *Node) recordActivity(ctx context.Context) {
	r := activity.NewRecorder(activity.Config{
		Meter: &n.meter, FS: vfs.OS, File: filepath.Join(n.conf.Data, "history"), Cluster: n.conf.Cluster, Clock: n.clock, Logger: n.log,
	})
	r.Handle(n.server)
	go r.Run(ctx)
}

// logTimeout is how long a scrape waits for the size of the Raft log.
const logTimeout = time.Second

// metrics returns the Prometheus handler. The caller adds authentication.
func (n *Node) metrics() http.Handler {
	certificate := n.consoleCertificate()
	return metrics.Handler(metrics.Config{
		Name: n.conf.Name, Version: n.version, Meter: &n.meter,
		Leader: n.leader.Call,
		Look: func(ctx context.Context, timeout time.Duration) (*health.Report, error) {
			return health.Look(ctx, n.conn, timeout)
		},
		State: func(ctx context.Context) metrics.State {
			st := metrics.State{Master: n.master.Active(), Chunkserver: n.conf.Chunkserver, Gateway: n.conf.Gateway != nil, Deliveries: n.alerts.Tries()}
			if c, err := certificate(); err == nil && c.Leaf != nil {
				st.CertificateEnd = c.Leaf.NotAfter
			}
			if st.Master {
				ctx, cancel := context.WithTimeout(ctx, logTimeout)
				defer cancel()
				st.LogEntries, st.LogBytes = n.master.Log(ctx)
				store := n.master.Store()
				st.StoreBytes, st.CacheBytes, st.CacheHits, st.CacheMisses = store.DiskBytes, store.CacheBytes, store.CacheHits, store.CacheMisses
			}
			return st
		},
	})
}
