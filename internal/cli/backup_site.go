package cli

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/tools/siterestore"
)

func newBackupRestoreSiteCmd(g *global) *cobra.Command {
	var read backupReadOptions
	var o siterestore.Options
	var dryRun bool
	c := &cobra.Command{
		Use: "restore-site STORE JOB", Short: "restore the whole site into a new cluster",
		Long: `Restores the volumes, images and configuration of a site job into an empty
cluster. Repeat the command to continue. STORE is as for restore.` + backupJobExits,
		Example: `  ashlar backup restore-site /mnt/backup site --key-file backup.key --dry-run
  ashlar backup restore-site /mnt/backup site --key-file backup.key`,
		Args: args(2, 2),
		RunE: func(c *cobra.Command, a []string) (err error) {
			g.limitRestoreMemory()
			if o.Repository, o.Identities, err = read.openWithKeys(c.Context(), g, a); err != nil {
				return err
			}
			return g.session(c.Context(), func(s *client.Client) error { return g.restoreSite(c.Context(), s, o, dryRun) })
		},
	}
	read.addAccess(c)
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

func (g *global) restoreSite(ctx context.Context, c *client.Client, o siterestore.Options, dryRun bool) error {
	plan, err := siterestore.NewPlan(ctx, c, o)
	if err != nil {
		return err
	}
	g.printSitePlan(plan)
	output := siteRestoreResult{Plan: plan}
	if !dryRun {
		var result siterestore.Result
		result, err = plan.Run(ctx, siterestore.Observer{Change: g.printChange, Member: g.observeMember, Warn: g.warnOfConfig})
		output.Result = &result
	}
	switch {
	case g.json:
		return cmp.Or(err, printJSON(g.Out, output))
	case err != nil || dryRun:
		return err
	}
	for _, text := range output.Missing {
		g.warnOfConfig("not restored: " + text)
	}
	g.sayf("restored the site from backup %s", plan.Backup)
	for _, step := range plan.ClientSteps {
		g.sayf("next: %s", step)
	}
	return nil
}

func (g *global) printSitePlan(p *siterestore.Plan) {
	if g.json {
		return
	}
	g.sayf("site backup %s of %s contains the configuration and:", p.Backup, p.Taken.Local().Format(time.DateTime))
	t := table.New("source", "time")
	for _, m := range p.Members {
		t.Add(m.Name, localTime(m.Taken))
	}
	g.printTable(t)
	for _, note := range p.Notes {
		g.sayf("note: %s", note)
	}
	if p.Resumes {
		g.sayf("note: this continues an earlier restore")
	}
}

func (g *global) observeMember(m repository.Member) (progress func(int), done func(siterestore.MemberResult)) {
	bar := newBar(g, "restoring "+ashlar.Printable(m.Name), 0, true)
	return bar.add, func(r siterestore.MemberResult) {
		var failure error
		if r.State != siterestore.Restored {
			failure = errors.New(r.Problem)
		}
		if bar.done(failure); g.json {
			return
		}
		if r.Earlier {
			g.sayf("skipped %s, which was restored earlier", r.Name)
		} else {
			g.sayf("%s %s (%s of data)", r.State, r.Name, size(r.Bytes))
		}
		g.warnOfRestore(r.Restored)
		g.reportBuckets(r.Buckets)
	}
}
