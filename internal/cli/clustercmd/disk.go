package clustercmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

// NewDisk returns `ashlar disk`.
func NewDisk(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("disk", "manage disks",
		`Manages the disks that store file and image data. Most commands take a disk's
number, which "ashlar disk list" shows.`,
		`  ashlar disk list
  ashlar disk scrub --wait`,
		newDiskListCmd(inv), newDiskInfoCmd(inv), newDiskAddCmd(inv), newDiskReplaceCmd(inv), newDiskSetCmd(inv), newDiskDrainCmd(inv), newDiskUndrainCmd(inv), newDiskAcceptCmd(inv), newDiskRemoveCmd(inv), newDiskScrubCmd(inv))
}

// ParseDisk parses a disk number.
func ParseDisk(s string) (ashlar.DiskID, error) {
	n, err := strconv.ParseUint(s, 10, 32)
	if err != nil || n == 0 {
		return 0, cmderr.Usagef("%q is not a disk number; run `ashlar disk list` to see the numbers", s)
	}
	return ashlar.DiskID(n), nil
}

func newDiskListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the disks",
		Long: `Lists every disk with its node, path, state and free space, and the number of
damaged blocks that were found on it. The column LATENCY shows how long a small
synced write takes, and marks a disk that is much slower than similar disks.
The column SCRUBBED shows how long ago the last complete scrub was.

A second table lists the drives under the disks, with their device, model,
serial number and SMART state. The SMART state needs smartctl on the node.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar disk list
  ashlar disk list -json`,
		Args: command.Args(0, 0),
		RunE: inv.RunStatus(func(st *report.Status) error {
			if inv.JSON {
				return command.PrintJSON(inv.Out, st.Disks)
			}
			PrintDisks(inv, st.Disks)
			printDrives(inv, st.Disks)
			return nil
		}),
	}
}

// stateMax is how long a state may be in a table.
const stateMax = 60

// oldFigures is the age from which the age of a disk's figures is shown.
const oldFigures = 5 * time.Second

// PrintDisks prints the table of disks.
func PrintDisks(inv *command.Invocation, ds []report.DiskStatus) {
	t := table.New("disk", "node", "path", "state", "used", "free", "total", "chunks", "groups", "damaged", "labels", "latency", "scrubbed")
	t.Columns[t.Index("used")].ConsoleOnly = true
	for _, d := range ds {
		state := table.StateOf(d.State)
		if d.Error != "" {
			state.Text += ": " + d.Error
			if len(state.Text) > stateMax {
				state.Text = strings.ToValidUTF8(state.Text[:stateMax-3], "") + "..." // disk info and why print all of it
			}
		}
		if d.ReplacedBy != 0 {
			state.Text += fmt.Sprintf(" (disk %d replaces it)", d.ReplacedBy)
		} else if d.PathUsedBy != 0 {
			state.Text += fmt.Sprintf(" (disk %d has its path)", d.PathUsedBy)
		}
		used, free, total := table.Fraction(d.Total-min(d.Free, d.Total), d.Total), table.Size(d.Free), table.Size(d.Total)
		chunks, damaged := table.Number(float64(d.Chunks), fmt.Sprint(d.Chunks)), table.Number(float64(d.Damaged), fmt.Sprint(d.Damaged))
		switch {
		case d.Age < 0: // the leader has no figures, which differs from zero
			unknown := table.Of("?")
			used, free, total, chunks, damaged = table.Cell{}, unknown, unknown, unknown, unknown
		case d.Age > oldFigures.Seconds():
			state.Text += " (last reported " + command.Elapsed(d.Age) + " ago)"
		}
		t.Add(table.Ref(table.Disk, d.ID), table.Ref(table.Node, d.Node), d.Path, state, used, free, total, chunks, d.Groups, damaged, strings.Join(d.Labels, ","), latencyCell(d.Latency, d.Slow), lastScrub(&d))
	}
	inv.PrintTable(t)
	for _, d := range ds {
		if text := CatalogRebuild(d.CatalogRebuild); text != "" {
			inv.Sayf("disk %d: %s", d.ID, text)
		}
	}
}

// CatalogRebuild describes the progress of a rebuild. It returns "" if there is none.
func CatalogRebuild(left report.CatalogRebuild) string {
	const text = "the catalog of chunks is being rebuilt in the background; "
	switch {
	case left.Directories > 0:
		return text + fmt.Sprintf("directories left to list: %d", left.Directories)
	case left.Chunks > 0:
		return text + fmt.Sprintf("chunks left to read: %d", left.Chunks)
	}
	return ""
}

func newDiskInfoCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "info DISK", Short: "show a disk and its placement groups",
		Long: `Shows the state of a disk and lists the placement groups that have a replica on
it.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar disk info 2
  ashlar disk info 2 -json`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error { return runDiskInfo(c.Context(), inv, a[0]) },
	}
}

