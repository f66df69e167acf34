package clustercmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/report"
)

func addNewDiskFlags(inv *command.Invocation, c *cobra.Command, given field.Changes, disk *admin.NewDisk) {
	inv.AddCreateFlags(c, given, schema.Disks.Fields)
	c.Flags().BoolVar(&disk.SystemDisk, "system-disk", false, "allow the file system of the node's root or data directory")
}

func newDiskAddCmd(inv *command.Invocation) *cobra.Command {
	var disk admin.NewDisk
	given := field.Changes{}
	c := &cobra.Command{
		Use: "add NODE DIRECTORY", Short: "add a disk to a running node",
		Long: `Puts an empty directory of a chunkserver into service. Mount the disk there
first. The node remembers the disk, and data moves to it automatically.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar disk add n2 /srv/ashlar2
  ashlar disk add n2 /srv/nvme1 --labels ssd`,
		Args: command.Args(2, 2), ValidArgsFunction: inv.CompleteFirstFromStatus(chunkserverNames),
		RunE: func(c *cobra.Command, a []string) error {
			disk.Labels = schema.Disks.New(given).Labels
			disk.Path = a[1]
			return inv.Admin(func(conn *admin.Conn) error {
				added, err := conn.AddDisk(c.Context(), a[0], disk)
				if err != nil {
					return err
				}
				warnIfFull(inv, &added)
				return inv.PrintResult(added, "added disk %d (%s on %s)", added.ID, added.Path, added.Node)
			})
		},
	}
	addNewDiskFlags(inv, c, given, &disk)
	return c
}

func newDiskReplaceCmd(inv *command.Invocation) *cobra.Command {
	var disk admin.NewDisk
	var o DrainOptions
	given := field.Changes{}
	c := &cobra.Command{
		Use: "replace DISK [DIRECTORY]", Short: "replace a disk of a running node",
		Long: `Adds an empty directory on the same node, by default with the labels of DISK.
The old disk is drained in the background, and removed when no data needs it.

DIRECTORY defaults to the old disk's path. A disk that still works needs another
directory.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar disk replace 4
  ashlar disk replace 4 /srv/ashlar2 --wait`,
		Args: command.Args(1, 2), ValidArgsFunction: inv.CompleteFirstFromStatus(diskNumbersOf),
		RunE: func(c *cobra.Command, a []string) error {
			id, err := ParseDisk(a[0])
			if err != nil {
				return err
			}
			disk.Labels = schema.Disks.New(given).Labels
			if len(a) > 1 {
				disk.Path = a[1]
			}
			return inv.Admin(func(conn *admin.Conn) error { return runDiskReplace(c.Context(), inv, conn, o, id, disk) })
		},
	}
	addNewDiskFlags(inv, c, given, &disk)
	o.AddFlags(c)
	return c
}

func runDiskReplace(ctx context.Context, inv *command.Invocation, conn *admin.Conn, o DrainOptions, old ashlar.DiskID, disk admin.NewDisk) error {
	st, err := conn.Summary(ctx)
	if err != nil {
		return err
	}
	was, _ := admin.FindDisk(st, old) // the replacement reports a missing disk
	added, err := conn.ReplaceDisk(ctx, old, disk)
	if err != nil {
		return err
	}
	inv.Sayf("added disk %d (%s on %s); disk %d is removed automatically when its data is on other disks", added.ID, added.Path, added.Node, old)
	warnIfFull(inv, &added)
	if used := was.Total - was.Free; added.Free > 0 && added.Free < used && added.Total < was.Total {
		fmt.Fprintf(inv.Err, "warning: disk %d has only %s free, but disk %d has %s in use; unless other disks can take the rest, the pool becomes full: add a larger disk\n",
			added.ID, config.FormatSize(added.Free), old, config.FormatSize(used))
	}
	if o.Wait {
		err = o.await(ctx, inv, conn, admin.ExplainQuery{Disk: old}, func(ctx context.Context, progress admin.DrainProgress) error {
			if err := conn.WaitDiskDrained(ctx, old, progress); !errors.Is(err, ashlar.NotExist) {
				return err
			}
			return nil // it has been removed already
		})
	}
	if err == nil && inv.JSON {
		return command.PrintJSON(inv.Out, added)
	}
	return err
}

// warnIfFull warns about a new disk that has no usable space.
func warnIfFull(inv *command.Invocation, d *report.DiskStatus) {
	if d.Total > 0 && d.Free == 0 {
		fmt.Fprintf(inv.Err, "warning: no data can move to disk %d (%s), because it has no free space beyond its reserve; "+
			"use a larger disk, or set a smaller reserve in a [[disk]] section for %s in the ashlar.toml of %s, and restart the node\n",
			d.ID, config.FormatSize(d.Total), ashlar.Printable(d.Path), d.Node)
	}
}

func chunkserverNames(st *report.Status) (names []string) {
	for _, n := range st.Nodes {
		names = append(names, n.Name)
	}
	return names
}

func diskNumbersOf(st *report.Status) (numbers []string) {
	for _, d := range st.Disks {
		numbers = append(numbers, fmt.Sprintf("%d\t%s on %s, %s", d.ID, d.Path, d.Node, d.State))
	}
	return numbers
}
