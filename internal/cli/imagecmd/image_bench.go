package imagecmd

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/tools/imagebench"
)

type imageBenchOptions struct {
	imagebench.Options
	block, span     string
	fill, overwrite bool
}

func newImageBenchCmd(inv *command.Invocation) *cobra.Command {
	var o imageBenchOptions
	c := &cobra.Command{
		Use: "bench IMAGE", Short: "measure the read and write performance of an image",
		Long: `Measures an image's IOPS, throughput and latency through the client library,
without iSCSI.

Writes destroy the data on the image, so --fill and a --read below 100 need
--overwrite.

Reading a range that was never written does not access a disk. To get realistic
read results on a new image, use --fill.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar image bench scratch --fill --overwrite
  ashlar image bench scratch --block-size 1MiB --sequential --depth 4
  ashlar image bench scratch --depth 32 --read 70 --overwrite -json`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteImages(inv),
		RunE: func(c *cobra.Command, a []string) error { return runImageBench(c.Context(), inv, o, a[0]) },
	}
	f := c.Flags()
	f.StringVar(&o.block, "block-size", "4KiB", "size of each request")
	f.StringVar(&o.span, "span", "1GiB", "size of the range to test, from the start of the image")
	f.IntVar(&o.Depth, "depth", 1, "queue depth: the number of concurrent requests, 1 to 1024")
	f.IntVar(&o.ReadPercent, "read", 100, "percentage of requests that are reads; the rest are writes")
	f.DurationVar(&o.Duration, "time", 10*time.Second, "duration of the benchmark")
	f.BoolVar(&o.Sequential, "sequential", false, "use sequential instead of random offsets")
	f.BoolVar(&o.Sync, "sync", false, "wait until each write is on stable storage")
	f.BoolVar(&o.fill, "fill", false, "write the whole range before the benchmark")
	f.BoolVar(&o.overwrite, "overwrite", false, "allow the benchmark to destroy the data on the image")
	return c
}

func runImageBench(ctx context.Context, inv *command.Invocation, o imageBenchOptions, name string) error {
	block, err := config.ParseSize(o.block)
	if err != nil || block == 0 || block > 64<<20 {
		return cmderr.Usagef("invalid --block-size %q: must be a size above 0 and at most 64MiB", o.block)
	}
	span, err := config.ParseSize(o.span)
	switch {
	case err != nil || span < block:
		return cmderr.Usagef("invalid --span %q: must be a size of at least --block-size", o.span)
	case o.Depth < 1 || o.Depth > 1024:
		return cmderr.Usagef("invalid --depth %d: must be 1 to 1024", o.Depth)
	case o.ReadPercent < 0 || o.ReadPercent > 100:
		return cmderr.Usagef("invalid --read %d: must be 0 to 100", o.ReadPercent)
	case (o.ReadPercent < 100 || o.fill) && !o.overwrite:
		return cmderr.Usagef("this benchmark would destroy the data on %s: add --overwrite to allow that", name)
	}
	o.BlockSize, o.Span = block, span
	var r *imagebench.Result
	err = WithImages(ctx, inv, func(cl *client.Client) error {
		img, err := cl.OpenImage(ctx, name, client.OpenImage{ReadOnly: !o.overwrite})
		if err != nil {
			return err
		}
		b, err := imagebench.New(img, name, o.Options)
		if err == nil && o.fill {
			bar := command.NewBar(inv, "filling", b.Size(), true)
			err = b.Fill(ctx, bar.Add)
			bar.Done(err)
		}
		if err == nil {
			r, err = b.Run(ctx)
		}
		return errors.Join(err, img.Close(context.WithoutCancel(ctx)))
	})
	if err != nil {
		return err
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, r)
	}
	inv.Sayf("%.0f IOPS, %.1f MB/s", r.IOPS, r.Bytes/1e6)
	inv.Sayf("latency in µs: 50%% %.0f, 95%% %.0f, 99%% %.0f, 99.9%% %.0f, at most %.0f", r.P50, r.P95, r.P99, r.P999, r.Max)
	return nil
}
