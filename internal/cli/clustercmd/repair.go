package clustercmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

// NewRepair returns `ashlar repair`.
func NewRepair(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("repair", "show, pause and resume the repair and rebalancing of data",
		`Ashlar automatically copies data between nodes to replace lost replicas, to
resynchronize nodes that return, to empty drained disks, and to rebalance the
disks. Data with the fewest remaining replicas is repaired first.

To limit the bandwidth, use "ashlar pool set --repair-bandwidth".`,
		`  ashlar repair status
  ashlar repair pause default`,
		newRepairStatusCmd(inv), newRepairPauseCmd(inv), newRepairResumeCmd(inv))
}

func newRepairStatusCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "show the progress of repair and rebalancing",
		Long: `Shows the progress of repair and rebalancing in each pool: the number of
placement groups and shard sets that are being copied, the amount copied, and
the amount left. The speed and the remaining time are estimates for all pools
together. REASON is the most urgent purpose: repair, drain or rebalance.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar repair status
  ashlar repair status -json`,
		Args: command.Args(0, 0),
		RunE: inv.RunStatus(func(st *report.Status) error {
			if inv.JSON {
				return command.PrintJSON(inv.Out, repairsOf(st))
			}
			printRepairs(inv, st)
			return nil
		}),
	}
}

// poolRepair is one pool in the JSON output of `repair status`.
type poolRepair struct {
	Pool string `json:"pool"`
	report.Repair
}

func repairsOf(st *report.Status) []poolRepair {
	out := []poolRepair{}
	for _, p := range st.Pools {
		out = append(out, poolRepair{p.Name, p.Repair})
	}
	return out
}

func printRepairs(inv *command.Invocation, st *report.Status) {
	t := table.New("pool", "groups", "copied", "left", "speed", "done in", "limit per node", "repair-after", "shard sets", "reason")
	for _, p := range st.Pools {
		r := p.Repair
		t.Add(
			table.Ref(table.Pool, p.Name), r.Groups, table.Size(r.Done), table.Size(r.Left), table.Rate(r.Rate), timeLeft(r),
			table.Rate(r.Limit), time.Duration(r.After*float64(time.Second)), r.ShardSets, r.Reason,
		)
	}
	inv.PrintTable(t)
}

// timeLeft says when a repair will be done.
func timeLeft(r report.Repair) table.Cell {
	switch {
	case r.Paused:
		return table.Of("paused")
	case !r.Active():
		return table.Seconds(0, "-")
	case r.Time == 0:
		return table.Of("not known yet")
	}
	return table.Seconds(r.Time, "about "+time.Duration(r.Time*float64(time.Second)).Round(time.Second).String())
}

// RepairLine describes the progress of a repair in one line.
func RepairLine(r report.Repair) string {
	limit := fmt.Sprintf("limit %s/s per node; replicas are recreated after %v of absence", config.FormatSize(r.Limit), time.Duration(r.After*float64(time.Second)))
	switch {
	case !r.Active() && r.Paused:
		return "paused; nothing to copy; " + limit
	case !r.Active():
		return "nothing to copy; " + limit
	}
	return fmt.Sprintf("%s, %s copied, %s left at %s/s, done in: %s; %s",
		r.Subject(), config.FormatSize(r.Done), config.FormatSize(r.Left), config.FormatSize(r.Rate), timeLeft(r).Text, limit)
}

func newRepairPauseCmd(inv *command.Invocation) *cobra.Command {
	return repairVerb(inv, "pause", "pause repair and rebalancing",
		`Pauses repair and rebalancing in one pool, or in all pools if you omit POOL.
During the pause, lost replicas are not recreated, returning nodes are not
resynchronized, and drained disks are not emptied. "ashlar status" reports the
pause until you run "ashlar repair resume".`,
		"paused", (*admin.Conn).PauseRepair)
}

func newRepairResumeCmd(inv *command.Invocation) *cobra.Command {
	return repairVerb(inv, "resume", "resume repair and rebalancing",
		`Resumes repair and rebalancing after "ashlar repair pause", in one pool, or in
all pools if you omit POOL.`,
		"running again", (*admin.Conn).ResumeRepair)
}

// repairSwitch pauses or resumes the repair of a pool.
type repairSwitch func(a *admin.Conn, ctx context.Context, pool string) error

func repairVerb(inv *command.Invocation, use, short, long, done string, set repairSwitch) *cobra.Command {
	return &cobra.Command{
		Use: use + " [POOL]", Short: short,
		Long:    long + "\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar repair " + use + " default\n  ashlar repair " + use,
		Args:    command.Args(0, 1),
		RunE: inv.RunAdmin(func(ctx context.Context, ad *admin.Conn, a []string) error {
			return setRepair(ctx, inv, ad, a, done, set)
		}),
	}
}

func setRepair(ctx context.Context, inv *command.Invocation, ad *admin.Conn, pools []string, done string, set repairSwitch) error {
	if len(pools) == 0 {
		st, err := ad.Status(ctx)
		if err != nil {
			return err
		}
		for _, p := range st.Pools {
			pools = append(pools, p.Name)
		}
	}
	for _, name := range pools {
		if err := set(ad, ctx, name); err != nil {
			return cmderr.Hintf(err, "run `ashlar pool list` to see the pools")
		}
		inv.Sayf("repair of pool %s is %s", name, done)
	}
	return nil
}
