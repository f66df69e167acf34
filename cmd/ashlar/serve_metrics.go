package main

import (
	"context"
	"path/filepath"

	"github.com/ashlarfs/ashlar/internal/activity"
	"github.com/ashlarfs/ashlar/internal/vfs"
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
