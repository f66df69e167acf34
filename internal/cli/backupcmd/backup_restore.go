package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/buckets"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/restore"
	"github.com/ashlarfs/ashlar/internal/cli/s3cmd"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// restoreTargetHelp describes the argument TARGET.
const restoreTargetHelp = `For a volume, TARGET is VOLUME:/PATH, a directory that is empty or does not
exist. For an image, it is the name of a new image. With --local, TARGET is a
directory or a raw image file on this Linux machine. Run a local restore as root
to keep owners and devices.

If --path names a file, TARGET is the path of the restored file. If TARGET is a
directory or ends with a slash, the file is restored into that directory.`

// backupReadOptions are the flags of the commands that decrypt a backup.
type backupReadOptions struct {
	store                     StoreOptions
	id, path, keyFile, source string
	// shownID is set with --source. It is the ID of the site backup, unless --backup has the ID of a member's backup.
	shownID string
}

func (o *backupReadOptions) addFlags(inv *command.Invocation, c *cobra.Command) {
	o.addAccess(inv, c)
	c.Flags().StringVar(&o.source, "source", "", "VOLUME: or image of a site job")
}

func (o *backupReadOptions) addAccess(inv *command.Invocation, c *cobra.Command) {
	o.store.addFlags(inv, c)
	c.Flags().StringVar(&o.keyFile, "key-file", "", "file with the private key")
}

// addSelection adds the flags that select a backup and a path in it.
func (o *backupReadOptions) addSelection(c *cobra.Command, pathHelp string) {
	c.Flags().StringVar(&o.id, "backup", "", "ID of the backup (default: the newest)")
	c.Flags().StringVar(&o.path, "path", "", pathHelp)
}

// openJob opens the backups that the arguments [STORE] JOB name, and reads the private keys.
func (o *backupReadOptions) openJob(ctx context.Context, inv *command.Invocation, a []string) (*repository.Repository, repository.Identities, error) {
	if o.keyFile == "" {
		return nil, nil, cmderr.Usagef("this command needs the private key of the backup; give its file with --key-file")
	}
	r, err := o.store.openRepository(ctx, inv, a)
	if err != nil {
		return nil, nil, err
	}
	if len(a) == 1 && o.id == "" && len(r.Expected()) == 0 {
		fmt.Fprintf(inv.Err, "warning: job %s has not completed a backup yet, so the newest backup in the store may come from another cluster\n", a[0])
	}
	keys, err := readBackupKeys(inv, o.keyFile)
	return r, keys, err
}

// openWithKeys is like openJob, but opens the backups that --source selects.
func (o *backupReadOptions) openWithKeys(ctx context.Context, inv *command.Invocation, a []string) (*repository.Repository, repository.Identities, error) {
	r, keys, err := o.openJob(ctx, inv, a)
	if err != nil || o.source == "" {
		return r, keys, err
	}
	if o.shownID = o.id; o.id == "" {
		newest, err := r.Site(ctx, "")
		if err != nil {
			return nil, nil, err
		}
		o.shownID = newest.ID
	}
	r, o.id, err = r.OpenMember(ctx, o.memberName(), o.shownID)
	return r, keys, err
}

func (o *backupReadOptions) memberName() string {
	return admin.FullSource(strings.TrimSuffix(o.source, "/"))
}

// errNeedsSource refuses to treat the configuration of a site as data.
func errNeedsSource() error {
	return cmderr.Usagef("this is a site backup: choose a volume or image with --source, or use `ashlar backup restore-site`")
}

