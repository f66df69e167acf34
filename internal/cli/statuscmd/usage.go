package statuscmd

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/usage"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

// UsageViews lists the ways in which `ashlar usage` can group the used space.
var UsageViews = []string{
	string(report.UsageByDirectory), string(report.UsageByOwner), string(report.UsageByImage), string(report.UsageBySnapshot), string(report.UsageByTrash),
}

type usageOptions struct {
	by      string
	pool    string
	limit   int
	refresh bool
}

// NewUsage returns `ashlar usage`.
func NewUsage(inv *command.Invocation) *cobra.Command {
	var o usageOptions
	c := &cobra.Command{
		Use: "usage [VOLUME|PATH]", Short: "show what uses the space",
		Long: `Shows what uses the space, largest first. Without an argument, it lists the
volumes, images, snapshots and trash. With a directory, it lists the
subdirectories. PATH is VOLUME:/PATH or a path on a mounted volume.

SIZE is the logical size. STORED is the data on the disks, without holes and
replicas. FREES is the stored data that deleting one snapshot or emptying one
trash would free.

The command shows the latest figures with their age, and has old figures
measured again in the background. It needs an administrator's key.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar usage
  ashlar usage main:/projects --refresh
  ashlar usage main --by owner
  ashlar usage --by snapshot`,
		Args: command.Args(0, 1), ValidArgsFunction: inv.CompleteVolumeNames,
		RunE: func(c *cobra.Command, a []string) error { return runUsage(c.Context(), inv, o, a) },
	}
	c.Flags().StringVar(&o.by, "by", UsageViews[0], "divide the space by directory, owner, image, snapshot or trash")
	c.Flags().StringVar(&o.pool, "pool", "", "count only the files and images in this pool")
	c.Flags().IntVar(&o.limit, "limit", 50, "list this many entries, at most 2000")
	c.Flags().BoolVar(&o.refresh, "refresh", false, "measure again, and wait for the result")
	inv.CompleteFlag(c, "by", cobra.FixedCompletions(UsageViews, cobra.ShellCompDirectiveNoFileComp))
	inv.CompleteFlag(c, "pool", inv.CompletePools)
	return c
}

func (o usageOptions) query(inv *command.Invocation, a []string) (report.UsageQuery, error) {
	by := strings.ToLower(o.by)
	q := report.UsageQuery{By: report.UsageView(by), Pool: o.pool, Limit: o.limit}
	switch {
	case !slices.Contains(UsageViews, by):
		return q, cmderr.Usagef("invalid --by %q: must be one of %s", o.by, strings.Join(UsageViews, ", "))
	case o.limit < 1 || o.limit > report.UsageEntriesMax:
		return q, cmderr.Usagef("invalid --limit %d: must be between 1 and %d", o.limit, report.UsageEntriesMax)
	case len(a) == 0:
		return q, nil
	case config.ValidName(a[0]):
		q.Volume = a[0]
		return q, nil
	}
	text, err := inv.Locate(a[0], "give a volume, or a directory as VOLUME:/PATH or as a path on a mounted volume")
	if err != nil {
		return q, err
	}
	r, _ := command.ParseVolumePath(text)
	if q.Volume, q.Path = r.Volume, r.Name; q.Volume == "" {
		return q, cmderr.Usagef("%q names no volume; write VOLUME:/PATH", a[0])
	}
	return q, nil
}

func runUsage(ctx context.Context, inv *command.Invocation, o usageOptions, a []string) error {
	q, err := o.query(inv, a)
	if err != nil {
		return err
	}
	return inv.Admin(func(conn *admin.Conn) error {
		var u *report.Usage
		if o.refresh {
			b := command.NewBar(inv, "measuring", 100, false)
			u, err = conn.MeasureUsage(ctx, q, func(percent int) { b.Set(uint64(percent), 100) })
			b.Done(err)
		} else {
			u, err = conn.Usage(ctx, q)
		}
		switch {
		case errors.Is(err, ashlar.NotExist) && q.Path == "" && q.Pool == "":
			return cmderr.Hintf(err, "run `ashlar usage` to see the volumes; for a directory on a mount, write ./%s", q.Volume)
		case err != nil:
			return err
		case inv.JSON:
			return command.PrintJSON(inv.Out, u)
		}
		inv.PrintTable(usage.Table(u))
		inv.Sayf("")
		for _, line := range slices.Concat(usage.Legend(u.By), []string{usage.Age(u)}, usage.Warnings(u)) {
			inv.Sayf("%s", line)
		}
		if u.Measuring && !o.refresh {
			inv.Sayf("To wait for current figures, add --refresh.")
		}
		return nil
	})
}
