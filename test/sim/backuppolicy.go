package sim

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	backupjob "github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// The clients also change the job's exclusions, and protect and delete its backups. The store starts
// with backups of earlier days. No protected backup may disappear, nor the last backup of a day.

// oldBackupTime is the time of the first old backup. Two more follow at intervals of oldBackupStep.
var oldBackupTime = time.Date(1999, time.June, 1, 1, 0, 0, 0, time.UTC)

const (
	oldBackups    = 3
	oldBackupStep = 20 * time.Hour
)

// oldBackupPrefix returns how the names of an old backup's objects begin.
func oldBackupPrefix(i int) string {
	return backupJobName + "/" + oldBackupTime.Add(time.Duration(i)*oldBackupStep).Format("20060102T150405Z")
}

// oldSource is an empty snapshot.
type oldSource struct {
	warmUpSource
	header stream.Header
}

func (s oldSource) Header() stream.Header { return s.header }

// initialBackupPolicy stores the old backups, and returns a policy that keeps the last of each day.
func (r *run) initialBackupPolicy(ctx context.Context, c *sdk.Client) (p backupjob.Policy, err error) {
	volume, err := c.VolumeID(ctx, backupJobName)
	for i := 0; i < oldBackups && err == nil; i++ {
		snapshot := stream.Snapshot{ID: fmt.Sprint("old", i), Created: oldBackupTime.Add(time.Duration(i) * oldBackupStep)}
		src := oldSource{header: stream.Header{Image: true, Source: stream.VolumeIdentity(c, volume), To: snapshot}}
		_, err = repository.Open(&r.c.backupStore, backupJobName).Write(ctx, src, repository.WriteOptions{Recipients: []string{backupJobKey}})
	}
	return backupjob.Policy{KeepDaily: 100, KeepWeekly: 2, KeepMonthly: 2, VerifyParts: verifyParts, Exclude: []string{"d*1"}}, err
}

// changeBackupPolicy sometimes changes the exclusions, or edits a backup that the job has made.
func (w *worker) changeBackupPolicy(ctx context.Context, c *sdk.Client) error {
	_, history, err := backupjob.Describe(ctx, c, backupJobName, time.Now())
	history = slices.DeleteFunc(history, func(e backupjob.Entry) bool { return e.Taken.Year() == oldBackupTime.Year() })
	if err != nil || len(history) == 0 {
		return err
	}
	actions := []string{backupjob.Protect, backupjob.Unprotect, backupjob.Delete}
	switch choice := w.rng.IntN(12); {
	case choice < len(actions):
		e := backupjob.Edit{Action: actions[choice], Backup: history[w.rng.IntN(len(history))].ID, Dependents: w.rng.IntN(2) == 0}
		_, err = backupjob.RequestEdit(ctx, c.Admin(), backupJobName, e)
	case choice == len(actions):
		pattern := fmt.Sprint("d*", w.rng.IntN(10))
		_, err = backupjob.Set(ctx, c.Admin(), backupJobName, func(s *backupjob.Settings) error {
			s.Exclude = []string{pattern}
			return nil
		}, "")
	}
	if errors.Is(err, ashlar.Busy) || errors.Is(err, ashlar.Version) { // an edit is pending, or the upgrade is not finished
		return nil
	}
	return err
}

// checkKeptBackups checks that the protected backups and the daily ones have their manifests.
func (w *worker) checkKeptBackups(ctx context.Context, policy backupjob.Policy) error {
	objects, err := w.c.backupStore.List(ctx, backupJobName+"/")
	if err != nil {
		return err
	}
	var kept []string // prefixes of object names
	for i := 1; i < oldBackups && policy.KeepDaily > 0; i++ {
		kept = append(kept, oldBackupPrefix(i))
	}
	for _, o := range objects {
		if path.Base(o.Name) == "protected" {
			kept = append(kept, path.Dir(o.Name))
		}
	}
	for _, prefix := range kept {
		if !slices.ContainsFunc(objects, func(o store.Object) bool { return strings.HasPrefix(o.Name, prefix) && path.Ext(o.Name) == ".manifest" }) {
			w.wrong("the protected or daily backup %s was deleted", prefix)
		}
	}
	return nil
}
