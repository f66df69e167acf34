package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/job"
)

type backupRunOptions struct{ full, verify, newStore, detach bool }

func newBackupRunCmd(g *global) *cobra.Command {
	var o backupRunOptions
	c := &cobra.Command{
		Use: "run JOB", Short: "take a backup now, or verify the backups now",
		Long: `Asks the cluster for a backup of the source as it is now, and waits for it. An
unfinished backup is completed first, unless you give --full. A node does the
work, so it continues if you interrupt this command. The command fails if the
backup lacks unreadable data, or if the verification has to skip an archive.` + backupJobExits,
		Example: `  ashlar backup run nightly
  ashlar backup run nightly --verify`,
		Args: args(1, 1), ValidArgsFunction: g.completeBackupJobs,
		RunE: func(c *cobra.Command, a []string) error {
			return g.admin(func(conn *admin.Conn) error { return o.run(c.Context(), g, conn, a[0]) })
		},
	}
	f := c.Flags()
	f.BoolVar(&o.full, "full", false, "take a full backup, which depends on no earlier one")
	f.BoolVar(&o.verify, "verify", false, "instead of a backup, compare the job's backups with their checksums")
	f.BoolVar(&o.newStore, "new-store", false, "accept an empty directory as the store, as after you replaced its disk")
	f.BoolVar(&o.detach, "detach", false, "do not wait for the result")
	return c
}

func (o backupRunOptions) run(ctx context.Context, g *global, a *admin.Conn, name string) error {
	r, what := job.Requests{Backup: 1}, "backup"
	if o.full {
		r.Full = 1
	}
	if o.newStore {
		r.Prepare = 1
	}
	if o.verify {
		if o.full || o.newStore {
			return usagef("--verify takes no backup, so it excludes --full and --new-store")
		}
		r, what = job.Requests{Verify: 1}, "verification"
	}
	j, err := job.Request(ctx, a, name, r)
	if err != nil {
		return err
	}
	if o.detach {
		g.sayf("requested a %s; to see its progress, run `ashlar backup status %s`", what, name)
		return nil
	}
	bar := newBar(g, "waiting for a node", 0, true)
	observeRetries := g.retryObserver()
	s, err := job.Await(ctx, a, j, r, func(s *job.State) {
		t := &s.Backup
		if o.verify {
			t = &s.Verify
		}
		observeRetries(t)
		if t.Progress != nil {
			bar.say(what + " on " + t.Node)
			bar.set(t.Progress.Stored, 0)
		}
	})
	bar.done(err)
	switch {
	case err != nil:
		return err
	case o.verify && len(s.Damage) > 0:
		return hintf(failf(ashlar.Corrupt, "%v", &s.Damage[0]), "run `ashlar backup status %s` to see all damaged backups", name)
	case o.verify && s.Unverified:
		err = hintf(failf(ashlar.IO, "cannot verify the backups of job %s that are in an archive storage class; the others are intact", name),
			"run `ashlar backup list %s` to see them", name)
	case !o.verify && s.Last.LacksData:
		err = hintf(failf(ashlar.IO, "backup %s lacks data that the cluster could not read; all other data is stored", s.Last.ID),
			"repair, restore or delete the named files, and run the command again")
	}
	switch {
	case g.json:
		return errors.Join(err, printJSON(g.Out, s))
	case err != nil:
	case o.verify:
		g.sayf("verified the backups of job %s and found no damage", name)
	default:
		g.sayf("%s backup %s is complete: %s of data, %s stored", backupType(s.Last), s.Last.ID, size(s.Last.Bytes), size(s.Last.Stored))
	}
	if !o.verify {
		g.sayBackupWarnings(&s)
		g.warnOfForeignBackup(name, &s)
		g.warnOfArchive(name, &s)
	}
	return err
}

// retryObserver returns a function that prints each new report of a retried request.
func (g *global) retryObserver() func(*job.TaskState) {
	var last string
	return func(t *job.TaskState) {
		if t.Retrying != last {
			last = t.Retrying
			g.warnOfRetry(last)
		}
	}
}
