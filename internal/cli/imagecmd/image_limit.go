package imagecmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

type imageLimitOptions struct {
	iops      uint64
	bandwidth uint64
	burst     time.Duration
	given     func(flag string) bool
}

func newImageLimitCmd(inv *command.Invocation) *cobra.Command {
	var o imageLimitOptions
	var bandwidth string
	c := &cobra.Command{
		Use: "limit IMAGE", Short: "limit the IOPS and bandwidth of an image",
		Long: `Changes the given limits of an image, and prints all of them. They apply at once
over iSCSI and NBD, in addition to the limits of a LUN. Snapshots and clones do
not inherit them.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar image limit vms/web --iops 500 --bandwidth 100MiB --burst 10s
  ashlar image limit vms/web --iops 0 --bandwidth 0`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteImages(inv),
		RunE: func(c *cobra.Command, a []string) (err error) {
			if o.given = c.Flags().Changed; o.given("bandwidth") {
				if o.bandwidth, err = config.ParseSize(bandwidth); err != nil {
					return cmderr.Usagef("--bandwidth: %v", err)
				}
			}
			return WithImages(c.Context(), inv, func(cl *client.Client) error { return runImageLimit(c.Context(), inv, cl, o, a[0]) })
		},
	}
	c.Flags().Uint64Var(&o.iops, "iops", 0, "maximum requests per second; 0 means no limit")
	c.Flags().StringVar(&bandwidth, "bandwidth", "", "maximum bytes per second, such as 100MiB; 0 means no limit")
	c.Flags().DurationVar(&o.burst, "burst", 0, "allow bursts, by saving up unused I/O for at most this time (default 1s)")
	return c
}

func runImageLimit(ctx context.Context, inv *command.Invocation, cl *client.Client, o imageLimitOptions, name string) error {
	info, err := cl.Image(ctx, name)
	if err != nil {
		return err
	}
	l := info.Limits
	if o.given("iops") {
		l.IOPS = o.iops
	}
	if o.given("bandwidth") {
		l.Bandwidth = o.bandwidth
	}
	if o.given("burst") || l.IOPS == 0 && l.Bandwidth == 0 {
		l.BurstMS = uint64(o.burst.Milliseconds())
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
