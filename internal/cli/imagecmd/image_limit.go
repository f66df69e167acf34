package imagecmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
)

func newImageLimitCmd(inv *command.Invocation) *cobra.Command {
	given := field.Changes{}
	c := &cobra.Command{
		Use: "limit IMAGE", Short: "limit the IOPS and bandwidth of an image",
		Long: `Changes the given limits of an image, and prints all of them. They apply at once
over iSCSI and NBD, in addition to the limits of a LUN. Snapshots and clones do
not inherit them.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar image limit vms/web --iops 500 --bandwidth 100MiB --burst 10s
  ashlar image limit vms/web --iops 0 --bandwidth 0`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteImages(inv),
		RunE: func(c *cobra.Command, a []string) error {
			return WithImages(c.Context(), inv, func(cl *client.Client) error { return runImageLimit(c.Context(), inv, cl, given, a[0]) })
		},
	}
	inv.AddSetFlags(c, given, schema.IOLimits.Fields)
	return c
}

func runImageLimit(ctx context.Context, inv *command.Invocation, cl *client.Client, given field.Changes, name string) error {
	info, err := cl.Image(ctx, name)
	if err != nil {
		return err
	}
	l := *schema.IOLimits.Apply(new(info.Limits), given)
	if l.IOPS == 0 && l.Bandwidth == 0 && !given.Has("burst") {
		l.BurstMS = 0
	}
	if l != info.Limits {
		if err := cl.SetImageLimits(ctx, name, l); err != nil {
			return err
		}
	}
	return inv.PrintResult(l, "limits of %s: %s", info.Path(), ioLimitsText(l))
}

func ioLimitsText(l admin.IOLimits) string {
	var parts []string
	if l.IOPS != 0 {
		parts = append(parts, fmt.Sprintf("%d IOPS", l.IOPS))
	}
	if l.Bandwidth != 0 {
		parts = append(parts, config.FormatSize(l.Bandwidth)+"/s")
	}
	if len(parts) == 0 {
		return "none"
	}
	return fmt.Sprintf("%s, burst %v", strings.Join(parts, ", "), l.Burst())
}