func runDiskInfo(ctx context.Context, inv *command.Invocation, arg string) error {
	id, err := ParseDisk(arg)
	if err != nil {
		return err
	}
	return inv.WithStatus(ctx, func(st *report.Status) error {
		d, err := admin.FindDisk(st, id)
		if err != nil {
			return err
		}
		on := []report.GroupStatus{}
		for _, gr := range st.Groups {
			for _, m := range gr.Members {
				if m.Disk == uint32(id) {
					on = append(on, gr)
				}
			}
		}
		if inv.JSON {
			return command.PrintJSON(inv.Out, struct {
				report.DiskStatus
				On []report.GroupStatus `json:"placement_groups"`
			}{d, on})
		}
		PrintDisks(inv, []report.DiskStatus{d})
		if d.Error != "" {
			inv.Sayf("error: %s", d.Error)
		}
		inv.Sayf("uuid %s; %d damaged blocks found, %d repaired\n", d.UUID, d.Damaged, d.Repaired)
		PrintGroups(inv, on)
		printDrives(inv, []report.DiskStatus{d})
		return nil
	})
}

func newDiskSetCmd(inv *command.Invocation) *cobra.Command {
	given := field.Changes{}
	c := &cobra.Command{
		Use: "set DISK --labels LABEL,...", Short: "replace the labels of a disk",
		Long: `Replaces all labels of a disk. Pools use labels to select their disks. Give an
empty list to remove all labels. After you run this command, Ashlar ignores the
labels that the node's ashlar.toml sets for this disk.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar disk set 2 --labels ssd,shelf-1
  ashlar disk set 2 --labels ""`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			if len(given) == 0 {
				return command.NothingToSet(c)
			}
			labels := schema.Disks.New(given).Labels
			return changeDisk(inv, a[0], "changed the labels of disk %d", func(conn *admin.Conn, id ashlar.DiskID) error {
				if err := confirmLabels(c.Context(), inv, conn, id, labels); err != nil {
					return err
				}
				return conn.SetDiskLabels(c.Context(), id, labels)
			})
		},
	}
	inv.AddSetFlags(c, given, schema.Disks.Fields)
	return c
}

// confirmLabels lets the console ask before new labels take a disk out of a pool or a cold tier.
func confirmLabels(ctx context.Context, inv *command.Invocation, conn *admin.Conn, id ashlar.DiskID, labels []string) error {
	st, err := conn.Summary(ctx)
	if err != nil {
		return err
	}
	d, err := admin.FindDisk(st, id)
	if err != nil {
		return err
	}
	hasAll := func(have, needed []string) bool {
		return !slices.ContainsFunc(needed, func(label string) bool { return !slices.Contains(have, label) })
	}
	var effects weakening.Effects
	leaves := func(needed []string, what string) {
		if hasAll(d.Labels, needed) && !hasAll(labels, needed) {
			effects.Noticef("disk %d leaves %s, whose other disks must take its data", id, what)
		}
	}
	for _, p := range st.Pools {
		leaves(p.Labels, "pool "+p.Name)
	}
	for _, t := range st.Tiers {
		leaves(t.Labels, "the cold tier of pool "+t.Pool)
	}
	return inv.Confirm(effects)
}

// changeDisk changes the disk that arg names, and then prints the format done with its number.
func changeDisk(inv *command.Invocation, arg, done string, change func(*admin.Conn, ashlar.DiskID) error) error {
	id, err := ParseDisk(arg)
	if err != nil {
		return err
	}
	return inv.Admin(func(a *admin.Conn) error {
		if err := change(a, id); err != nil {
			return err
		}
		inv.Sayf(done, id)
		return nil
	})
}

func newDiskDrainCmd(inv *command.Invocation) *cobra.Command {
	var o DrainOptions
	c := &cobra.Command{
		Use: "drain DISK", Short: "move all data off a disk",
		Long: `Moves a disk's data to other disks in the background. Each new replica is
complete before the old one is dropped, so redundancy is never reduced and
clients keep working. For a disk in service, the command fails if too few
failure domains remain for all replicas.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar disk drain 2
  ashlar disk drain 2 --wait && ashlar disk remove 2`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error { return runDiskDrain(c.Context(), inv, o, a[0]) },
	}
	o.AddFlags(c)
	return c
}

func runDiskDrain(ctx context.Context, inv *command.Invocation, o DrainOptions, arg string) error {
	id, err := ParseDisk(arg)
	if err != nil {
		return err
	}
	return inv.Admin(func(a *admin.Conn) error {
		if err := a.DrainDisk(ctx, id); err != nil {
			return err
		}
		if !o.Wait {
			inv.Sayf("disk %d is draining; `ashlar status` shows the progress", id)
			return nil
		}
		return o.await(ctx, inv, a, admin.ExplainQuery{Disk: id}, func(ctx context.Context, progress admin.DrainProgress) error {
			return a.WaitDiskDrained(ctx, id, progress)
		})
	})
}

func newDiskUndrainCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "undrain DISK", Short: "stop draining a disk",
		Long: `Cancels a drain or replacement of the disk, but not a drain of its node.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar disk undrain 2
  ashlar disk undrain 2 && ashlar disk info 2`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return changeDisk(inv, a[0], "disk %d accepts data again, unless its node is drained", func(conn *admin.Conn, id ashlar.DiskID) error {
				return conn.UndrainDisk(c.Context(), id)
			})
		},
	}
}

func newDiskAcceptCmd(inv *command.Invocation) *cobra.Command {
	var force, discardNewer bool
	c := &cobra.Command{
		Use: "accept DISK", Short: "admit a disk that is older or newer than the masters expect",
		Long: `Admits a disk that the masters refuse, because it is older or newer than they
expect. This loses data, so use it only as a last resort.

A disk that was restored from a backup or snapshot lacks the data
written later. If other disks have that data, the restored disk is
resynchronized automatically.

If the masters detect that no disk has the newer data, they refuse the disk.
"ashlar status" and the node's log give the reason. If the up-to-date disk
still exists, put it back. Otherwise run this command with --force. The writes
that the disk lacks are then lost permanently, even though they were
acknowledged as durable.

"ashlar lost list" shows beforehand which files may be affected. This command
records that list, and "ashlar lost list LOSS" prints it afterwards.

The masters also refuse a disk that was missing during "ashlar metadata restore"
or "ashlar node force-quorum", if it is newer than the metadata. With
--discard-newer, such a disk joins and deletes its replicas of the groups that
other disks serve, with all writes that only these replicas have. To save its
files first, see
docs/operations/metadata-backup.md#a-disk-returns-after-the-restore.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar disk accept 2
  ashlar disk accept 2 --force && ashlar status --wait
  ashlar disk accept 3 --discard-newer`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			if discardNewer {
				return changeDisk(inv, a[0], "disk %d will join the cluster, and delete its replicas of the groups that other disks serve", func(conn *admin.Conn, id ashlar.DiskID) error {
					return conn.AcceptNewerDisk(c.Context(), id)
				})
			}
			return changeDisk(inv, a[0], "disk %d will be accepted with its outdated contents when its node next registers", func(conn *admin.Conn, id ashlar.DiskID) error {
				if !force {
					return refuseOlderDisk(c.Context(), conn, id)
				}
				b := command.NewBar(inv, "recording the affected files", 0, false)
				loss, err := conn.AcceptRestoredDisk(c.Context(), id, b.Set)
				if b.Done(err); err != nil || loss == nil || inv.JSON {
					return err
				}
				return reportLoss(c.Context(), inv, conn, loss)
			})
		},
	}
	c.Flags().BoolVar(&discardNewer, "discard-newer", false, "admit a disk that missed a metadata restore, and delete its newer replicas")
	c.Flags().BoolVar(&force, "force", false, "confirm the loss of the writes that the disk lacks")
	return c
}

// refuseOlderDisk returns the error that names the data that accepting a restored disk would lose.
func refuseOlderDisk(ctx context.Context, conn *admin.Conn, id ashlar.DiskID) error {
	plan, err := conn.PlanRestoredDisk(ctx, id)
	if err != nil {
		return err
	}
	return cmderr.NeedsForcef(command.Failf(ashlar.Conflict, "accepting disk %d permanently loses the writes that it lacks, in %s", id, command.Count(len(plan.Groups), "placement group")),
		"`ashlar lost list` lists the affected files")
}

type diskRemoveOptions struct {
	force bool
}

func newDiskRemoveCmd(inv *command.Invocation) *cobra.Command {
	var o diskRemoveOptions
	c := &cobra.Command{
		Use: "remove DISK", Short: "remove a drained or failed disk from the cluster",
		Long: `Removes a disk from the cluster permanently. The command fails if the disk is in
service and not drained, holds replicas, or may have the last intact copy of a
block. The node closes a removed disk, and does not reopen it automatically.

Even with --force, you cannot remove a disk that still serves as a primary, or
has the last up-to-date replica of any data. If such a disk is permanently lost,
use "ashlar lost accept".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar disk drain 2 --wait && ashlar disk remove 2
  ashlar disk remove --force 2`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			err := changeDisk(inv, a[0], "removed disk %d", func(conn *admin.Conn, id ashlar.DiskID) error {
				return conn.RemoveDisk(c.Context(), id, o.force)
			})
			if ashlar.KindOf(err) == ashlar.Busy && o.force {
				err = cmderr.Hintf(err, "run `ashlar why disk %s` to see which data the disk holds", a[0])
			}
			return err
		},
	}
	c.Flags().BoolVar(&o.force, "force", false, "remove an unavailable or draining disk, and discard its replicas")
	return c
}
