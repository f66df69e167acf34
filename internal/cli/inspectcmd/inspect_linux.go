package inspectcmd

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/tools/inspect"
)

type inspectOptions struct {
	verbose bool
	all     bool
}

// NewInspect returns `ashlar inspect`.
func NewInspect(inv *command.Invocation) *cobra.Command {
	var o inspectOptions
	c := &cobra.Command{
		Use: "inspect FILE|DIR...", Short: "verify the on-disk files of a stopped node",
		Long: `Reads the files that a node has stored on disk, verifies all their checksums,
and describes them. The command does not start a node or write anything. Stop
the node first, because files that are being written can appear damaged.

On a chunkserver, the command checks identity files, data chunks and their
catalog, and the records of placement groups, unsynced chunks (dirty marks) and
writes in flight. On a master, it checks Raft log segments, the metadata store
and its checkpoints.

You can give a directory, such as a disk or a node's data directory, to check it
recursively. Its files are listed only if they have a problem or note, or with
--all or -v.

A crash can leave a partly written block in a chunk that had unsynced writes.
A check of the whole disk does not count this as damage. The chunkserver
compares such a chunk with its other replicas before serving it.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Damaged),
		Example: `  ashlar inspect /srv/ashlar
  ashlar inspect -v /srv/ashlar/groups /var/lib/ashlar/master/log/log`,
		Args: command.Args(1, -1),
		RunE: func(c *cobra.Command, a []string) error { return runInspect(c.Context(), inv, o, a) },
	}
	c.Flags().BoolVarP(&o.verbose, "verbose", "v", false, "also list the contents of each file: entries, blocks and records")
	c.Flags().BoolVar(&o.all, "all", false, "also list the undamaged files of a directory")
	c.AddCommand(newRebuildCmd(inv))
	return c
}

// inspectResult is the JSON output of `inspect`.
type inspectResult struct {
	Reports []*inspect.Report `json:"reports"`
	Totals  inspect.Totals    `json:"totals"`
}

func runInspect(ctx context.Context, inv *command.Invocation, o inspectOptions, names []string) error {
	fsys := vfs.ReadOnly
	total := 0
	if inv.IsTerminal() && !inv.JSON {
		for _, n := range names {
			total += inspect.Count(ctx, fsys, n)
		}
	}
	b := command.NewBar(inv, "verifying files", uint64(total), false)
	out := inspectResult{Reports: []*inspect.Report{}}
	single := false
	w := inspect.Walker{
		Options:  inspect.Options{FS: fsys, Entries: o.verbose},
		Each:     func(r *inspect.Report) { out.take(r, single || o.all || o.verbose) },
		Progress: func(files int, _ int64) { b.Set(uint64(files), uint64(max(files, total))) },
	}
	for _, n := range names {
		st, err := fsys.Stat(n)
		if err == nil {
			single = !st.IsDir()
			err = w.Walk(ctx, filepath.ToSlash(filepath.Clean(n)))
		}
		if err != nil {
			b.Done(err)
			return err
		}
	}
	b.Done(nil)
	out.Totals = w.Totals
	if inv.JSON {
		if err := command.PrintJSON(inv.Out, out); err != nil {
			return err
		}
	} else {
		out.print(inv)
	}
	return out.verdict()
}

// take keeps a report that is to be shown.
func (r *inspectResult) take(x *inspect.Report, all bool) {
	quiet := len(x.Notes) == 0 && (x.Status == inspect.OK || x.Status == inspect.Foreign)
	if all || !quiet {
		r.Reports = append(r.Reports, x)
	}
}

func (r *inspectResult) print(inv *command.Invocation) {
	for _, x := range r.Reports {
		kind := x.Kind
		if kind == "" {
			kind = "file"
		}
		inv.Sayf("%s: %s, %s", x.Path, kind, x.Status)
		if x.Status == inspect.Foreign {
			continue
		}
		for _, p := range x.Problems {
			inv.Sayf("  ! %s", p)
		}
		for _, n := range x.Notes {
			inv.Sayf("  - %s", n)
		}
		if x.Cluster != "" {
			inv.Sayf("  %-18s %s", "cluster", x.Cluster)
		}
		for _, f := range x.Fields {
			inv.Sayf("  %-18s %s", f.Name, f.Value)
		}
		for _, e := range x.Entries {
			inv.Sayf("    %s", e)
		}
	}
	t := &r.Totals
	parts := []string{fmt.Sprintf("%d verified, %d damaged", t.Files, t.Damaged)}
	for _, p := range []struct {
		n    int
		what string
	}{{t.Newer, "in a newer format"}, {t.Failed, "unreadable"}, {t.Foreign, "not Ashlar files"}} {
		if p.n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", p.n, p.what))
		}
	}
	inv.Sayf("%s", strings.Join(parts, ", "))
}

// verdict is the exit status.
func (r *inspectResult) verdict() error {
	t := &r.Totals
	switch {
	case t.Damaged > 0:
		err := command.Failf(ashlar.Corrupt, "the inspection found damage in %d of %d files", t.Damaged, t.Files)
		return exit.Error{Code: exit.Damaged, Err: cmderr.Hintf(err, "a running cluster repairs chunks from other replicas: run `ashlar disk scrub --wait`. If all masters are lost, see `ashlar inspect rebuild --help`")}
	case t.Newer > 0:
		return command.Failf(ashlar.Version, "cannot verify %d files, which are in a newer format: inspect them with the release that wrote them", t.Newer)
	case t.Failed > 0:
		return errors.New("some files could not be read; the output above lists them")
	case t.Files == 0:
		return cmderr.Hintf(errors.New("found no Ashlar files at the given paths"), "give a disk directory (which contains a file named \"disk\") or a node's data directory")
	}
	return nil
}
