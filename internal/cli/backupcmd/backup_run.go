package backupcmd

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

type backupRunOptions struct{ full, verify, newStore, detach bool }

func newBackupRunCmd(inv *command.Invocation) *cobra.Command {
	var o backupRunOptions
	c := &cobra.Command{
		Use: "run JOB", Short: "take a backup now, or verify the backups now",
		Long: `Asks the cluster for a backup of the source as it is now, and waits for it. An
unfinished backup is completed first, unless you give --full. A node does the
work, so it continues if you interrupt this command. The command fails if the
backup lacks unreadable data, or if the verification has to skip an archive.` + backupJobExits,
		Example: `  ashlar backup run nightly
  ashlar backup run nightly --verify`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteBackupJobs(inv),
		RunE: inv.RunAdmin(func(ctx context.Context, conn *admin.Conn, a []string) error {
			return o.run(ctx, inv, conn, a[0])
		}),
	}
	f := c.Flags()
	f.BoolVar(&o.full, "full", false, "take a full backup, which depends on no earlier one")
	f.BoolVar(&o.verify, "verify", false, "instead of a backup, compare the job's backups with their checksums")
	f.BoolVar(&o.newStore, "new-store", false, "accept an empty directory as the store, as after you replaced its disk")
	f.BoolVar(&o.detach, "detach", false, "do not wait for the result")
	return c
}

func (o backupRunOptions) run(ctx context.Context, inv *command.Invocation, a *admin.Conn, name string) error {
	r, what := job.Requests{Backup: 1}, "backup"
	if o.full {
		r.Full = 1
	}
	if o.newStore {
		r.Prepare = 1
	}
	if o.verify {
		if o.full || o.newStore {
			return cmderr.Usagef("--verify takes no backup, so it excludes --full and --new-store")
		}
		r, what = job.Requests{Verify: 1}, "verification"
	}
	j, err := job.Request(ctx, a, name, r)
	if err != nil {
		return err
	}
	if o.detach {
		inv.Sayf("requested a %s; to see its progress, run `ashlar backup status %s`", what, name)
		return nil
	}
	bar := command.NewBar(inv, "waiting for a node", 0, true)
	observeRetries := retryObserver(inv)
	s, err := job.Await(ctx, a, j, r, func(s *job.State) {
		t := &s.Backup
		if o.verify {
			t = &s.Verify
		}
		observeRetries(t)
		if t.Progress != nil {
			bar.SetTitle(what + " on " + t.Node)
			bar.Set(t.Progress.Stored, 0)
		}
	})
	bar.Done(err)
	switch {
	case err != nil:
		return err
	case o.verify && len(s.Damage) > 0:
		return cmderr.Hintf(command.Failf(ashlar.Corrupt, "%v", &s.Damage[0]), "run `ashlar backup status %s` to see all damaged backups", name)
	case o.verify && s.Unverified:
		err = cmderr.Hintf(command.Failf(ashlar.IO, "cannot verify the backups of job %s that are in an archive storage class; the others are intact", name),
			"run `ashlar backup list %s` to see them", name)
	case !o.verify && s.Last.LacksData:
		err = cmderr.Hintf(command.Failf(ashlar.IO, "backup %s lacks data that the cluster could not read; all other data is stored", s.Last.ID),
			"repair, restore or delete the named files, and run the command again")
	}
	switch {
	case inv.JSON:
		return errors.Join(err, command.PrintJSON(inv.Out, s))
	case err != nil:
	case o.verify:
		inv.Sayf("verified the backups of job %s and found no damage", name)
	default:
		inv.Sayf("%s backup %s is complete: %s of data, %s stored", backupType(s.Last), s.Last.ID, config.FormatSize(s.Last.Bytes), config.FormatSize(s.Last.Stored))
	}
	if !o.verify {
		sayBackupWarnings(inv, &s)
		warnOfForeignBackup(inv, name, &s)
		warnOfArchive(inv, name, &s)
	}
	return err
}

// retryObserver returns a function that prints each new report of a retried request.
func retryObserver(inv *command.Invocation) func(*job.TaskState) {
	var last string
	return func(t *job.TaskState) {
		if t.Retrying != last {
			last = t.Retrying
			warnOfRetry(inv, last)
		}
	}
}
