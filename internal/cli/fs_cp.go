package cli

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/tools/copytree"
)

func newFSCpCmd(g *global) *cobra.Command {
	var o copytree.Options
	c := &cobra.Command{
		Use: "cp FROM... TO", Short: "copy files into, out of or within volumes",
		Long: `Copies files between this machine and volumes, or between volumes. A path in a
volume is VOLUME:/path. With more than one FROM, or if TO is a directory, what
is copied goes into it.

Modes are kept; -a also keeps owners, times and symbolic links and implies -r.
Copies in a volume are on stable storage when the command succeeds. The command
fails if it misses a file that is moved within FROM meanwhile. Copy a snapshot
of a tree that is in use. A copy of a file onto itself, or of a directory into
itself, is refused.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar fs cp ./report.pdf main:/docs/
  ashlar fs cp -a main:/src ./backup`,
		Args: args(2, -1),
		RunE: func(c *cobra.Command, a []string) error { return runCp(c.Context(), g, o, a[:len(a)-1], a[len(a)-1]) },
	}
	c.Flags().BoolVarP(&o.Recursive, "recursive", "r", false, "directories with all that is in them")
	c.Flags().BoolVarP(&o.Archive, "archive", "a", false, "keep owners, times and symbolic links; implies -r")
	return c
}

func runCp(ctx context.Context, g *global, o copytree.Options, from []string, to string) error {
	inVolume := func(arg string) bool {
		_, ok := parseRemote(arg)
		return ok
	}
	if !inVolume(to) && !slices.ContainsFunc(from, inVolume) {
		return usagef("neither side is in a volume; write VOLUME:/path for one")
	}
	return g.files(ctx, func(f *files) error {
		var paths []copytree.Path
		for _, arg := range append([]string{to}, from...) {
			p, err := f.copyPath(ctx, arg)
			if err != nil {
				return err
			}
			paths = append(paths, p)
		}
		c, err := copytree.New(o, paths[1:], paths[0])
		if err != nil {
			return err
		}
		b := newBar(g, "copying", c.Size(), true)
		err = c.Run(ctx, copytree.Progress{File: b.say, Bytes: b.add})
		b.done(err)
		return err
	})
}

// copyPath resolves an argument of `fs cp`.
func (f *files) copyPath(ctx context.Context, arg string) (copytree.Path, error) {
	r, ok := parseRemote(arg)
	if !ok {
		return copytree.Local(arg), nil
	}
	v, err := f.volume(ctx, r)
	return copytree.InVolume(v, r.name, r.text), err
}
