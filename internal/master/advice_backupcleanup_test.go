package master

import (
	"context"
	"encoding/json"
	"io/fs"
	"path"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	backupjob "github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// restrictedBackups is a store that can refuse deletions and manifests, and archive its objects.
type restrictedBackups struct {
	store.Memory
	appendOnly, noManifests bool
	archived                map[string]bool
}

func (s *restrictedBackups) Create(ctx context.Context, name string, data []byte) error {
	if s.noManifests && path.Ext(name) == ".manifest" {
		return fs.ErrPermission
	}
	return s.Memory.Create(ctx, name, data)
}

func (s *restrictedBackups) Delete(ctx context.Context, name string) error {
	if s.appendOnly {
		return fs.ErrPermission
	}
	return s.Memory.Delete(ctx, name)
}

func (s *restrictedBackups) Read(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if s.archived[name] {
		return nil, fs.ErrPermission
	}
	return s.Memory.Read(ctx, name, offset, length)
}

func (s *restrictedBackups) List(ctx context.Context, prefix string) ([]store.Object, error) {
	objects, err := s.Memory.List(ctx, prefix)
	for i := range objects {
		objects[i].Archived = s.archived[objects[i].Name]
	}
	return objects, err
}

func TestAdviceForARefusedDeletionAndAnArchivedBackupLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, func(cfg *Config) { cfg.Lease, cfg.Dead = 10*time.Second, 20*time.Second })
		a, conn, backups := c.administrator(), c.adminConn(), &restrictedBackups{archived: map[string]bool{}}
		public, err := backupjob.CreateKeyFile(t.TempDir() + "/key")
		c.ok(err)
		record, err := json.Marshal(backupjob.Job{
			Settings: backupjob.Settings{Name: "j", Volume: "vol", PublicKeys: []string{public}, Every: 86400, Keep: 86400},
			ID:       "j", Created: time.Now(), Requests: backupjob.Requests{Backup: 1},
		})
		c.ok(err)
		c.ok(conn.PutDocuments(c.ctx(), ashlar.Document{Name: "backup/j", Value: record}))
		var ahead time.Duration // ends the pause after a failure
		work := func() error {
			ahead += time.Minute
			now := func() time.Time { return time.Now().Add(ahead) }
			return c.withClient(func(cl *client.Client) error {
				open := func(context.Context, *backupjob.Job) (store.Store, error) { return backups, nil }
				return backupjob.Worker{Client: cl, Node: "n1", Now: now, OpenStore: open}.Backup(c.ctx(), "j")
			})
		}
		request := func(r backupjob.Requests) {
			_, err := backupjob.Request(c.ctx(), conn, "j", r)
			c.ok(err)
		}
		kept := func() int {
			s, _, err := backupjob.Describe(c.ctx(), conn, "j", time.Now())
			c.ok(err)
			return s.Kept
		}
		c.ok(work())

		objects, err := backups.List(c.ctx(), "j/")
		c.ok(err)
		for _, o := range objects {
			backups.archived[o.Name] = true
		}
		request(backupjob.Requests{Verify: 1})
		c.ok(c.withClient(func(cl *client.Client) error {
			open := func(context.Context, *backupjob.Job) (store.Store, error) { return backups, nil }
			return backupjob.Worker{Client: cl, Node: "n1", Now: time.Now, OpenStore: open}.Verify(c.ctx(), "j")
		}))
		if s, _, err := backupjob.Describe(c.ctx(), conn, "j", time.Now()); err != nil || !s.Unverified || len(s.Damage) > 0 {
			t.Errorf("the verification of an archive gives %+v, %v", s.State, err)
		}
		a.Problem(wire.ProblemBackupJobDamaged, "archive storage class.*\n.*--full")
		request(backupjob.Requests{Backup: 1, Full: 1})
		c.ok(work())
		a.Healthy()

		// A backup without a manifest leaves something to delete.
		backups.noManifests = true
		request(backupjob.Requests{Backup: 1})
		failed := work()
		backups.noManifests, backups.appendOnly = false, true
		request(backupjob.Requests{Backup: 1, Full: 1})
		if failed == nil || work() == nil {
			t.Fatal("a refusal was not reported")
		}
		before := kept()
		if err := work(); err == nil || kept() != before {
			t.Errorf("a retry changed the number of backups from %d to %d: %v", before, kept(), err)
		}
		problem := a.Problem(wire.ProblemBackupJobFailed, "could not be deleted.*\n.*allow the job to delete")
		backups.appendOnly = false
		a.Follow(problem.Next)
		c.ok(work())
		a.Healthy()
	})
}

func TestDeletingASiteBackupDeletesTheMemberBackupsThatOnlyItNeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, func(cfg *Config) { cfg.Lease, cfg.Dead = 10*time.Second, 20*time.Second })
		conn, backups := c.adminConn(), &store.Memory{}
		public, err := backupjob.CreateKeyFile(t.TempDir() + "/key")
		c.ok(err)
		settings := backupjob.Settings{Name: "j", Nodes: []string{c.names()[0]}, PublicKeys: []string{public}, Every: 86400, Keep: 86400}
		settings.Location, settings.Site = t.TempDir(), true
		c.ok(c.withClient(func(cl *client.Client) error {
			_, err := backupjob.Add(c.ctx(), cl, settings, "")
			return err
		}))
		work := func(j *backupjob.Job, err error) *backupjob.Job {
			c.ok(err)
			c.ok(c.withClient(func(cl *client.Client) error {
				return backupjob.Worker{
					Client: cl, Node: settings.Nodes[0], Now: time.Now,
					OpenStore: func(context.Context, *backupjob.Job) (store.Store, error) { return backups, nil },
					Export: func(context.Context, *client.Client, backupjob.Contents, func(string)) ([]byte, error) {
						return []byte("configuration"), nil
					},
				}.Backup(c.ctx(), "j")
			}))
			return j
		}
		for _, r := range []backupjob.Requests{{}, {Backup: 1}, {Backup: 1, Full: 1}, {Backup: 1, Full: 1}} {
			advance(time.Second) // orders the backups
			work(backupjob.Request(c.ctx(), conn, "j", r))
		}
		repo := repository.Open(backups, "j")
		sites, err := repo.List(c.ctx())
		c.ok(err)
		for _, step := range []struct {
			site int
			left []int
		}{
			{0, []int{0, 1, 2, 3}}, // backup 1 is an increment of backup 0
			{2, []int{0, 1, 3}},
			{1, []int{3}},
		} {
			j := work(backupjob.RequestEdit(c.ctx(), conn, "j", backupjob.Edit{Action: backupjob.Delete, Backup: sites[step.site].ID}))
			c.ok(backupjob.AwaitEdit(c.ctx(), conn, j, func(*backupjob.State) {}))
			left, err := repo.Member(sites[0].Members[0].Key).List(c.ctx())
			c.ok(err)
			if !slices.EqualFunc(left, step.left, func(b repository.Backup, i int) bool { return b.ID == sites[i].Members[0].Backup }) {
				t.Errorf("after the deletion of site backup %d, the volume has %d backups, want one for each of the site backups %v", step.site, len(left), step.left)
			}
		}
		if damage, err := repo.VerifyWithMembers(c.ctx(), repository.VerifyOptions{}); len(damage) > 0 || err != nil {
			t.Errorf("verification: %v, %v", damage, err)
		}
	})
}
