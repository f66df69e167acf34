package node

import (
	"context"
	"sync"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/storecheck"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/siteconfig"
)

// startBackupJobs runs this node's share of the backups of volumes and images.
func (n *Node) startBackupJobs(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		job.Serve(ctx, job.Node{
			Name: n.conf.Name, Documents: n.conn, IsMaster: n.master.Active, Leads: n.master.Leads,
			Dial: n.dialForBackup, Now: n.clusterNow, Logger: n.log, Export: siteconfig.ExportForBackup, CheckDirectory: n.checkBackupDirectory,
		})
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func (n *Node) checkBackupDirectory(ctx context.Context, dir string) error {
	return storecheck.Node{Conn: n.conn, Data: n.conf.Data}.Check(ctx, dir)
}

func (n *Node) dialForBackup(ctx context.Context, name string) (*client.Client, error) {
	return client.DialConfig(ctx, plumbing.WithClock(n.ClientConfig("backup "+name+" "), clusterClock{n.clock, n}))
}
