package command

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/report"
)

// CompleteFirstFromStatus completes the first argument of a command.
func (inv *Invocation) CompleteFirstFromStatus(values func(*report.Status) []string) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, _ string) (out []string, _ cobra.ShellCompDirective) {
		if len(a) > 0 {
			return nil, cobra.ShellCompDirectiveFilterDirs
		}
		ctx, cancel := context.WithTimeout(c.Context(), CompleteTimeout)
		defer cancel()
		_ = inv.WithStatus(ctx, func(st *report.Status) error { // without an answer there is nothing to offer
			out = values(st)
			return nil
		})
		return out, cobra.ShellCompDirectiveNoFileComp
	}
}

// CompleteVolumeNames offers the names of the volumes.
func (inv *Invocation) CompleteVolumeNames(c *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), CompleteTimeout)
	defer cancel()
	_ = inv.WithStatus(ctx, func(st *report.Status) error { // nothing is offered then
		for _, v := range st.Volumes {
			names = append(names, v.Name)
		}
		return nil
	})
	return names, cobra.ShellCompDirectiveNoFileComp
}

// CompletePools offers the names of the pools.
func (inv *Invocation) CompletePools(c *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), CompleteTimeout)
	defer cancel()
	_ = inv.WithStatus(ctx, func(st *report.Status) error { // nothing is offered then
		for _, p := range st.Pools {
			names = append(names, p.Name)
		}
		return nil
	})
	return names, cobra.ShellCompDirectiveNoFileComp
}

// CompleteTimeout is how long the shell may wait for names.
const CompleteTimeout = 2 * time.Second

// CompleteWhy offers nouns, then the names there are.
func (inv *Invocation) CompleteWhy(c *cobra.Command, a []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(a) == 0 {
		return []string{"pg", "disk", "node", "image"}, cobra.ShellCompDirectiveDefault
	}
	ctx, cancel := context.WithTimeout(c.Context(), CompleteTimeout)
	defer cancel()
	var out []string
	_ = inv.WithStatus(ctx, func(st *report.Status) error { // without an answer there is nothing to offer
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
		return nil
	})
	return out, cobra.ShellCompDirectiveNoFileComp
}
