package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

func addNewDiskFlags(c *cobra.Command, disk *admin.NewDisk) {
	c.Flags().StringSliceVar(&disk.Labels, "labels", nil, "labels of the new disk, separated by commas")
	c.Flags().BoolVar(&disk.SystemDisk, "system-disk", false, "allow the file system of the node's root or data directory")
}

func newDiskAddCmd(g *global) *cobra.Command {
	var disk admin.NewDisk
	c := &cobra.Command{
		Use: "add NODE DIRECTORY", Short: "add a disk to a running node",
		Long: `Puts an empty directory of a chunkserver into service. Mount the disk there
first. The node remembers the disk, and data moves to it automatically.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar disk add n2 /srv/ashlar2
  ashlar disk add n2 /srv/nvme1 --labels ssd`,
		Args: args(2, 2), ValidArgsFunction: g.completeFirstFromStatus(chunkserverNames),
		RunE: func(c *cobra.Command, a []string) error {
			if err := checkLabels(disk.Labels); err != nil {
				return err
			}
			disk.Path = a[1]
			return g.admin(func(conn *admin.Conn) error {
				added, err := conn.AddDisk(c.Context(), a[0], disk)
				if err != nil {
					return err
				}
				g.warnIfFull(&added)
				if g.json {
					return printJSON(g.Out, added)
				}
				g.sayf("added disk %d (%s on %s)", added.ID, added.Path, added.Node)
				return nil
			})
		},
	}
	addNewDiskFlags(c, &disk)
	return c
}

func newDiskReplaceCmd(g *global) *cobra.Command {
	var disk admin.NewDisk
	var o drainOptions
	c := &cobra.Command{
		Use: "replace DISK [DIRECTORY]", Short: "replace a disk of a running node",
		Long: `Adds an empty directory on the same node, by default with the labels of DISK.
The old disk is drained in the background, and removed when no data needs it.

DIRECTORY defaults to the old disk's path. A disk that still works needs another
directory.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar disk replace 4
  ashlar disk replace 4 /srv/ashlar2 --wait`,
		Args: args(1, 2), ValidArgsFunction: g.completeFirstFromStatus(diskNumbersOf),
		RunE: func(c *cobra.Command, a []string) error {
			id, err := parseDisk(a[0])
			if err != nil {
				return err
			}
			if err := checkLabels(disk.Labels); err != nil {
				return err
			}
			if len(a) > 1 {
				disk.Path = a[1]
			}
			return g.admin(func(conn *admin.Conn) error { return runDiskReplace(c.Context(), g, conn, o, id, disk) })
		},
	}
	addNewDiskFlags(c, &disk)
	o.addFlags(c)
	return c
}

func runDiskReplace(ctx context.Context, g *global, conn *admin.Conn, o drainOptions, old ashlar.DiskID, disk admin.NewDisk) error {
	st, err := conn.Summary(ctx)
	if err != nil {
		return err
	}
	was, _ := admin.FindDisk(st, old) // the replacement reports a missing disk
	added, err := conn.ReplaceDisk(ctx, old, disk)
	if err != nil {
		return err
	}
	g.sayf("added disk %d (%s on %s); disk %d is removed automatically when its data is on other disks", added.ID, added.Path, added.Node, old)
	g.warnIfFull(&added)
	if used := was.Total - was.Free; added.Free > 0 && added.Free < used && added.Total < was.Total {
		fmt.Fprintf(g.Err, "warning: disk %d has only %s free, but disk %d has %s in use; unless other disks can take the rest, the pool becomes full: add a larger disk\n",
			added.ID, size(added.Free), old, size(used))
	}
	if o.wait {
		err = o.await(ctx, g, conn, admin.ExplainQuery{Disk: old}, func(ctx context.Context, progress admin.DrainProgress) error {
			if err := conn.WaitDiskDrained(ctx, old, progress); !errors.Is(err, ashlar.NotExist) {
				return err
			}
			return nil // it has been removed already
		})
	}
	if err == nil && g.json {
		return printJSON(g.Out, added)
	}
	return err
}

// warnIfFull warns about a new disk that has no usable space.
func (g *global) warnIfFull(d *ashlar.DiskStatus) {
	if d.Total > 0 && d.Free == 0 {
		fmt.Fprintf(g.Err, "warning: no data can move to disk %d (%s), because it has no free space beyond its reserve; "+
			"use a larger disk, or set a smaller reserve in a [[disk]] section for %s in the ashlar.toml of %s, and restart the node\n",
			d.ID, size(d.Total), ashlar.Printable(d.Path), d.Node)
	}
}

// completeFirstFromStatus completes the first argument of a command.
func (g *global) completeFirstFromStatus(values func(*ashlar.Status) []string) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, _ string) (out []string, _ cobra.ShellCompDirective) {
		if len(a) > 0 {
			return nil, cobra.ShellCompDirectiveFilterDirs
		}
		ctx, cancel := context.WithTimeout(c.Context(), completeTimeout)
		defer cancel()
		_ = g.withStatus(ctx, func(st *ashlar.Status) error { // without an answer there is nothing to offer
			out = values(st)
			return nil
		})
		return out, cobra.ShellCompDirectiveNoFileComp
	}
}

func chunkserverNames(st *ashlar.Status) (names []string) {
	for _, n := range st.Nodes {
		names = append(names, n.Name)
	}
	return names
}

func diskNumbersOf(st *ashlar.Status) (numbers []string) {
	for _, d := range st.Disks {
		numbers = append(numbers, fmt.Sprintf("%d\t%s on %s, %s", d.ID, d.Path, d.Node, d.State))
	}
	return numbers
}
