package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

func newDiskCmd(g *global) *cobra.Command {
	return newNoun("disk", "look after disks",
		`A disk is a directory on a local file system that a chunkserver keeps chunks
in. It gets its number when its node first registers it; name it by that.`,
		`  ashlar disk list
  ashlar disk scrub --wait`,
		newDiskListCmd(g), newDiskInfoCmd(g), newDiskSetCmd(g), newDiskDrainCmd(g), newDiskUndrainCmd(g), newDiskAcceptCmd(g), newDiskRemoveCmd(g), newDiskScrubCmd(g))
}

func parseDisk(s string) (ashlar.DiskID, error) {
	n, err := strconv.ParseUint(s, 10, 32)
	if err != nil || n == 0 {
		return 0, usagef("%q is not the number of a disk; `ashlar disk list` shows them", s)
	}
	return ashlar.DiskID(n), nil
}

func newDiskListCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the disks",
		Long: "Lists every disk with its state, fill and damage found.\n\n" + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar disk list
  ashlar disk list -json`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.withStatus(c.Context(), func(st *ashlar.Status) error {
				if g.json {
					return printJSON(g.Out, st.Disks)
				}
				printDisks(g, st.Disks)
				return nil
			})
		},
	}
}

// stateMax is how long a state may be in a table.
const stateMax = 60

// oldFigures is from when on it is said how old figures are.
const oldFigures = 5 * time.Second

func printDisks(g *global, ds []ashlar.DiskStatus) {
	t := table.New("disk", "node", "path", "state", "used", "free", "total", "chunks", "groups", "damaged", "labels")
	t.Columns[t.Index("used")].ConsoleOnly = true
	for _, d := range ds {
		state := table.StateOf(d.State)
		if d.Error != "" {
			state.Text += ": " + d.Error
			if len(state.Text) > stateMax {
				state.Text = strings.ToValidUTF8(state.Text[:stateMax-3], "") + "..." // disk info and why print all of it
			}
		}
		used, free, total := table.Fraction(d.Total-min(d.Free, d.Total), d.Total), table.Size(d.Free), table.Size(d.Total)
		chunks, damaged := table.Number(float64(d.Chunks), fmt.Sprint(d.Chunks)), table.Number(float64(d.Damaged), fmt.Sprint(d.Damaged))
		switch {
		case d.Age < 0: // the leader has no figures, which differs from zero
			unknown := table.Of("?")
			used, free, total, chunks, damaged = table.Cell{}, unknown, unknown, unknown, unknown
		case d.Age > oldFigures.Seconds():
			state.Text += " (figures of " + ago(d.Age) + " ago)"
		}
		t.Add(table.Ref(table.Disk, d.ID), table.Ref(table.Node, d.Node), d.Path, state, used, free, total, chunks, d.Groups, damaged, strings.Join(d.Labels, ","))
	}
	g.printTable(t)
}

func newDiskInfoCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "info DISK", Short: "show one disk and the placement groups on it",
		Long: "Shows a disk and every placement group that has a member on it.\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar disk info 2
  ashlar disk info 2 -json`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error { return runDiskInfo(c.Context(), g, a[0]) },
	}
}

func runDiskInfo(ctx context.Context, g *global, arg string) error {
	id, err := parseDisk(arg)
	if err != nil {
		return err
	}
	return g.withStatus(ctx, func(st *ashlar.Status) error {
		d, err := admin.FindDisk(st, id)
		if err != nil {
			return err
		}
		on := []ashlar.GroupStatus{}
		for _, gr := range st.Groups {
			for _, m := range gr.Members {
				if m.Disk == uint32(id) {
					on = append(on, gr)
				}
			}
		}
		if g.json {
			return printJSON(g.Out, struct {
				ashlar.DiskStatus
				On []ashlar.GroupStatus `json:"placement_groups"`
			}{d, on})
		}
		printDisks(g, []ashlar.DiskStatus{d})
		if d.Error != "" {
			g.sayf("error: %s", d.Error)
		}
		g.sayf("uuid %s; %d blocks found damaged, %d mended\n", d.UUID, d.Damaged, d.Repaired)
		printGroups(g, on)
		return nil
	})
}

type diskSetOptions struct {
	labels []string
}

