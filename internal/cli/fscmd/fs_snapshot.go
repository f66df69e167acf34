package fscmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/restore"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/tools/copytree"
)

type snapshotOptions struct {
	leftovers bool
	recursive bool
	replace   bool
	force     bool
}

func newFSSnapshotCmd(inv *command.Invocation) *cobra.Command {
	var o snapshotOptions
	c := &cobra.Command{
		Use: "snapshot VOLUME:/PATH VOLUME:/COPY", Short: "take a copy-on-write snapshot of a file or directory tree",
		Long: `Creates COPY as a copy-on-write snapshot of a file or directory tree. Quotas and
df count the snapshot at its full size.

Both paths must be in the same volume. You can also give paths on a mounted
volume. If COPY is an existing directory, the snapshot is created inside it.
Otherwise COPY must not exist. To restore a file from its snapshot, give the
snapshot first and the file second, and add --replace. The trash keeps the
replaced contents as NAME.before-replace. Without a trash, you need --force.

The whole file or tree is captured at a single point in time, even while clients
write to it. COPY is writable, and takes one inode for each file. For a
read-only snapshot of a whole volume, use "ashlar snapshot create".

The snapshot appears under its name when it is complete and on stable storage. A
snapshot that fails removes its files. If the command is killed or cannot reach
the cluster, it can leave a directory .ashlar-snapshot-... next to COPY. List
such directories with --leftovers, and remove them with "ashlar fs rm -r". Add
--recursive to search a whole tree, for example for the temporary files of a
killed "ashlar snapshot restore --overwrite".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar fs snapshot main:/db/table main:/db/table.monday
  ashlar fs snapshot /mnt/main/home /mnt/main/snapshots/home-1
  ashlar fs snapshot --replace main:/db/table.monday main:/db/table
  ashlar fs snapshot --leftovers main:/snapshots`,
		Args: command.Args(1, 2),
		RunE: func(c *cobra.Command, a []string) error {
			if o.leftovers != (len(a) == 1) {
				return cmderr.Usagef("give a source and a destination, or --leftovers and one directory")
			}
			if o.recursive && !o.leftovers {
				return cmderr.Usagef("--recursive applies only to --leftovers; a snapshot of a directory always includes its contents")
			}
			if o.leftovers {
				return inv.AtPath(c.Context(), a[0], func(v *client.Volume, r command.VolumePath) error { return runLeftovers(inv, v, r, o.recursive) })
			}
			return o.run(c.Context(), inv, a[0], a[1])
		},
	}
	c.Flags().BoolVar(&o.replace, "replace", false, "replace the contents of the existing file COPY, which must not be open")
	c.Flags().BoolVar(&o.force, "force", false, "with --replace: discard the replaced contents if the trash cannot keep them")
	c.Flags().BoolVar(&o.leftovers, "leftovers", false, "list the temporary directories of interrupted and running snapshots in a directory")
	c.Flags().BoolVar(&o.recursive, "recursive", false, "with --leftovers, also search the subdirectories")
	return c
}

// onVolume is command.NeedVolumePath that takes paths on a mount, too.
func onVolume(inv *command.Invocation, arg string) (command.VolumePath, error) {
	text, err := inv.Locate(arg, "write the path as VOLUME:/PATH")
	if err != nil {
		return command.VolumePath{}, err
	}
	return command.NeedVolumePath(text)
}

func (o *snapshotOptions) run(ctx context.Context, inv *command.Invocation, from, to string) error {
	src, err := onVolume(inv, from)
	if err != nil {
		return err
	}
	dst, err := onVolume(inv, to)
	if err != nil {
		return err
	}
	return inv.WithFiles(ctx, func(f *command.Files) error {
		v, err := f.Volume(ctx, src)
		if err != nil {
			return err
		}
		w, err := f.Volume(ctx, dst)
		if err != nil {
			return err
		}
		if v != w {
			return cmderr.Hintf(command.Failf(ashlar.CrossVolume, "cannot create the snapshot %s: it must be in the same volume as %s", to, from), "use `ashlar fs cp -a` to copy between volumes")
		}
		if err := checkSnapshotDirectory(v, src, dst, copytree.NamesDirectory(to)); err != nil {
			return err
		}
		if o.replace {
			return o.replaceFile(ctx, inv, v, src, dst)
		}
		if fi, err := v.Stat(dst.Name); err == nil && fi.IsDir() && src.Name != "." {
			dst.Name = path.Join(dst.Name, path.Base(src.Name))
		}
		b := command.NewBar(inv, "files and directories", 0, false)
		err = v.Snapshot(src.Name, dst.Name, func(string) { b.Add(1) })
		b.Done(err)
		return err
	})
}

// replacedSuffix ends the name under which the trash keeps the contents that --replace has discarded.
const replacedSuffix = ".before-replace"

// replaceFile gives dst the contents of src, and moves a clone of its old contents to the trash.
func (o *snapshotOptions) replaceFile(ctx context.Context, inv *command.Invocation, v *client.Volume, src, dst command.VolumePath) error {
	old, err := v.Lstat(dst.Name)
	if err != nil || !old.Mode().IsRegular() || old.Size() == 0 { // there is nothing to keep
		return v.Restore(dst.Name, src.Name)
	}
	kept := dst.Name + replacedSuffix
	on, err := restore.HasTrash(ctx, inv, dst.Volume)
	if err == nil && !on {
		err = fmt.Errorf("the trash of volume %s is off", dst.Volume)
	} else if err == nil {
		err = v.Clone(dst.Name, kept)
	}
	switch {
	case err == nil:
		return errors.Join(v.Restore(dst.Name, src.Name), v.Remove(kept))
	case o.force:
		return v.Restore(dst.Name, src.Name)
	}
	return cmderr.NeedsForce(command.Failf(ashlar.Conflict, "nothing was replaced: the contents of %s would be lost permanently: %s", dst.Text, command.PrintableError(err)))
}

// checkSnapshotDirectory fails if the directory that is to hold a snapshot is missing. For the snapshot
// of a file, a destination that ends in a slash is that directory.
func checkSnapshotDirectory(v *client.Volume, src, dst command.VolumePath, endsInSlash bool) error {
	source, err := v.Lstat(src.Name)
	if err != nil {
		return err
	}
	dir := path.Dir(dst.Name)
	if endsInSlash && !source.IsDir() {
		dir = dst.Name
	}
	switch fi, err := v.Stat(dir); {
	case errors.Is(err, fs.ErrNotExist):
		return cmderr.Hintf(command.Failf(ashlar.NotExist, "cannot create the snapshot %s: the directory %s:/%s does not exist", dst.Text, v.Name(), dir),
			"create the directory first: `ashlar fs mkdir -p %s`", command.ShellQuoted(v.Name()+":/"+dir))
	case err == nil && !fi.IsDir():
		return command.Failf(ashlar.NotDir, "cannot create the snapshot %s: %s:/%s is not a directory", dst.Text, v.Name(), dir)
	default:
		return err
	}
}

func runLeftovers(inv *command.Invocation, v *client.Volume, r command.VolumePath, recursive bool) error {
	find := v.SnapshotLeftovers
	if recursive {
		find = v.SnapshotLeftoversBelow
	}
	names, err := find(r.Name)
	if err != nil {
		return err
	}
	out := []ashlar.Name{}
	for _, n := range names {
		out = append(out, ashlar.Name(v.Name()+":/"+n))
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, out)
	}
	for _, n := range out {
		inv.Sayf("%s", n)
	}
	return nil
}
