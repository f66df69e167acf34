package poolcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

func newPoolAssignCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "assign PATH POOL", Short: "choose the pool for new files below a directory",
		Long: `Stores new files below PATH in POOL, unless a subdirectory has its own pool.
Existing data does not move.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar pool assign main:/accounts safe
  ashlar pool assign /mnt/main/tmp scratch`,
		Args: command.Args(2, 2),
		ValidArgsFunction: func(c *cobra.Command, a []string, word string) ([]string, cobra.ShellCompDirective) {
			if len(a) == 1 {
				return inv.CompletePools(c, a, word)
			}
			return completeAssignments(inv)(c, a, word)
		},
		RunE: func(c *cobra.Command, a []string) error {
			if !config.ValidName(a[1]) {
				return cmderr.Usagef("invalid pool name %q: %s", a[1], config.NameRule)
			}
			return assignPool(c.Context(), inv, a[0], a[1])
		},
	}
}

func newPoolUnassignCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "unassign PATH", Short: "remove the pool of a directory",
		Long: `PATH then inherits the pool of its parent directory.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar pool unassign main:/accounts
  ashlar pool unassign /mnt/main/tmp`,
		Args: command.Args(1, 1), ValidArgsFunction: completeAssignments(inv),
		RunE: func(c *cobra.Command, a []string) error { return assignPool(c.Context(), inv, a[0], "") },
	}
}

// assignPool assigns a pool to a directory, or with an empty pool removes its assignment.
func assignPool(ctx context.Context, inv *command.Invocation, arg, pool string) error {
	text, err := inv.Locate(arg, command.DirectoryUsage)
	if err != nil {
		return err
	}
	r, err := command.NeedVolumePath(text)
	if err != nil {
		return err
	}
	return inv.WithFiles(ctx, func(f *command.Files) error {
		v, err := f.Volume(ctx, r)
		if err != nil {
			return err
		}
		v = v.WithCred(ashlar.Cred{}) // the masters require an administrator key
		if err := v.AssignPool(r.Name, pool); err != nil {
			return err
		}
		now, err := v.PoolOf(r.Name)
		if err != nil {
			return err
		}
		inv.Sayf("new files below %s use pool %s; existing files stay in their pools", arg, now.Pool)
		if pool == "" {
			return nil
		}
		// The assignment has succeeded even without this warning.
		if st, err := f.Client.Admin().Summary(ctx); err == nil && lacksDisks(st, pool) {
			fmt.Fprintf(inv.Err, "warning: pool %s has no disks, so new files below %s cannot be written; add disks that have the pool's labels, or assign another pool\n", pool, ashlar.Printable(arg))
		}
		return nil
	})
}

// lacksDisks reports whether a pool has no placement groups, and no disk has its labels.
func lacksDisks(st *report.Status, pool string) bool {
	i := slices.IndexFunc(st.Pools, func(p report.PoolStatus) bool { return p.Name == pool && p.Groups == 0 })
	return i >= 0 && !slices.ContainsFunc(st.Disks, func(d report.DiskStatus) bool {
		return !slices.ContainsFunc(st.Pools[i].Labels, func(label string) bool { return !slices.Contains(d.Labels, label) })
	})
}

// poolAssignment is a row of "pool directories".
type poolAssignment struct {
	Path ashlar.Name `json:"path"` // VOLUME:/PATH
	Pool string      `json:"pool"`
}

func newPoolDirectoriesCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "directories", Short: "list the directories that have a pool",
		Long: `Lists the assignments of all volumes that your key may read, including their
root directories.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar pool directories
  ashlar pool directories -json`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			list, err := poolAssignments(c.Context(), inv)
			if err != nil {
				return err
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, list)
			}
			t := table.New("path", "pool")
			for _, a := range list {
				t.Add(a.Path, table.Ref(table.Pool, a.Pool))
			}
			inv.PrintTable(t)
			return nil
		},
	}
}

func poolAssignments(ctx context.Context, inv *command.Invocation) ([]poolAssignment, error) {
	list := []poolAssignment{}
	err := inv.WithFiles(ctx, func(f *command.Files) error {
		volumes, err := f.Client.Admin().Volumes(ctx)
		if err != nil {
			return err
		}
		for _, s := range volumes {
			v, err := f.Volume(ctx, command.VolumePath{Volume: s.Name, Text: s.Name})
			if err != nil {
				return err
			}
			below, err := v.DirectoryPools()
			if err != nil {
				return err
			}
			for _, d := range append(below, client.DirectoryPool{Path: "/", Pool: s.Pool}) {
				if d.Path == "" {
					d.Path = "(a path that is too long)"
				}
				list = append(list, poolAssignment{ashlar.Name(s.Name + ":" + d.Path), d.Pool})
			}
		}
		return nil
	})
	slices.SortFunc(list, func(a, b poolAssignment) int { return strings.Compare(string(a.Path), string(b.Path)) })
	return list, err
}

// completeAssignments offers the directories that have a pool, and local paths.
func completeAssignments(inv *command.Invocation) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, _ string) (paths []string, _ cobra.ShellCompDirective) {
		if len(a) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		ctx, cancel := context.WithTimeout(c.Context(), command.CompleteTimeout)
		defer cancel()
		list, _ := poolAssignments(ctx, inv) // without an answer there is nothing to offer
		for _, assigned := range list {
			paths = append(paths, string(assigned.Path))
		}
		return paths, cobra.ShellCompDirectiveDefault
	}
}
