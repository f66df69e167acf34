package cli

import (
	"context"
	"path"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
)

type snapshotOptions struct {
	leftovers bool
	replace   bool
}

func newFSSnapshotCmd(g *global) *cobra.Command {
	var o snapshotOptions
	c := &cobra.Command{
		Use: "snapshot VOLUME:/PATH VOLUME:/COPY", Short: "copy a file or tree without copying data",
		Long: `Makes a second file, or tree, that has what the first has now. No data is
copied, however much there is: both share it, and whichever is written to gets
its own blocks. Paths may also be on a mounted volume. With --replace a file goes back
to what a snapshot of it has. COPY must not exist; if it is a directory, the snapshot goes into
it. Both are in one volume. Quotas and df count a copy with its full size.

A file is that of one moment, whoever writes to it. Of a tree each file is, but
not the tree as a whole: what is changed while it is being made may be in it or
not. A file that stays in the tree is always in the snapshot, even if it is
renamed or moved; otherwise the command fails. The snapshot gets its name when it
is complete and on stable storage. An interrupted snapshot leaves a
directory .ashlar-snapshot-... beside it, which --leftovers lists and
` + "`ashlar fs rm -r`" + ` removes.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar fs snapshot main:/db/table main:/db/table.monday
  ashlar fs snapshot /mnt/main/home /mnt/main/snapshots/home-1
  ashlar fs snapshot --replace main:/db/table.monday main:/db/table
  ashlar fs snapshot --leftovers main:/snapshots`,
		Args: args(1, 2),
		RunE: func(c *cobra.Command, a []string) error {
			if o.leftovers != (len(a) == 1) {
				return usagef("name what to copy and the copy, or with --leftovers one directory")
			}
			if o.leftovers {
				return g.at(c.Context(), a[0], func(v *client.Volume, r remote) error { return runLeftovers(g, v, r) })
			}
			return o.run(c.Context(), g, a[0], a[1])
		},
	}
	c.Flags().BoolVar(&o.replace, "replace", false, "COPY is a file and gets the data in place of its own; nobody may have it open")
	c.Flags().BoolVar(&o.leftovers, "leftovers", false, "list what interrupted snapshots, and those under way, have in a directory")
	return c
}

// onVolume is needRemote that takes paths on a mount, too.
func (g *global) onVolume(arg string) (remote, error) {
	text, err := g.locate(arg, "write VOLUME:/PATH")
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
			return hintf(ashlar.E("snapshot", ashlar.CrossVolume, to, nil), "`ashlar fs cp -a` copies between volumes")
		}
		if o.replace {
			return v.Restore(dst.name, src.name)
		}
		if fi, err := v.Stat(dst.name); err == nil && fi.IsDir() && src.name != "." {
			dst.name = path.Join(dst.name, path.Base(src.name))
		}
		b := newBar(g, "names", 0, false)
		err = v.Snapshot(src.name, dst.name, func(string) { b.add(1) })
		b.done(err)
		return err
	})
}

func runLeftovers(g *global, v *client.Volume, r remote) error {
	names, err := v.SnapshotLeftovers(r.name)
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
