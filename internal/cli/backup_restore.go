package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// restoreTargetHelp describes the argument TARGET.
const restoreTargetHelp = `For a volume, TARGET is VOLUME:/PATH, a directory that is empty or does not
exist. For an image, it is the name of a new image. With --local, TARGET is a
directory or a raw image file on this machine, and no cluster is needed. Nothing
is ever overwritten. Run a local restore as root to keep owners and devices.

If --path names a file, TARGET may also be a directory that is not empty. If
TARGET does not exist and has the name of that file, it becomes the file.`

type restoreOptions struct {
	id, path, keyFile string
	local             bool
}

func newBackupRestoreCmd(g *global) *cobra.Command {
	var so storeOptions
	var o restoreOptions
	c := &cobra.Command{
		Use: "restore [STORE] JOB TARGET", Short: "restore a volume, a part of one, or an image from a backup",
		Long: `Restores the newest backup of a job, or the one that --backup names. It needs
only the store and the private key. It keeps an index of the backup in the
directory for temporary files while it runs. Without STORE, the default is the
newest backup that this cluster's job has made.

` + restoreTargetHelp + "\n\n" + jobStoreHelp + "\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar backup restore /mnt/backup nightly main:/restored --key-file nightly.key
  ashlar backup restore nightly main:/docs/plan.odt --path /docs/plan.odt --key-file nightly.key
  ashlar backup restore /mnt/backup nightly out --local --path /etc/hosts --key-file nightly.key`,
		Args: args(2, 3),
		RunE: func(c *cobra.Command, a []string) error {
			if o.keyFile == "" {
				return usagef("a restore needs the private key of the backup; give its file with --key-file")
			}
			r, err := so.openRepository(c.Context(), g, a[:len(a)-1])
			if err != nil {
				return err
			}
			if len(a) == 2 && o.id == "" && len(r.Expected()) == 0 {
				fmt.Fprintf(g.Err, "warning: job %s has not completed a backup yet, so the newest backup in the store may come from another cluster\n", a[0])
			}
			return g.restoreBackup(c.Context(), r, o, a[len(a)-1])
		},
	}
	so.addFlags(c)
	c.Flags().StringVar(&o.id, "backup", "", "ID of the backup (default: the newest)")
	c.Flags().StringVar(&o.path, "path", "", "restore only this file, or the contents of this directory, into TARGET")
	c.Flags().StringVar(&o.keyFile, "key-file", "", "file with the private key")
	c.Flags().BoolVar(&o.local, "local", false, "write to this machine instead of a cluster")
	return c
}

func (g *global) restoreBackup(ctx context.Context, r *repository.Repository, o restoreOptions, target string) error {
	keys, err := g.readBackupKeys(o.keyFile)
	if err != nil {
		return err
	}
	if o.id == "" {
		switch o.id, err = r.Newest(ctx); {
		case err != nil && o.id != "":
			return hintf(err, "to restore the newest readable backup instead, add --backup %s", o.id)
		case err != nil:
			return err
		case o.id == "":
			return errNoBackup()
		}
	}
	src, err := r.Read(ctx, o.id, repository.ReadOptions{Identities: keys, Path: o.path})
	if volume, path, ok := strings.Cut(o.path, ":"); ok && !strings.Contains(volume, "/") && errors.Is(err, ashlar.NotExist) {
		return hintf(err, "--path takes a path without the volume, such as /%s", strings.TrimLeft(path, "/"))
	} else if err != nil {
		return err
	}
	return errors.Join(g.restoreStream(ctx, src, target, o.local), src.Close())
}

// restoreStream writes a full stream to a target, and prints the result.
func (g *global) restoreStream(ctx context.Context, src stream.Source, target string, local bool) (err error) {
	h := src.Header()
	volume, dir, inVolume := strings.Cut(target, ":")
	if !local && h.Image == inVolume {
		return usagef("the target of a volume is VOLUME:/PATH, and that of an image is [POOL/]NAME; add --local to write to %s on this machine", target)
	}
	result := struct {
		Snapshot stream.Snapshot `json:"snapshot"`
		Files    uint64          `json:"files"`
		Bytes    uint64          `json:"bytes"`
		Warnings []string        `json:"warnings,omitempty"`
	}{Snapshot: h.To}
	bar := newBar(g, "restoring", 0, true)
	src = stream.Observe(src, func(r *stream.Record) {
		if r.Kind == stream.Create {
			result.Files++
		}
		result.Bytes += uint64(len(r.Data))
		bar.add(len(r.Data))
	})
	switch {
	case local && h.Image:
		err = stream.RestoreRawFile(ctx, src, target)
	case local:
		result.Warnings, err = stream.RestoreDirectory(ctx, src, target)
	case h.Image:
		err = g.session(ctx, func(c *client.Client) error { return stream.RestoreImage(ctx, c, src, target) })
	default:
		err = g.session(ctx, func(c *client.Client) error { return stream.RestoreVolume(ctx, c, src, volume, dir) })
	}
	bar.done(err)
	if err != nil && result.Files > 0 && h.File != "" {
		return hintf(err, "if an incomplete file %q is left, delete it before you try again", h.File)
	} else if err != nil && result.Files > 0 {
		return hintf(err, "%s is incomplete; delete its contents before you try again", target)
	} else if err != nil && result.Bytes > 0 && !local {
		return hintf(err, "run the same command to resume, or delete the incomplete image with `ashlar image delete %s%s`", target, client.ImageIncoming)
	} else if err != nil {
		return err
	}
	if g.json {
		return printJSON(g.Out, result)
	}
	for _, w := range result.Warnings {
		fmt.Fprintln(g.Err, "warning:", w)
	}
	g.sayf("restored snapshot %q of %q to %s (%s of data)", h.To.Name, h.Name, target, size(result.Bytes))
	return nil
}
