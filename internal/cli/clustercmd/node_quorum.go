package clustercmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newNodeForceQuorumCmd(inv *command.Invocation) *cobra.Command {
	var accept bool
	c := &cobra.Command{
		Use: "force-quorum MASTER", Short: "restart the cluster from one surviving master",
		Long: `Restarts a cluster that has permanently lost a majority of its masters. MASTER,
a name or HOST:PORT, becomes the only master. It must be running. Metadata
changes are lost unless it, the log archive or a metadata backup has them. If
the other masters can be started, start them instead: that loses nothing.

Without --accept-data-loss, the command only shows what may be lost, and fails.
It refuses to run if the cluster has a leader, if the masters that respond can
elect one, or if another master that responds has newer metadata.

First start every chunkserver that still has its disks, and make sure that the
lost masters are not running behind a broken network. If one returns later, it
stops being a master as soon as it reaches MASTER.

Afterwards, add masters with "ashlar node add" until you have three.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar node force-quorum n1
  ashlar node force-quorum n1 --accept-data-loss`,
		Args: command.Args(1, 1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: inv.RunAdmin(func(ctx context.Context, conn *admin.Conn, a []string) error {
			return runForceQuorum(ctx, inv, conn, a[0], accept)
		}),
	}
	c.Flags().BoolVar(&accept, "accept-data-loss", false, "restart the cluster, and give up the changes that the master lacks")
	return c
}

func runForceQuorum(ctx context.Context, inv *command.Invocation, a *admin.Conn, master string, accept bool) error {
	plan, err := a.PlanForceQuorum(ctx, master)
	if err != nil {
		return err
	}
	if !inv.JSON {
		printForcedQuorum(inv, plan)
	}
	if accept {
		err := command.WithSteps(inv, func(p admin.StepProgress) (err error) {
			plan, err = a.ForceQuorumWithProgress(ctx, master, p)
			return err
		})
		if err != nil {
			return err
		}
	}
	if inv.JSON {
		if err := command.PrintJSON(inv.Out, plan); err != nil {
			return err
		}
	}
	if !accept {
		return cmderr.Hintf(command.Failf(ashlar.Busy, "the cluster was not restarted, because that may lose data"),
			"if the other masters are permanently lost, run `ashlar node force-quorum %s --accept-data-loss`", master)
	}
	if !inv.JSON {
		inv.Sayf("restarted the cluster with %s as its only master\nnext: run `ashlar metadata changes` to see the affected files, pools and keys, and `ashlar status` to see which masters to add", plan.Master)
	}
	return nil
}

func printForcedQuorum(inv *command.Invocation, p *admin.ForcedQuorum) {
	missing := "none that the responding disks know of and have not archived"
	if p.MissingChanges > 0 {
		missing = fmt.Sprintf("at least %d, which will be lost", p.MissingChanges)
	}
	inv.Sayf("surviving master:     %s\nits last change:      %s\nlater changes:        %s",
		p.Master, p.LastChange.Local().Format(time.DateTime+" MST"), missing)
	if len(p.DroppedMasters) > 0 {
		inv.Sayf("masters to remove:    %s", strings.Join(p.DroppedMasters, ", "))
	}
	if len(p.SilentNodes) > 0 {
		inv.Sayf("silent chunkservers:  %s (start them first if their disks still exist, or the cluster continues without their newer data)", strings.Join(p.SilentNodes, ", "))
	}
	inv.Sayf("Changes that neither %s nor the log archive has are lost. Newer files move to lost+found, deleted files return empty,\n"+
		"and newer renames and settings are undone. All clients lose their locks and unsynced writes.", p.Master)
}
