package fscmd

import (
	"cmp"
	"context"
	"path"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/inuse"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/tools/copytree"
)

func newFSCpCmd(inv *command.Invocation) *cobra.Command {
	var o copytree.Options
	c := &cobra.Command{
		Use: "cp FROM... TO", Short: "copy files into, out of or within volumes",
		Long: `Copies files between this machine and a volume, or within the cluster. If TO is
an existing directory, the files are copied into it. With more than one FROM, it
must be one. A FIFO, socket or device stops the copy.

A new file gets the permissions of its source, less the umask for a local copy.
A new directory also gets u+rwx. A copy in another group, or without the ACL of
its source, loses the permissions that would admit further users. Without -a, an
existing file keeps its permissions.

With -r, -a or more than one FROM, a symbolic or hard link in the destination is
replaced with a separate file. Sparse files stay sparse. When the command
succeeds, the files that it wrote to a volume are on stable storage.

With -a, the copy also has the mode, times, hard links, ACLs and extended
attributes of its source. If root runs the command, the copy has the same owner
too. A file with another owner loses its setuid and setgid bits. An existing
destination keeps its Windows ACL if the source has none. If the destination
refuses an attribute, the command copies the rest and then fails.

The command fails if FROM changes during the copy. If FROM is in use, copy a
snapshot of it ("ashlar fs snapshot"). You cannot copy a file onto itself, or a
directory into itself.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar fs cp ./report.pdf main:/docs/
  ashlar fs cp -a main:/src ./backup`,
		Args: command.Args(2, -1),
		RunE: func(c *cobra.Command, a []string) error { return runCp(c.Context(), inv, o, a[:len(a)-1], a[len(a)-1]) },
	}
	c.Flags().BoolVarP(&o.Recursive, "recursive", "r", false, "copy directories and their contents")
	c.Flags().BoolVarP(&o.Archive, "archive", "a", false, "preserve owners, times, links, ACLs and extended attributes; implies -r")
	c.Flags().BoolVar(&inv.Force, "force", false, "overwrite files that iSCSI hosts use")
	return c
}

func runCp(ctx context.Context, inv *command.Invocation, o copytree.Options, from []string, to string) error {
	inVolume := func(arg string) bool {
		_, ok := command.ParseVolumePath(arg)
		return ok
	}
	if !inVolume(to) && !slices.ContainsFunc(from, inVolume) {
		return cmderr.Usagef("neither the source nor the destination is in a volume; write one of them as VOLUME:/path")
	}
	return inv.WithFiles(ctx, func(f *command.Files) error {
		var paths []copytree.Path
		for _, arg := range append([]string{to}, from...) {
			p, err := copyPath(ctx, f, arg)
			if err != nil {
				return err
			}
			paths = append(paths, p)
		}
		if err := confirmCopy(ctx, inv, from, to, f.DefaultVolume); err != nil {
			return err
		}
		c, err := copytree.New(o, paths[1:], paths[0])
		if err != nil {
			return err
		}
		b := command.NewBar(inv, "copying", c.Size(), true)
		err = c.Run(ctx, copytree.Progress{File: b.SetTitle, Bytes: b.Add})
		b.Done(err)
		return err
	})
}

// confirmCopy refuses to overwrite the file of a LUN that a host uses, unless the command has --force.
func confirmCopy(ctx context.Context, inv *command.Invocation, from []string, to, usualVolume string) error {
	r, ok := command.ParseVolumePath(to)
	if !ok || inv.Force {
		return nil
	}
	r.Volume = cmp.Or(r.Volume, usualVolume)
	written := []inuse.Selector{inuse.Source(r.Volume + ":" + path.Join("/", r.Name))}
	for _, arg := range from {
		if source, ok := command.ParseVolumePath(arg); ok {
			arg = source.Name
		}
		written = append(written, inuse.Below(command.NewVolumePath(r.Volume, path.Join(r.Name, filepath.Base(arg)))))
	}
	effects, err := inuse.Effects(ctx, inv, inuse.AnyOf(written), "may be overwritten")
	return cmp.Or(err, inv.Confirm(effects))
}

// copyPath resolves an argument of `fs cp`.
func copyPath(ctx context.Context, f *command.Files, arg string) (copytree.Path, error) {
	r, ok := command.ParseVolumePath(arg)
	if !ok {
		return copytree.Local(arg), nil
	}
	v, err := f.Volume(ctx, r)
	return copytree.InVolume(v, r.Name, r.Text), err
}
