package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

func newNodeForceQuorumCmd(g *global) *cobra.Command {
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

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar node force-quorum n1
  ashlar node force-quorum n1 --accept-data-loss`,
		Args: args(1, 1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, a []string) error {
			return g.admin(func(conn *admin.Conn) error { return runForceQuorum(c.Context(), g, conn, a[0], accept) })
		},
	}
	c.Flags().BoolVar(&accept, "accept-data-loss", false, "restart the cluster, and give up the changes that the master lacks")
	return c
}

func runForceQuorum(ctx context.Context, g *global, a *admin.Conn, master string, accept bool) error {
	plan, err := a.PlanForceQuorum(ctx, master)
	if err != nil {
		return err
	}
	if !g.json {
		printForcedQuorum(g, plan)
	}
	if accept {
		err := withSteps(g, func(p admin.StepProgress) (err error) {
			plan, err = a.ForceQuorumWithProgress(ctx, master, p)
			return err
		})
		if err != nil {
			return err
		}
	}
	if g.json {
		if err := printJSON(g.Out, plan); err != nil {
			return err
		}
	}
	if !accept {
		return hintf(failf(ashlar.Busy, "the cluster was not restarted, because that may lose data"),
			"if the other masters are permanently lost, run `ashlar node force-quorum %s --accept-data-loss`", master)
	}
	if !g.json {
		g.sayf("restarted the cluster with %s as its only master\nnext: run `ashlar metadata changes` to see the affected files, pools and keys, and `ashlar status` to see which masters to add", plan.Master)
	}
	return nil
}

func printForcedQuorum(g *global, p *admin.ForcedQuorum) {
	missing := "none that the responding disks know of and have not archived"
	if p.MissingChanges > 0 {
		missing = fmt.Sprintf("at least %d, which will be lost", p.MissingChanges)
	}
	g.sayf("surviving master:     %s\nits last change:      %s\nlater changes:        %s",
		p.Master, p.LastChange.Local().Format(time.DateTime+" MST"), missing)
	if len(p.DroppedMasters) > 0 {
		g.sayf("masters to remove:    %s", strings.Join(p.DroppedMasters, ", "))
	}
	if len(p.SilentNodes) > 0 {
		g.sayf("silent chunkservers:  %s (start them first if their disks still exist, or the cluster continues without their newer data)", strings.Join(p.SilentNodes, ", "))
	}
	g.sayf("Changes that neither %s nor the log archive has are lost. Newer files move to lost+found, deleted files return empty,\n"+
		"and newer renames and settings are undone. All clients lose their locks and unsynced writes.", p.Master)
}