func newDiskSetCmd(g *global) *cobra.Command {
	var o diskSetOptions
	c := &cobra.Command{
		Use: "set DISK --labels LABEL,...", Short: "replace the labels of a disk",
		Long: `Replaces the labels by which pools choose disks. An empty list takes all away.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar disk set 2 --labels ssd,shelf-1
  ashlar disk set 2 --labels ""`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			if !c.Flags().Changed("labels") {
				return usagef("nothing to set; give --labels")
			}
			if err := checkLabels(o.labels); err != nil {
				return err
			}
			return changeDisk(g, a[0], "disk %d has new labels", func(conn *admin.Conn, id ashlar.DiskID) error {
				return conn.SetDiskLabels(c.Context(), id, o.labels)
			})
		},
	}
	c.Flags().StringSliceVar(&o.labels, "labels", nil, "labels, separated by commas")
	return c
}

// checkLabels refuses an invalid label as wrong usage, before the cluster is contacted.
func checkLabels(labels []string) error {
	for _, l := range labels {
		if !config.ValidName(l) {
			return usagef("label %q: %s", l, config.NameRule)
		}
	}
	return nil
}

// changeDisk changes the disk that arg names, and then prints the format done with its number.
func changeDisk(g *global, arg, done string, change func(*admin.Conn, ashlar.DiskID) error) error {
	id, err := parseDisk(arg)
	if err != nil {
		return err
	}
	return g.admin(func(a *admin.Conn) error {
		if err := change(a, id); err != nil {
			return err
		}
		g.sayf(done, id)
		return nil
	})
}

func newDiskDrainCmd(g *global) *cobra.Command {
	var o drainOptions
	c := &cobra.Command{
		Use: "drain DISK", Short: "move all data off a disk",
		Long: `Moves the data of a disk to others, keeping every copy on the way. It is
refused if too few others are left to take the copies.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar disk drain 2
  ashlar disk drain 2 --wait && ashlar disk remove 2`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error { return runDiskDrain(c.Context(), g, o, a[0]) },
	}
	o.addFlags(c)
	return c
}

func runDiskDrain(ctx context.Context, g *global, o drainOptions, arg string) error {
	id, err := parseDisk(arg)
	if err != nil {
		return err
	}
	return g.admin(func(a *admin.Conn) error {
		if err := a.DrainDisk(ctx, id); err != nil {
			return err
		}
		if !o.wait {
			g.sayf("disk %d is draining; `ashlar status` shows how far it is", id)
			return nil
		}
		return o.await(ctx, g, fmt.Sprintf("disk %d", id), func(ctx context.Context, progress admin.DrainProgress) error {
			return a.WaitDiskDrained(ctx, id, progress)
		})
	})
}

func newDiskUndrainCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "undrain DISK", Short: "let a disk take data again",
		Long: "Stops draining a disk and lets it take data again.\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar disk undrain 2
  ashlar disk undrain 2 && ashlar disk info 2`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return changeDisk(g, a[0], "disk %d takes data again", func(conn *admin.Conn, id ashlar.DiskID) error {
				return conn.UndrainDisk(c.Context(), id)
			})
		},
	}
}

func newDiskAcceptCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "accept DISK", Short: "go on with a disk that is older than it was",
		Long: `A disk that was put back from an image lacks what was written since. Where others
have its data it is copied anew. If it had the last copy of anything its node is
refused, and says so in its log: the disk may still be as it was somewhere. If it is
not, this has the cluster go on with what it has. What it lacks is lost then, though
whoever wrote it was told that it is safe.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar disk accept 2
  ashlar disk accept 2 && ashlar status --wait`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return changeDisk(g, a[0], "disk %d is gone on with as it is when its node registers next", func(conn *admin.Conn, id ashlar.DiskID) error {
				return conn.AcceptDisk(c.Context(), id)
			})
		},
	}
}

type diskRemoveOptions struct {
	force bool
}

func newDiskRemoveCmd(g *global) *cobra.Command {
	var o diskRemoveOptions
	c := &cobra.Command{
		Use: "remove DISK", Short: "forget a drained or dead disk",
		Long: `Forgets a disk for good. It is refused while placement groups have a member
there; --force removes a dead disk all the same. It is refused even then for a
disk with the last copy of anything.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar disk drain 2 --wait && ashlar disk remove 2
  ashlar disk remove --force 2`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			err := changeDisk(g, a[0], "disk %d is forgotten", func(conn *admin.Conn, id ashlar.DiskID) error {
				return conn.RemoveDisk(c.Context(), id, o.force)
			})
			switch {
			case ashlar.KindOf(err) == ashlar.Busy && o.force:
				err = hintf(err, "`ashlar why disk %s` shows what it holds", a[0])
			case ashlar.KindOf(err) == ashlar.Busy:
				err = hintf(err, "first move its data away: `ashlar disk drain %s --wait`", a[0])
			}
			return err
		},
	}
	c.Flags().BoolVar(&o.force, "force", false, "although placement groups have members there; those copies are given up")
	return c
}
