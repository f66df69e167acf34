package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

func newPoolAssignCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "assign PATH POOL", Short: "choose the pool for new files below a directory",
		Long: `Stores new files below PATH in POOL, unless a subdirectory has its own pool.
Existing data does not move.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar pool assign main:/accounts safe
  ashlar pool assign /mnt/main/tmp scratch`,
		Args: args(2, 2),
		ValidArgsFunction: func(c *cobra.Command, a []string, word string) ([]string, cobra.ShellCompDirective) {
			if len(a) == 1 {
				return g.completePools(c, a, word)
			}
			return g.completeAssignments(c, a, word)
		},
		RunE: func(c *cobra.Command, a []string) error {
			if !config.ValidName(a[1]) {
				return usagef("invalid pool name %q: %s", a[1], config.NameRule)
			}
			return g.assignPool(c.Context(), a[0], a[1])
		},
	}
}

func newPoolUnassignCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "unassign PATH", Short: "remove the pool of a directory",
		Long: `PATH then inherits the pool of its parent directory.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar pool unassign main:/accounts
  ashlar pool unassign /mnt/main/tmp`,
		Args: args(1, 1), ValidArgsFunction: g.completeAssignments,
		RunE: func(c *cobra.Command, a []string) error { return g.assignPool(c.Context(), a[0], "") },
	}
}

// assignPool assigns a pool to a directory, or with an empty pool removes its assignment.
func (g *global) assignPool(ctx context.Context, arg, pool string) error {
	text, err := g.locate(arg, quotaUsage)
	if err != nil {
		return err
	}
	r, err := needRemote(text)
	if err != nil {
		return err
	}
	return g.files(ctx, func(f *files) error {
		v, err := f.volume(ctx, r)
		if err != nil {
			return err
		}
		v = v.WithCred(ashlar.Cred{}) // the masters require an administrator key
		if err := v.AssignPool(r.name, pool); err != nil {
			return err
		}
		now, err := v.PoolOf(r.name)
		if err != nil {
			return err
		}
		g.sayf("new files below %s use pool %s; existing files stay in their pools", arg, now.Pool)
		if pool == "" {
			return nil
		}
		// The assignment has succeeded even without this warning.
		if st, err := f.c.Admin().Summary(ctx); err == nil && lacksDisks(st, pool) {
			fmt.Fprintf(g.Err, "warning: pool %s has no disks, so new files below %s cannot be written; add disks that have the pool's labels, or assign another pool\n", pool, ashlar.Printable(arg))
		}
		return nil
	})
}

// lacksDisks reports whether a pool has no placement groups, and no disk has its labels.
func lacksDisks(st *ashlar.Status, pool string) bool {
	i := slices.IndexFunc(st.Pools, func(p ashlar.PoolStatus) bool { return p.Name == pool && p.Groups == 0 })
	return i >= 0 && !slices.ContainsFunc(st.Disks, func(d ashlar.DiskStatus) bool {
		return !slices.ContainsFunc(st.Pools[i].Labels, func(label string) bool { return !slices.Contains(d.Labels, label) })
	})
}

// poolAssignment is a row of "pool directories".
type poolAssignment struct {
	Path ashlar.Name `json:"path"` // VOLUME:/PATH
	Pool string      `json:"pool"`
}

func newPoolDirectoriesCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "directories", Short: "list the directories that have a pool",
		Long: `Lists the assignments of all volumes that your key may read, including their
root directories.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar pool directories
  ashlar pool directories -json`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			list, err := g.poolAssignments(c.Context())
			if err != nil {
				return err
			}
			if g.json {
				return printJSON(g.Out, list)
			}
			t := table.New("path", "pool")
			for _, a := range list {
				t.Add(a.Path, table.Ref(table.Pool, a.Pool))
			}
			g.printTable(t)
			return nil
		},
	}
}

func (g *global) poolAssignments(ctx context.Context) ([]poolAssignment, error) {
	list := []poolAssignment{}
	err := g.files(ctx, func(f *files) error {
		volumes, err := f.c.Admin().Volumes(ctx)
		if err != nil {
			return err
		}
		for _, s := range volumes {
			v, err := f.volume(ctx, remote{volume: s.Name, text: s.Name})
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
func (g *global) completeAssignments(c *cobra.Command, a []string, _ string) (paths []string, _ cobra.ShellCompDirective) {
	if len(a) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	ctx, cancel := context.WithTimeout(c.Context(), completeTimeout)
	defer cancel()
	list, _ := g.poolAssignments(ctx) // without an answer there is nothing to offer
	for _, assigned := range list {
		paths = append(paths, string(assigned.Path))
	}
	return paths, cobra.ShellCompDirectiveDefault
}

func (g *global) completePools(c *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), completeTimeout)
	defer cancel()
	_ = g.withStatus(ctx, func(st *ashlar.Status) error { // nothing is offered then
		for _, p := range st.Pools {
			names = append(names, p.Name)
		}
		return nil
	})
	return names, cobra.ShellCompDirectiveNoFileComp
}
