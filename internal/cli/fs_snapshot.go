package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/tools/copytree"
)

type snapshotOptions struct {
	leftovers bool
	recursive bool
	replace   bool
	force     bool
}

func newFSSnapshotCmd(g *global) *cobra.Command {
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
read-only snapshot of a whole volume, use "ashlar snapshot create". While a node
may be too old for volume snapshots, each file is captured at its own point in
time instead. The command then keeps COPY, but fails.

The snapshot appears under its name when it is complete and on stable storage. A
snapshot that fails removes its files. If the command is killed or cannot reach
the cluster, it can leave a directory .ashlar-snapshot-... next to COPY. List
such directories with --leftovers, and remove them with "ashlar fs rm -r". Add
--recursive to search a whole tree, for example for the temporary files of a
killed "ashlar snapshot restore --overwrite".

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar fs snapshot main:/db/table main:/db/table.monday
  ashlar fs snapshot /mnt/main/home /mnt/main/snapshots/home-1
  ashlar fs snapshot --replace main:/db/table.monday main:/db/table
  ashlar fs snapshot --leftovers main:/snapshots`,
		Args: args(1, 2),
		RunE: func(c *cobra.Command, a []string) error {
			if o.leftovers != (len(a) == 1) {
				return usagef("give a source and a destination, or --leftovers and one directory")
			}
			if o.recursive && !o.leftovers {
				return usagef("--recursive applies only to --leftovers; a snapshot of a directory always includes its contents")
			}
			if o.leftovers {
				return g.at(c.Context(), a[0], func(v *client.Volume, r remote) error { return runLeftovers(g, v, r, o.recursive) })
			}
			return o.run(c.Context(), g, a[0], a[1])
		},
	}
	c.Flags().BoolVar(&o.replace, "replace", false, "replace the contents of the existing file COPY, which must not be open")
	c.Flags().BoolVar(&o.force, "force", false, "with --replace: discard the replaced contents if the trash cannot keep them")
	c.Flags().BoolVar(&o.leftovers, "leftovers", false, "list the temporary directories of interrupted and running snapshots in a directory")
	c.Flags().BoolVar(&o.recursive, "recursive", false, "with --leftovers, also search the subdirectories")
	return c
}

// onVolume is needRemote that takes paths on a mount, too.
func (g *global) onVolume(arg string) (remote, error) {
	text, err := g.locate(arg, "write the path as VOLUME:/PATH")
	if err != nil {
		return remote{}, err
	}
	return needRemote(text)
}

func (o *snapshotOptions) run(ctx context.Context, g *global, from, to string) error {
	src, err := g.onVolume(from)
	if err != nil {
		return err
	}
	dst, err := g.onVolume(to)
	if err != nil {
		return err
	}
	return g.files(ctx, func(f *files) error {
		v, err := f.volume(ctx, src)
		if err != nil {
			return err
		}
		w, err := f.volume(ctx, dst)
		if err != nil {
			return err
		}
		if v != w {
			return hintf(failf(ashlar.CrossVolume, "cannot create the snapshot %s: it must be in the same volume as %s", to, from), "use `ashlar fs cp -a` to copy between volumes")
		}
		if err := checkSnapshotDirectory(v, src, dst, copytree.NamesDirectory(to)); err != nil {
			return err
		}
		if o.replace {
			return o.replaceFile(ctx, g, v, src, dst)
		}
		if fi, err := v.Stat(dst.name); err == nil && fi.IsDir() && src.name != "." {
			dst.name = path.Join(dst.name, path.Base(src.name))
		}
		b := newBar(g, "files and directories", 0, false)
		var notAtomic error
		err = v.SnapshotTree(src.name, dst.name, client.TreeOptions{Made: func(string) { b.add(1) }, NotAtomic: func(cause error) { notAtomic = cause }})
		if b.done(err); err == nil && notAtomic != nil {
			return hintf(failf(ashlar.Conflict, "the snapshot was created, but the files of %s were not captured at a single point in time: %s", from, printableError(notAtomic)),
				"if the files must match each other, remove the cause or stop the programs that write to them, and take the snapshot again")
		}
		return err
	})
}

// replacedSuffix ends the name under which the trash keeps the contents that --replace has discarded.
const replacedSuffix = ".before-replace"

// replaceFile gives dst the contents of src, and moves a clone of its old contents to the trash.
func (o *snapshotOptions) replaceFile(ctx context.Context, g *global, v *client.Volume, src, dst remote) error {
	old, err := v.Lstat(dst.name)
	if err != nil || !old.Mode().IsRegular() || old.Size() == 0 { // there is nothing to keep
		return v.Restore(dst.name, src.name)
	}
	kept := dst.name + replacedSuffix
	on, err := g.hasTrash(ctx, dst.volume)
	if err == nil && !on {
		err = fmt.Errorf("the trash of volume %s is off", dst.volume)
	} else if err == nil {
		err = v.Clone(dst.name, kept)
	}
	switch {
	case err == nil:
		return errors.Join(v.Restore(dst.name, src.name), v.Remove(kept))
	case o.force:
		return v.Restore(dst.name, src.name)
	}
	return cmderr.NeedsForce(failf(ashlar.Conflict, "nothing was replaced: the contents of %s would be lost permanently: %s", dst.text, printableError(err)))
}

// checkSnapshotDirectory fails if the directory that is to hold a snapshot is missing. For the snapshot
// of a file, a destination that ends in a slash is that directory.
func checkSnapshotDirectory(v *client.Volume, src, dst remote, endsInSlash bool) error {
	source, err := v.Lstat(src.name)
	if err != nil {
		return err
	}
	dir := path.Dir(dst.name)
	if endsInSlash && !source.IsDir() {
		dir = dst.name
	}
	switch fi, err := v.Stat(dir); {
	case errors.Is(err, fs.ErrNotExist):
		return hintf(failf(ashlar.NotExist, "cannot create the snapshot %s: the directory %s:/%s does not exist", dst.text, v.Name(), dir),
			"create the directory first: `ashlar fs mkdir -p %s`", shellQuoted(v.Name()+":/"+dir))
	case err == nil && !fi.IsDir():
		return failf(ashlar.NotDir, "cannot create the snapshot %s: %s:/%s is not a directory", dst.text, v.Name(), dir)
	default:
		return err
	}
}

func runLeftovers(g *global, v *client.Volume, r remote, recursive bool) error {
	find := v.SnapshotLeftovers
	if recursive {
		find = v.SnapshotLeftoversBelow
	}
	names, err := find(r.name)
	if err != nil {
		return err
	}
	out := []ashlar.Name{}
	for _, n := range names {
		out = append(out, ashlar.Name(v.Name()+":/"+n))
	}
	if g.json {
		return printJSON(g.Out, out)
	}
	for _, n := range out {
		g.sayf("%s", n)
	}
	return nil
}
