package command

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/report"
)

// CompleteTimeout is how long the shell may wait for names.
const CompleteTimeout = 2 * time.Second

// Complete returns a shell completion that offers the result of list. A completion cannot report an error,
// so it offers what list has found before it failed.
func (inv *Invocation) Complete(list func(context.Context, *admin.Conn) ([]string, error)) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(c.Context(), CompleteTimeout)
		defer cancel()
		_ = inv.Admin(func(conn *admin.Conn) (err error) {
			names, err = list(ctx, conn)
			return err
		})
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

// CompleteFirst is Complete for only the first argument.
func (inv *Invocation) CompleteFirst(list func(context.Context, *admin.Conn) ([]string, error)) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, word string) ([]string, cobra.ShellCompDirective) {
		if len(a) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return inv.Complete(list)(c, a, word)
	}
}

// completeFromStatus offers names from the cluster's status.
func (inv *Invocation) completeFromStatus(c *cobra.Command, names func(*report.Status) []string) ([]string, cobra.ShellCompDirective) {
	return inv.Complete(func(ctx context.Context, conn *admin.Conn) ([]string, error) {
		st, err := conn.Status(ctx)
		if err != nil {
			return nil, err
		}
		return names(st), nil
	})(c, nil, "")
}

// CompleteFirstFromStatus offers names for the first argument, and directories for the others.
func (inv *Invocation) CompleteFirstFromStatus(names func(*report.Status) []string) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(a) > 0 {
			return nil, cobra.ShellCompDirectiveFilterDirs
		}
		return inv.completeFromStatus(c, names)
	}
}

// CompleteVolumeNames offers the names of the volumes.
func (inv *Invocation) CompleteVolumeNames(c *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	return inv.completeFromStatus(c, func(st *report.Status) (names []string) {
		for _, v := range st.Volumes {
			names = append(names, v.Name)
		}
		return names
	})
}

// CompletePools offers the names of the pools.
func (inv *Invocation) CompletePools(c *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	return inv.completeFromStatus(c, func(st *report.Status) (names []string) {
		for _, p := range st.Pools {
			names = append(names, p.Name)
		}
		return names
	})
}

// CompleteWhy offers the kinds of objects that `ashlar why` explains, and then the objects of the kind a[0].
func (inv *Invocation) CompleteWhy(c *cobra.Command, a []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(a) == 0 {
		return []string{"pg", "disk", "node", "image"}, cobra.ShellCompDirectiveDefault
	}
	return inv.completeFromStatus(c, func(st *report.Status) (out []string) {
		switch a[0] {
		case "pg":
			for _, x := range st.Groups {
				out = append(out, fmt.Sprint(x.ID))
			}
		case "disk":
			for _, x := range st.Disks {
				out = append(out, fmt.Sprint(x.ID))
			}
		case "node":
			for _, x := range st.Nodes {
				out = append(out, x.Name)
			}
		}
		return out
	})
}
