package master

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	backupjob "github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The masters of these tests run no backup jobs, so a backup is taken only when the test says so.
func TestAdviceForOverdueAndCorruptBackupJobsLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, func(cfg *Config) { cfg.Lease, cfg.Dead = 10*time.Second, 20*time.Second })
		a, conn, backups := c.administrator(), c.adminConn(), new(store.Memory)
		public, err := backupjob.CreateKeyFile(t.TempDir() + "/key")
		c.ok(err)
		addOld := func(name string, nodes ...string) {
			value, err := json.Marshal(backupjob.Job{
				Settings: backupjob.Settings{Name: name, Volume: "vol", Nodes: nodes, PublicKeys: []string{public}, Every: 3600, Keep: 3600},
				ID:       name, Created: time.Now().Add(-2 * time.Hour),
			})
			c.ok(err)
			c.ok(conn.PutDocuments(c.ctx(), ashlar.Document{Name: "backup/" + name, Value: value}))
		}
		runOn := func(node, name string) {
			c.ok(c.withClient(func(cl *client.Client) error {
				open := func(context.Context, *backupjob.Job) (store.Store, error) { return backups, nil }
				return backupjob.Worker{Client: cl, Node: node, Now: time.Now, OpenStore: open}.Backup(c.ctx(), name)
			}))
		}

		addOld("pinned", "n2")
		runOn("n1", "pinned")
		a.Problem(wire.ProblemBackupJobOverdue, "start node n2, or move the job to another node")
		runOn("n2", "pinned")
		a.Healthy()

		addOld("any")
		a.Follow(a.Problem(wire.ProblemBackupJobOverdue, "and start the backup").Next)
		runOn("n1", "any")
		a.Healthy()

		lacking, err := state.Find(c.ctx(), conn, "backup-state/any")
		c.ok(err)
		lacking.Value = bytes.Replace(lacking.Value, []byte(`"last":{`), []byte(`"last":{"lacks_data":true,`), 1)
		c.ok(conn.PutDocuments(c.ctx(), lacking))
		a.Problem(wire.ProblemBackupJobDamaged, "lacks data that the cluster could not read.*\n.*and take a backup")
		_, err = backupjob.Request(c.ctx(), conn, "any", backupjob.Requests{Backup: 1})
		c.ok(err)
		c.ok(c.withClient(func(cl *client.Client) error {
			open := func(context.Context, *backupjob.Job) (store.Store, error) { return backups, nil }
			later := func() time.Time { return time.Now().Add(time.Second) } // for another snapshot name
			return backupjob.Worker{Client: cl, Node: "n1", Now: later, OpenStore: open}.Backup(c.ctx(), "any")
		}))
		a.Healthy()

		addOld("inside")
		err = c.withClient(func(cl *client.Client) error {
			open := func(context.Context, *backupjob.Job) (store.Store, error) { return backups, nil }
			refuse := func(context.Context, string) error { return store.ErrInsideCluster }
			return backupjob.Worker{Client: cl, Node: "n1", Now: time.Now, OpenStore: open, CheckDirectory: refuse}.Backup(c.ctx(), "inside")
		})
		if !errors.Is(err, store.ErrInsideCluster) {
			t.Errorf("a backup into the cluster: %v", err)
		}
		a.Follow(a.Problem(wire.ProblemBackupJobFailed, "add a job with a store outside the cluster, and then remove this one").Next)
		a.Healthy()

		record, err := state.Find(c.ctx(), conn, "backup/any")
		c.ok(err)
		record.Value = []byte("{")
		c.ok(conn.PutDocuments(c.ctx(), record))
		a.Follow(a.Problem(wire.ProblemBackupJobFailed, "is corrupt.*\n.*which keeps its backups").Next)
		a.Healthy()
	})
}
