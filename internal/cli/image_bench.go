package cli

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/tools/imagebench"
)

type imageBenchOptions struct {
	imagebench.Options
	block, span     string
	fill, overwrite bool
}

func newImageBenchCmd(g *global) *cobra.Command {
	var o imageBenchOptions
	c := &cobra.Command{
		Use: "bench IMAGE", Short: "measure how fast an image is read and written",
		Long: `Reads and writes an image and tells requests and bytes a second, and how long a
request takes. It measures the cluster and its client library, without iSCSI.

Writing destroys what is on the image: --read below 100 and --fill need
--overwrite. What was never written is read without touching a disk: --fill writes
the range first.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar image bench scratch --fill --overwrite
  ashlar image bench scratch --block-size 1MiB --sequential --depth 4
  ashlar image bench scratch --depth 32 --read 70 --overwrite -json`,
		Args: args(1, 1), ValidArgsFunction: g.completeImages,
		RunE: func(c *cobra.Command, a []string) error { return runImageBench(c.Context(), g, o, a[0]) },
	}
	f := c.Flags()
	f.StringVar(&o.block, "block-size", "4KiB", "size of a request")
	f.StringVar(&o.span, "span", "1GiB", "how much of the image is used, from its beginning")
	f.IntVar(&o.Depth, "depth", 1, "requests under way at a time, 1 to 1024")
	f.IntVar(&o.ReadPercent, "read", 100, "per cent of requests that read; the others write")
	f.DurationVar(&o.Duration, "time", 10*time.Second, "how long to measure")
	f.BoolVar(&o.Sequential, "sequential", false, "one request after the other, not at random places")
	f.BoolVar(&o.Sync, "sync", false, "writes reach stable storage before they are answered")
	f.BoolVar(&o.fill, "fill", false, "write the range first")
	f.BoolVar(&o.overwrite, "overwrite", false, "allow what is on the image to be destroyed")
	return c
}

func runImageBench(ctx context.Context, g *global, o imageBenchOptions, name string) error {
	block, err := config.ParseSize(o.block)
	if err != nil || block == 0 || block > 64<<20 {
		return usagef("--block-size %q: want at most 64MiB", o.block)
	}
	span, err := config.ParseSize(o.span)
	switch {
	case err != nil || span < block:
		return usagef("--span %q: want at least one block", o.span)
	case o.Depth < 1 || o.Depth > 1024:
		return usagef("--depth %d: want 1 to 1024", o.Depth)
	case o.ReadPercent < 0 || o.ReadPercent > 100:
		return usagef("--read %d: want 0 to 100", o.ReadPercent)
	case (o.ReadPercent < 100 || o.fill) && !o.overwrite:
		return usagef("this writes to %s and destroys what is on it: say --overwrite if it may", name)
	}
	o.BlockSize, o.Span = block, span
	var r *imagebench.Result
	err = g.images(ctx, func(cl *client.Client) error {
		img, err := cl.OpenImage(ctx, name, client.OpenImage{ReadOnly: !o.overwrite})
		if err != nil {
			return err
		}
		b, err := imagebench.New(img, name, o.Options)
		if err == nil && o.fill {
			bar := newBar(g, "filling", b.Size(), true)
			err = b.Fill(ctx, bar.add)
			bar.done(err)
		}
		if err == nil {
			r, err = b.Run(ctx)
		}
		return errors.Join(err, img.Close(context.WithoutCancel(ctx)))
	})
	if err != nil {
		return err
	}
	if g.json {
		return printJSON(g.Out, r)
	}
	g.sayf("%.0f IOPS, %.1f MB/s", r.IOPS, r.Bytes/1e6)
	g.sayf("latency in µs: 50%% %.0f, 95%% %.0f, 99%% %.0f, 99.9%% %.0f, at most %.0f", r.P50, r.P95, r.P99, r.P999, r.Max)
	return nil
}
