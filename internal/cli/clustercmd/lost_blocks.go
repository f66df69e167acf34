package clustercmd

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

func newLostBlocksCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "blocks", Short: "list the files and images that have unreadable or ambiguous blocks",
		Long: `Lists the files, snapshots and images with 4 KiB blocks that Ashlar could not
repair. It changes nothing.

UNREADABLE counts the blocks that have no intact copy on a reachable disk.
AWAITED DISKS names the absent disks that may have such a copy.

AMBIGUOUS counts the blocks that were accepted after a power loss or by "ashlar
lost salvage". Each may be partly written, outdated or damaged.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar lost blocks
  ashlar lost blocks -json`,
		Args: command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, conn *admin.Conn, _ []string) error {
			list, err := conn.Damage(ctx)
			if err != nil {
				return err
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, list)
			}
			t := table.New("type", "unreadable", "ambiguous", "awaited disks", "name")
			for _, f := range list.Files {
				t.Add(f.Type, f.Unreadable, f.Ambiguous, cmp.Or(diskNumbers(f.Awaits, ","), "-"), f.Text())
			}
			inv.PrintTable(t)
			if list.Incomplete {
				inv.Sayf("further files are affected; repeat the command later, or search the node logs for their names")
			}
			return nil
		}),
	}
}

func newLostAcknowledgeCmd(inv *command.Invocation) *cobra.Command {
	var all bool
	c := &cobra.Command{
		Use: "acknowledge [NAME...]", Short: "end the warning about ambiguous blocks in files",
		Long: `Ends the warning about the ambiguous blocks of some files or images. Give the
names that "ashlar lost blocks" prints, or --all. The files do not change. The
list cannot be recreated, so first verify or restore the files.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar lost acknowledge main:/db/journal
  ashlar lost acknowledge --all`,
		Args: command.Args(0, -1), ValidArgsFunction: completeDamaged(inv, isAmbiguous),
		RunE: func(c *cobra.Command, names []string) error {
			if all == (len(names) > 0) {
				return cmderr.Usagef("give either the names of files or --all; `ashlar lost blocks` lists the names")
			}
			return inv.Admin(func(conn *admin.Conn) (err error) {
				if all {
					err = conn.AcknowledgeAllAmbiguous(c.Context())
				} else {
					err = acknowledgeByName(c.Context(), conn, names)
				}
				if err == nil {
					inv.Sayf("acknowledged the ambiguous blocks")
				}
				return err
			})
		},
	}
	c.Flags().BoolVar(&all, "all", false, "acknowledge all files")
	return c
}

func acknowledgeByName(ctx context.Context, conn *admin.Conn, names []string) error {
	files, err := findDamaged(ctx, conn, "acknowledge", names, isAmbiguous)
	if err != nil {
		return err
	}
	return conn.AcknowledgeAmbiguous(ctx, inodesOf(files))
}

func isAmbiguous(f *report.DamagedFile) bool { return f.Ambiguous > 0 }

// findDamaged returns the named files. Each must be listed, and meet a condition.
func findDamaged(ctx context.Context, conn *admin.Conn, op string, names []string, meets func(*report.DamagedFile) bool) (files []report.DamagedFile, err error) {
	list, err := conn.Damage(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		i := slices.IndexFunc(list.Files, func(f report.DamagedFile) bool {
			return meets(&f) && (f.Text() == name || name != "" && string(f.Path) == name || f.Image == admin.FullSource(name))
		})
		if i < 0 {
			return nil, cmderr.Hintf(ashlar.E(op, ashlar.NotExist, name, nil), "`ashlar lost blocks` lists the files with unreadable or ambiguous blocks")
		}
		files = append(files, list.Files[i])
	}
	return files, nil
}

func inodesOf(files []report.DamagedFile) (inodes []ashlar.Inode) {
	for _, f := range files {
		inodes = append(inodes, f.Inode)
	}
	return inodes
}

// completeDamaged offers the names of the listed files that meet a condition.
func completeDamaged(inv *command.Invocation, meets func(*report.DamagedFile) bool) cobra.CompletionFunc {
	return inv.Complete(func(ctx context.Context, conn *admin.Conn) (names []string, err error) {
		list, err := conn.Damage(ctx)
		for i := 0; err == nil && i < len(list.Files); i++ {
			if meets(&list.Files[i]) {
				names = append(names, list.Files[i].Text())
			}
		}
		return names, err
	})
}
