package clustercmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

func newLostSalvageCmd(inv *command.Invocation) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "salvage NAME...", Short: "make unreadable blocks readable with the bytes that are left",
		Long: `Gives each unreadable block of some files or images the newest bytes that any
disk still has. These may be damaged, outdated or zeros. This cannot be undone,
and also affects the snapshots and clones that share the blocks. Without --yes,
the command only shows what it would do.

Give the names that "ashlar lost blocks" prints. It then lists the blocks as
ambiguous. A salvage is refused while any disk is out of service.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar lost salvage main:/db/table
  ashlar lost salvage main:/db/table default/vm1 --yes`,
		Args: command.Args(1, -1), ValidArgsFunction: completeDamaged(inv, isUnreadable),
		RunE: inv.RunAdmin(func(ctx context.Context, conn *admin.Conn, names []string) error {
			return salvage(ctx, inv, conn, names, yes)
		}),
	}
	c.Flags().BoolVar(&yes, "yes", false, "confirm that reads may return wrong data")
	return c
}

// salvageResult is the output with -json.
type salvageResult struct {
	Unreadable uint64 `json:"blocks_unreadable"`
	Salvaged   uint64 `json:"blocks_salvaged"`
}

func salvage(ctx context.Context, inv *command.Invocation, conn *admin.Conn, names []string, yes bool) error {
	files, err := findDamaged(ctx, conn, "salvage", names, isUnreadable)
	if err != nil {
		return err
	}
	var result salvageResult
	for _, f := range files {
		if len(f.Awaits) > 0 {
			return cmderr.Hintf(command.Failf(ashlar.Conflict, "cannot salvage %s: an absent disk may have an intact copy: %s", f.Text(), diskNumbers(f.Awaits, ", ")),
				"bring the disk back, or remove it if it is permanently lost")
		}
		result.Unreadable += f.Unreadable
	}
	if !yes {
		return &cmderr.Unconfirmed{
			Err:    command.Failf(ashlar.Conflict, "nothing was changed: %d unreadable blocks would get bytes that may be damaged, outdated or zeros", result.Unreadable),
			Advice: "restore the files from a backup if you have one", Flags: []string{"yes"},
		}
	}
	if result.Salvaged, err = conn.Salvage(ctx, inodesOf(files)); err != nil {
		return err
	}
	return inv.PrintResult(result, "salvaged %d blocks; verify the files, and then run `ashlar lost acknowledge --all`", result.Salvaged)
}

func isUnreadable(f *report.DamagedFile) bool { return f.Unreadable > 0 }
