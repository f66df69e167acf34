package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/configcmd"
	"github.com/ashlarfs/ashlar/internal/cli/s3cmd"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/tools/siterestore"
)

func newBackupRestoreSiteCmd(inv *command.Invocation) *cobra.Command {
	var read backupReadOptions
	var o siterestore.Options
	var dryRun bool
	c := &cobra.Command{
		Use: "restore-site STORE JOB", Short: "restore the whole site into a new cluster",
		Long: `Restores the volumes, images and configuration of a site job into an empty
cluster. Repeat the command to continue. STORE is as for restore.` + backupJobExits,
		Example: `  ashlar backup restore-site /mnt/backup site --key-file backup.key --dry-run
  ashlar backup restore-site /mnt/backup site --key-file backup.key`,
		Args: command.Args(2, 2),
		RunE: func(c *cobra.Command, a []string) (err error) {
			limitRestoreMemory(inv)
			if o.Repository, o.Identities, err = read.openWithKeys(c.Context(), inv, a); err != nil {
				return err
			}
			return inv.Session(c.Context(), func(s *client.Client) error { return restoreSite(c.Context(), inv, s, o, dryRun) })
		},
	}
	read.addAccess(inv, c)
	f := c.Flags()
	f.StringVar(&o.ID, "backup", "", "ID of the backup (default: the unfinished restore's, or the newest)")
	f.BoolVar(&dryRun, "dry-run", false, "only show the plan")
	f.BoolVar(&o.FitPools, "fit-pools", false, "reduce pools and their tiers to the available disks")
	f.StringSliceVar(&o.Nodes, "node", nil, "nodes for backup jobs that have none left")
	f.StringVar(&o.KeyDir, "key-dir", "ashlar-keys", "directory for new client files")
	f.BoolVar(&o.NoJobs, "no-jobs", false, "omit schedules and backup jobs")
	f.BoolVar(&o.AcceptLoss, "accept-loss", false, "finish despite losses or unencrypted storage")
	return c
}

// siteRestoreResult is the JSON output of a site restore.
type siteRestoreResult struct {
	Plan *siterestore.Plan `json:"plan"`
	*siterestore.Result
}

func restoreSite(ctx context.Context, inv *command.Invocation, c *client.Client, o siterestore.Options, dryRun bool) error {
	plan, err := siterestore.NewPlan(ctx, c, o)
	if err != nil {
		return err
	}
	printSitePlan(inv, plan)
	output := siteRestoreResult{Plan: plan}
	if !dryRun {
		var result siterestore.Result
		result, err = plan.Run(ctx, siterestore.Observer{Change: func(c siteconfig.Change) { configcmd.PrintChange(inv, c) }, Member: func(m repository.Member) (func(int), func(siterestore.MemberResult)) { return observeMember(inv, m) }, Warn: inv.Warn})
		output.Result = &result
	}
	switch {
	case inv.JSON:
		return cmp.Or(err, command.PrintJSON(inv.Out, output))
	case err != nil || dryRun:
		return err
	}
	for _, text := range output.Missing {
		inv.Warn("not restored: " + text)
	}
	inv.Sayf("restored the site from backup %s", plan.Backup)
	for _, step := range plan.ClientSteps {
		inv.Sayf("next: %s", step)
	}
	return nil
}

func printSitePlan(inv *command.Invocation, p *siterestore.Plan) {
	if inv.JSON {
		return
	}
	inv.Sayf("site backup %s of %s contains the configuration and:", p.Backup, p.Taken.Local().Format(time.DateTime))
	t := table.New("source", "time")
	for _, m := range p.Members {
		t.Add(m.Name, field.FormatTime(m.Taken))
	}
	inv.PrintTable(t)
	for _, note := range p.Notes {
		inv.Sayf("note: %s", note)
	}
	if p.Resumes {
		inv.Sayf("note: this continues an earlier restore")
	}
}

func observeMember(inv *command.Invocation, m repository.Member) (progress func(int), done func(siterestore.MemberResult)) {
	bar := command.NewBar(inv, "restoring "+ashlar.Printable(m.Name), 0, true)
	return bar.Add, func(r siterestore.MemberResult) {
		var failure error
		if r.State != siterestore.Restored {
			failure = errors.New(r.Problem)
		}
		if bar.Done(failure); inv.JSON {
			return
		}
		if r.Earlier {
			inv.Sayf("skipped %s, which was restored earlier", r.Name)
		} else {
			inv.Sayf("%s %s (%s of data)", r.State, r.Name, config.FormatSize(r.Bytes))
		}
		warnOfRestore(inv, r.Restored)
		s3cmd.ReportBuckets(inv, r.Buckets)
	}
}
