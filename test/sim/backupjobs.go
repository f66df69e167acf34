package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	sdk "github.com/ashlarfs/ashlar/client"
	backupjob "github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// All clients change one volume and compete to run its backup job, as nodes do. Faults interrupt them at
// any step. The backup that the job reports must be in the store, and pruning must leave every chain whole.

const (
	withBackupJobs = "backup-jobs"

	backupJobName  = "backed-up" // also of the volume
	backupJobPause = 4 * time.Second
	// backupJobKey is a public key whose private key was discarded.
	backupJobKey = "age1rcgjda7az3evhg7zl5fucjd37a5ek3e6u3ke02x2u475dqq0apksmah9pu"
)

// warmUpSource is a stream with one record.
type warmUpSource struct{}

func (warmUpSource) Header() stream.Header { return stream.Header{Image: true} }

func (warmUpSource) Send(_ context.Context, _ stream.Position, emit func(*stream.Record) error) error {
	return emit(&stream.Record{Kind: stream.Resize})
}

// The repository's compressor has a channel, which must not belong to the synctest bubble of one run.
func init() {
	if _, err := repository.Open(new(store.Memory), backupJobName).Write(context.Background(), warmUpSource{}, repository.WriteOptions{Recipients: []string{backupJobKey}}); err != nil {
		panic(err)
	}
}

// makeBackupJob adds the job and its volume. The job keeps two backups. It also adds the site job.
func (r *run) makeBackupJob(ctx context.Context) error {
	return r.admin.command(ctx, func(ctx context.Context, c *sdk.Client, _ *sdk.Volume) error {
		if err := c.Admin().CreateVolume(ctx, backupJobName, admin.VolumeOptions{}); err != nil {
			return err
		}
		policy, err := r.initialBackupPolicy(ctx, c)
		if err != nil {
			return err
		}
		if err := makeOriginal(ctx, c, backupJobName); err != nil {
			return err
		}
		s := backupjob.Settings{
			Name: backupJobName, Volume: backupJobName, PublicKeys: []string{backupJobKey}, Every: 2, Keep: 4, VerifyEvery: verifyEvery, Policy: policy,
			Config: store.Config{Location: "/unused"}, Nodes: []string{r.c.machines[0].name},
		}
		if _, err = backupjob.Add(ctx, c, s, ""); err != nil {
			return err
		}
		return makeSiteJob(ctx, c, s)
	})
}

// runBackupJob runs the scheduler of a node, and meanwhile changes the volume and checks the store.
func (w *worker) runBackupJob() {
	site := &siteChecker{worker: w}
	w.withService("backups", func(ctx context.Context, c *sdk.Client) {
		backupjob.Serve(ctx, backupjob.Node{
			Name: w.c.machines[0].name, Documents: c, IsMaster: func() bool { return false }, Leads: func() bool { return false },
			Dial: w.dial, Now: time.Now, Logger: w.c.logger(w.name),
			OpenStore: func(context.Context, *backupjob.Job) (store.Store, error) { return w.c.backupJobStore(), nil },
			Export:    exportSite, Ignore: isOutsideSite,
		})
	}, func() { w.changeBackedUpVolume(site) })
}

func (w *worker) changeBackedUpVolume(site *siteChecker) {
	w.linger(backupJobPause)
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	err := w.command(ctx, func(ctx context.Context, c *sdk.Client, _ *sdk.Volume) error {
		v, err := c.Volume(ctx, backupJobName)
		if err != nil {
			return err
		}
		v = v.WithContext(ctx).WithCred(ashlar.Cred{})
		if err := v.MkdirAll(fmt.Sprint("d", w.value()), 0o755); err != nil {
			return err
		}
		if err := w.cloneOriginal(v); err != nil {
			return err
		}
		if err := w.changeBackupPolicy(ctx, c); err != nil {
			return err
		}
		if err := w.checkBackups(ctx, c); err != nil {
			return err
		}
		return site.step(ctx, c)
	})
	tolerate(err)
	w.c.trace.add("client %d checks the backup job, and fails: %v", w.id, err != nil) // the error may contain random names
}

func (w *worker) checkBackups(ctx context.Context, c *sdk.Client) error {
	status, _, err := backupjob.Describe(ctx, c, backupJobName, time.Now())
	if err != nil || status.Last.ID == "" {
		return err
	}
	if err := w.checkKeptBackups(ctx, status.Policy); err != nil {
		return err
	}
	repo := repository.Open(&w.c.backupStore, backupJobName)
	backups, err := repo.List(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(backups, func(b repository.Backup) bool { return !b.Snapshot.Created.Before(status.Last.Taken) }) {
		w.wrong("the store has neither the reported backup %s nor a newer one", status.Last.ID)
	}
	w.checkVerification(status)
	if status.KeepDaily > 0 { // the upgrade was finished before the first backup
		w.checkStoredOnce(backups)
	}
	damage, err := repo.Verify(ctx, repository.VerifyOptions{})
	if len(damage) > 0 {
		w.wrong("the backups are damaged: %v", damage)
	}
	w.c.trace.add("the store has %d backups; %d parts are verified, and %d backups are damaged", len(backups), status.PartsVerified, len(status.Damage))
	return err
}
