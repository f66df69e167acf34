package cli

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newLostBlocksCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "blocks", Short: "list the files and images that have unreadable or ambiguous blocks",
		Long: `Lists the files, snapshots and images with 4 KiB blocks that Ashlar could not
repair. It changes nothing.

UNREADABLE counts the blocks that have no intact copy on a reachable disk.
AWAITED DISKS names the absent disks that may have such a copy.

AMBIGUOUS counts the blocks that were accepted with mismatched checksums after a
power loss. Each holds either a partial unsynced write or damaged data.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar lost blocks
  ashlar lost blocks -json`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.admin(func(conn *admin.Conn) error {
				list, err := conn.Damage(c.Context())
				if err != nil {
					return err
				}
				if g.json {
					return printJSON(g.Out, list)
				}
				t := table.New("type", "unreadable", "ambiguous", "awaited disks", "name")
				for _, f := range list.Files {
					t.Add(f.Type, f.Unreadable, f.Ambiguous, cmp.Or(diskNumbers(f.Awaits, ","), "-"), f.Text())
				}
				g.printTable(t)
				if list.Incomplete {
					g.sayf("further files are affected; repeat the command later, or search the node logs for their names")
				}
				return nil
			})
		},
	}
}

func newLostAcknowledgeCmd(g *global) *cobra.Command {
	var all bool
	c := &cobra.Command{
		Use: "acknowledge [NAME...]", Short: "end the warning about ambiguous blocks in files",
		Long: `Ends the warning about the ambiguous blocks of some files or images. Give the
names that "ashlar lost blocks" prints, or --all. The files do not change. The
list cannot be recreated, so first verify or restore the files.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar lost acknowledge main:/db/journal
  ashlar lost acknowledge --all`,
		Args: args(0, -1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, names []string) error {
			if all == (len(names) > 0) {
				return usagef("give either the names of files or --all; `ashlar lost blocks` lists the names")
			}
			return g.admin(func(conn *admin.Conn) (err error) {
				if all {
					err = conn.AcknowledgeAllAmbiguous(c.Context())
				} else {
					err = acknowledgeByName(c.Context(), conn, names)
				}
				if err == nil {
					g.sayf("acknowledged the ambiguous blocks")
				}
				return err
			})
		},
	}
	c.Flags().BoolVar(&all, "all", false, "acknowledge all files")
	return c
}

func acknowledgeByName(ctx context.Context, conn *admin.Conn, names []string) error {
	list, err := conn.Damage(ctx)
	if err != nil {
		return err
	}
	var files []ashlar.Inode
	for _, name := range names {
		i := slices.IndexFunc(list.Files, func(f ashlar.DamagedFile) bool {
			return f.Ambiguous > 0 && (f.Text() == name || name != "" && string(f.Path) == name)
		})
		if i < 0 {
			return cmderr.Hintf(ashlar.E("acknowledge", ashlar.NotExist, name, nil), "`ashlar lost blocks` lists the files with ambiguous blocks")
		}
		files = append(files, list.Files[i].Inode)
	}
	return conn.AcknowledgeAmbiguous(ctx, files)
}
