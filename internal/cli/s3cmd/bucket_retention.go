package s3cmd

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newBucketRetentionCmd(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("retention", "limit how long S3 clients can lock objects",
		`Nobody can delete an object that is locked in compliance mode, or its bucket or
volume, until its retention period ends. The maximum retention limits that period
in all buckets. It is 100 years unless you lower it.`,
		"  ashlar bucket retention set 1y\n  ashlar bucket retention status", inv.WithForceFlag(newBucketRetentionSetCmd(inv)), newBucketRetentionStatusCmd(inv))
}

func newBucketRetentionSetCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "set MAXIMUM", Short: "set the maximum retention of new object locks",
		Long: `Sets the longest retention period for new and extended object locks, in days (90d)
or years (7y). Existing locks do not change. No bucket's default may be longer.
Raising the maximum needs --force.

All nodes must support this setting.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar bucket retention set 90d\n  ashlar bucket retention set 7y",
		Args:    command.Args(1, 1), ValidArgsFunction: cobra.FixedCompletions([]string{"90d", "1y", "10y", "100y"}, cobra.ShellCompDirectiveNoFileComp),
		RunE: func(c *cobra.Command, a []string) error {
			limit, err := schema.ParseRetention("compliance:" + strings.TrimSpace(a[0]))
			if err != nil {
				return cmderr.Usagef("invalid maximum retention %q: must be a number of days or years, such as 90d or 7y", a[0])
			}
			return inv.Admin(func(a *admin.Conn) error {
				was, err := a.MaxRetentionDays(c.Context())
				if err != nil {
					return err
				}
				if days := 365*limit.Years + limit.Days; days <= 366*admin.RetentionYearsMax && limit.Years <= admin.RetentionYearsMax { // SetMaxRetention refuses more
					if err := inv.Confirm(weakening.MaxRetention(was, days)); err != nil {
						return err
					}
				}
				if err := a.SetMaxRetention(c.Context(), limit); err != nil {
					return err
				}
				return printMaxRetention(c.Context(), inv, a)
			})
		},
	}
}

func newBucketRetentionStatusCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "show the maximum retention of new object locks",
		Long:    "Shows the longest retention period that a new object lock can have.\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar bucket retention status\n  ashlar bucket retention status -json",
		Args:    command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, _ []string) error {
			return printMaxRetention(ctx, inv, a)
		}),
	}
}

func printMaxRetention(ctx context.Context, inv *command.Invocation, a *admin.Conn) error {
	days, err := a.MaxRetentionDays(ctx)
	if err != nil {
		return err
	}
	return inv.PrintResult(map[string]uint32{"max_days": days}, "maximum retention of new object locks, in days: %d", days)
}
