package cli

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

// record has the node keep what it does, and tell who asks. Its end is not waited for: a history
// is good whenever its writer stops.
func (n *node) record(ctx context.Context) {
	r := activity.NewRecorder(activity.Config{
		Meter: &n.meter, FS: vfs.OS, File: filepath.Join(n.conf.Data, "history"), Cluster: n.conf.Cluster, Clock: n.clock, Logger: n.log,
	})
	r.Handle(n.server)
	go r.Run(ctx)
}

// logTimeout is how long a scrape waits for the node's master to tell of its log.
const logTimeout = time.Second

// metrics serves the node's metrics to whoever is let through.
func (n *node) metrics() http.Handler {
	certificate := n.consoleCertificate()
	return metrics.Handler(metrics.Config{
		Name: n.conf.Name, Version: thisVersion().Version, Meter: &n.meter,
		Look: health.Cluster{Leader: n.leader, RPC: n.client}.Look, Leader: n.leader.Call,
		State: func(ctx context.Context) metrics.State {
			st := metrics.State{Master: n.conf.Master, Chunkserver: n.conf.Chunkserver, Gateway: n.conf.Gateway != nil, Deliveries: n.alerts.Tries()}
			if c, err := certificate(); err == nil && c.Leaf != nil {
				st.CertificateEnd = c.Leaf.NotAfter
			}
			if n.master != nil {
				ctx, cancel := context.WithTimeout(ctx, logTimeout)
				defer cancel()
				st.LogEntries, st.LogBytes = n.master.Log(ctx)
			}
			return st
		},
	})
}
