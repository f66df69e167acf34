package s3cmd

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
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
)

func newBucketRestoreCmd(inv *command.Invocation) *cobra.Command {
	o := buckets.Options{All: true}
	c := &cobra.Command{
		Use: "restore PATH", Short: "serve the buckets of a received or restored volume",
		Long: `Turns the copies of buckets at and below PATH into buckets, with their settings,
versions and object locks. "ashlar receive" leaves such copies. A copy that no
administrator received or restored there needs --name, and loses its access
settings. The command changes the volume, which then refuses further incremental
streams. It refuses a volume with an unfinished transfer. Repeat an interrupted
run.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar bucket restore copy:\n  ashlar bucket restore copy:/photos --name photos-monday",
		Args:    command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			dir, err := command.LocateDirectory(inv, a[0])
			if err != nil {
				return err
			}
			return inv.Session(c.Context(), func(cl *client.Client) error { return runBucketRestore(c.Context(), inv, cl, dir, o) })
		},
	}
	c.Flags().StringVar(&o.Name, "name", "", "restore the bucket at PATH under another `NAME`")
	return c
}

func runBucketRestore(ctx context.Context, inv *command.Invocation, c *client.Client, dir command.VolumePath, o buckets.Options) error {
	source := dir.Volume + ":" + path.Join("/", dir.Name)
	results, err := RestoreBuckets(ctx, inv, c, dir.Volume, dir.Name, o)
	switch {
	case err == nil && len(results) == 0:
		return ashlar.E("restore bucket", ashlar.NotExist, source, errors.New("the directory holds no copy of a bucket; to serve its files, use `ashlar bucket create`"))
	case err == nil && slices.ContainsFunc(results, func(r buckets.Result) bool { return r.Problem != "" }):
		err = ErrBucketsIncomplete(source)
	}
	if inv.JSON {
		return errors.Join(err, command.PrintJSON(inv.Out, results))
	}
	ReportBuckets(inv, results)
	return err
}

// ErrBucketsIncomplete returns the error of a restore that has left a bucket incomplete.
func ErrBucketsIncomplete(source string) error {
	return command.Failf(ashlar.Exist, "not all buckets in %s were restored completely", source)
}

// RestoreBuckets is buckets.Restore with a progress bar.
func RestoreBuckets(ctx context.Context, inv *command.Invocation, c *client.Client, volume, dir string, o buckets.Options) ([]buckets.Result, error) {
	bar := command.NewBar(inv, "restoring objects", 0, false)
	o.Progress = func() { bar.Add(1) }
	results, err := buckets.Restore(ctx, c, volume, dir, o)
	bar.Done(err)
	return results, err
}

// ReportBuckets prints the outcome for each restored bucket.
func ReportBuckets(inv *command.Invocation, results []buckets.Result) {
	for _, r := range results {
		if r.OriginalExists {
			fmt.Fprintf(inv.Err, "note: the copy of the bucket in %s is not served, because the original still is: %s\n", ashlar.Printable(r.Source), ashlar.Printable(r.Problem))
		} else if r.Problem != "" {
			fmt.Fprintf(inv.Err, "warning: the bucket in %s is not completely restored: %s\n", ashlar.Printable(r.Source), ashlar.Printable(r.Problem))
		} else {
			inv.Sayf("restored bucket %q at %s (objects: %d, old versions: %d)", r.Name, ashlar.Printable(r.Source), r.Objects, r.Versions)
		}
		if r.Warning != "" {
			fmt.Fprintf(inv.Err, "warning: bucket %s: %s\n", r.Name, r.Warning)
		}
		if r.Ignored != nil {
			settings, _ := json.Marshal(r.Ignored) // it has no type that could fail
			fmt.Fprintf(inv.Err, "warning: bucket %s is private, because its saved settings may be forged; check them, and apply those that you need with `ashlar bucket set`: %s\n",
				r.Name, ashlar.Escaped(string(settings)))
		}
	}
}
