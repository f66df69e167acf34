package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/buckets"
)

func newBucketRestoreCmd(g *global) *cobra.Command {
	o := buckets.Options{All: true}
	c := &cobra.Command{
		Use: "restore PATH", Short: "serve the buckets of a received or restored volume",
		Long: `Turns the copies of buckets at and below PATH into buckets, with their settings,
versions and object locks. "ashlar receive" leaves such copies. A copy that no
administrator received or restored there needs --name, and loses its access
settings. The command changes the volume, which then refuses further incremental
streams. It refuses a volume with an unfinished transfer. Repeat an interrupted
run.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: "  ashlar bucket restore copy:\n  ashlar bucket restore copy:/photos --name photos-monday",
		Args:    args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			dir, err := locateDirectory(g, a[0])
			if err != nil {
				return err
			}
			return g.session(c.Context(), func(cl *client.Client) error { return runBucketRestore(c.Context(), g, cl, dir, o) })
		},
	}
	c.Flags().StringVar(&o.Name, "name", "", "restore the bucket at PATH under another `NAME`")
	return c
}

func runBucketRestore(ctx context.Context, g *global, c *client.Client, dir remote, o buckets.Options) error {
	source := dir.volume + ":" + path.Join("/", dir.name)
	results, err := g.restoreBuckets(ctx, c, dir.volume, dir.name, o)
	switch {
	case err == nil && len(results) == 0:
		return ashlar.E("restore bucket", ashlar.NotExist, source, errors.New("the directory holds no copy of a bucket; to serve its files, use `ashlar bucket create`"))
	case err == nil && slices.ContainsFunc(results, func(r buckets.Result) bool { return r.Problem != "" }):
		err = errBucketsIncomplete(source)
	}
	if g.json {
		return errors.Join(err, printJSON(g.Out, results))
	}
	g.reportBuckets(results)
	return err
}

func errBucketsIncomplete(source string) error {
	return failf(ashlar.Exist, "not all buckets in %s were restored completely", source)
}

// restoreBuckets is buckets.Restore with a progress bar.
func (g *global) restoreBuckets(ctx context.Context, c *client.Client, volume, dir string, o buckets.Options) ([]buckets.Result, error) {
	bar := newBar(g, "restoring objects", 0, false)
	o.Progress = func() { bar.add(1) }
	results, err := buckets.Restore(ctx, c, volume, dir, o)
	bar.done(err)
	return results, err
}

func (g *global) reportBuckets(results []buckets.Result) {
	for _, r := range results {
		if r.OriginalExists {
			fmt.Fprintf(g.Err, "note: the copy of the bucket in %s is not served, because the original still is: %s\n", ashlar.Printable(r.Source), ashlar.Printable(r.Problem))
		} else if r.Problem != "" {
			fmt.Fprintf(g.Err, "warning: the bucket in %s is not completely restored: %s\n", ashlar.Printable(r.Source), ashlar.Printable(r.Problem))
		} else {
			g.sayf("restored bucket %q at %s (objects: %d, old versions: %d)", r.Name, ashlar.Printable(r.Source), r.Objects, r.Versions)
		}
		if r.Warning != "" {
			fmt.Fprintf(g.Err, "warning: bucket %s: %s\n", r.Name, r.Warning)
		}
		if r.Ignored != nil {
			settings, _ := json.Marshal(r.Ignored) // it has no type that could fail
			fmt.Fprintf(g.Err, "warning: bucket %s is private, because its saved settings may be forged; check them, and apply those that you need with `ashlar bucket set`: %s\n",
				r.Name, ashlar.Escaped(string(settings)))
		}
	}
}