func newBackupRestoreCmd(inv *command.Invocation) *cobra.Command {
	var o backupReadOptions
	var local, resume, versions, overwrite, force bool
	c := &cobra.Command{
		Use: "restore [STORE] JOB TARGET", Short: "restore a volume, a part of one, or an image from a backup",
		Long: `Restores a backup of a job, by default the newest. It keeps an
index and up to about 4 GiB of data in the temporary directory. Without STORE,
the default is the newest backup that this cluster's job has made, if any. The
restore continues past damaged file data, names each lost file, and then fails.
It also fails if another program changes the target before the restore ends.

` + restoreTargetHelp + "\n\n" + jobStoreHelp + "\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar backup restore /mnt/backup nightly main:/restored --key-file nightly.key
  ashlar backup restore nightly main:/docs/plan.odt --path /docs/plan.odt --key-file nightly.key
  ashlar backup restore /mnt/backup nightly out/ --local --path /etc/hosts --key-file nightly.key`,
		Args: command.Args(2, 3),
		RunE: func(c *cobra.Command, a []string) error {
			limitRestoreMemory(inv)
			r, keys, err := o.openWithKeys(c.Context(), inv, a[:len(a)-1])
			if err != nil {
				return err
			}
			src, err := r.Read(c.Context(), o.id, repository.ReadOptions{Identities: keys, Path: o.path, Versions: versions})
			if err != nil {
				return err
			}
			if n := src.OmittedObjects(); n > 0 {
				fmt.Fprintf(inv.Err, "warning: the restore omits the old versions, delete markers and unmapped objects of this path (%d); to get them, restore a directory above them with --versions\n", n)
			}
			if overwrite {
				return errors.Join(restoreStreamOver(c.Context(), inv, src, a[len(a)-1], force), src.Close())
			}
			return errors.Join(restoreStream(c.Context(), inv, src, a[len(a)-1], local, stream.RestoreOptions{Resume: resume}), src.Close())
		},
	}
	o.addFlags(inv, c)
	o.addSelection(c, "restore only this file, or the contents of this directory, into TARGET")
	c.Flags().BoolVar(&local, "local", false, "write to this machine instead of a cluster")
	c.Flags().BoolVar(&versions, "versions", false, "with --path in a bucket, add old versions and unmapped objects")
	c.Flags().BoolVar(&resume, "resume", false, "continue an interrupted restore")
	c.Flags().BoolVar(&overwrite, "overwrite", false, "with --path of a file: "+restore.OverwriteHelp)
	c.Flags().BoolVar(&force, "force", false, restore.OverwriteForceHelp)
	c.MarkFlagsMutuallyExclusive("overwrite", "local")
	return c
}

// restoreMemory is the soft limit that keeps the garbage of a restore from taking the process beyond 512 MiB.
const restoreMemory = 432 << 20

// limitRestoreMemory does nothing in the console, whose process is a node.
func limitRestoreMemory(inv *command.Invocation) {
	if !inv.InConsole() && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(restoreMemory)
	}
}

// restoreResult is the JSON output of a restore.
type restoreResult struct {
	Snapshot stream.Snapshot `json:"snapshot"`
	Files    uint64          `json:"files"`
	Bytes    uint64          `json:"bytes"`
	stream.Restored
	Buckets []buckets.Result `json:"buckets,omitempty"`
}

// restoreStream writes a full stream to a target, and prints the result.
func restoreStream(ctx context.Context, inv *command.Invocation, src stream.Source, target string, local bool, o stream.RestoreOptions) error {
	result, err := writeStream(ctx, inv, src, target, local, o)
	return reportRestore(inv, src.Header(), target, result, err)
}

// restoreStreamOver is restoreStream for a stream of one file, which replaces the file at the target.
func restoreStreamOver(ctx context.Context, inv *command.Invocation, src stream.Source, target string, force bool) error {
	r, ok := command.ParseVolumePath(target)
	if !ok || src.Header().File == "" || strings.HasSuffix(target, "/") {
		return cmderr.Usagef("--overwrite replaces one file: give that file in the backup with --path, and its VOLUME:/PATH as the target")
	}
	p, err := restore.PlanReplacement(ctx, inv, command.NewVolumePath(r.Volume, r.Name), force)
	if err != nil {
		return err
	}
	result, err := writeStream(ctx, inv, src, p.Staging.Text, false, stream.RestoreOptions{})
	if err == nil {
		if err := p.Finish(ctx, true); err != nil {
			return err
		}
	}
	return reportRestore(inv, src.Header(), target, result, err)
}

// writeStream writes a full stream to a target. The result is nil unless the restore has reached the end of the stream.
func writeStream(ctx context.Context, inv *command.Invocation, src stream.Source, target string, local bool, o stream.RestoreOptions) (_ *restoreResult, err error) {
	h := src.Header()
	volume, dir, inVolume := strings.Cut(target, ":")
	if !local && h.Name == job.SiteSource {
		return nil, errNeedsSource()
	}
	if !local && h.Image == inVolume {
		return nil, cmderr.Usagef("restore a volume to VOLUME:/PATH, and an image to [POOL/]NAME; add --local to write to %s on this machine", target)
	}
	result := &restoreResult{Snapshot: h.To}
	bar := command.NewBar(inv, "restoring", 0, true)
	src = stream.Observe(src, func(r *stream.Record) {
		if r.Kind == stream.Create {
			result.Files++
		}
		result.Bytes += uint64(len(r.Data))
		bar.Add(len(r.Data))
	})
	switch {
	case local && h.Image:
		result.Restored, err = stream.RestoreRawFile(ctx, src, target)
	case local:
		result.Restored, err = stream.RestoreDirectory(ctx, src, target, o)
	default:
		err = inv.Session(ctx, func(c *client.Client) (err error) {
			if h.Image {
				result.Restored, err = stream.RestoreImage(ctx, c, src, target)
				return err
			}
			if result.Restored, err = stream.RestoreVolume(ctx, c, src, volume, dir, o); err != nil && len(result.Lost) == 0 || len(h.Buckets) == 0 && h.PartState == "" {
				return err
			}
			bar.Done(nil)
			var failed error
			result.Buckets, failed = s3cmd.RestoreBuckets(ctx, inv, c, volume, dir, buckets.Options{Stream: h})
			return errors.Join(err, failed)
		})
	}
	if bar.Done(err); err != nil && len(result.Lost) == 0 {
		return nil, err
	}
	if slices.ContainsFunc(result.Buckets, func(b buckets.Result) bool { return b.Problem != "" && !b.OriginalExists }) {
		err = errors.Join(err, s3cmd.ErrBucketsIncomplete(target))
	}
	return result, err
}

// reportRestore prints the result of writeStream, and returns its error.
func reportRestore(inv *command.Invocation, h stream.Header, target string, result *restoreResult, err error) error {
	if result == nil {
		return err
	} else if inv.JSON {
		return errors.Join(err, command.PrintJSON(inv.Out, result))
	}
	warnOfRestore(inv, result.Restored)
	s3cmd.ReportBuckets(inv, result.Buckets)
	if err == nil {
		inv.Sayf("restored snapshot %q of %q to %s (%s of data)", h.To.Name, h.Name, target, config.FormatSize(result.Bytes))
	}
	return err
}

// warnOfRestore names the attributes and files that a restore has left out.
func warnOfRestore(inv *command.Invocation, r stream.Restored) {
	for _, w := range r.Warnings {
		fmt.Fprintln(inv.Err, "warning:", w)
	}
	for _, f := range r.Lost {
		text := fmt.Sprintf("lost %s: %s", ashlar.Printable(string(f.Path)), ashlar.Printable(f.Problem))
		if f.Salvaged != "" {
			text += "; the intact parts are in " + ashlar.Printable(string(f.Salvaged))
		}
		fmt.Fprintln(inv.Err, text)
	}
}
