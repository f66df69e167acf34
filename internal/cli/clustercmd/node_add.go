package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

type nodeAddOptions struct {
	learner bool
	wait    bool
	timeout time.Duration
}

func newNodeAddCmd(inv *command.Invocation) *cobra.Command {
	var o nodeAddOptions
	c := &cobra.Command{
		Use: "add NAME [HOST:PORT]", Short: "add a master to the cluster",
		Long: `Makes a node a master. If NAME is a running chunkserver or gateway, it keeps its
data and starts the master role within seconds. It needs no configuration change
or restart. For a node that is not in the cluster yet, also give its address,
and then install and start it.

The new master copies the metadata from the leader, and then votes, unless you
add --learner. Nodes and clients learn of it automatically. Keep the number of
masters odd: 1, 3 or 5. To promote a learner, add it again without --learner.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar node add n2 --wait
  ashlar node add n4 10.0.0.4:9500
  ashlar node add --learner standby 10.0.0.9:9500`,
		Args: command.Args(1, 2),
		RunE: func(c *cobra.Command, a []string) error {
			addr := ""
			if len(a) == 2 {
				addr = a[1]
				if _, err := config.ParseMaster(a[0] + "=" + addr); err != nil {
					return cmderr.Usagef("%v; %s", err, config.NameRule)
				}
			}
			return inv.Admin(func(conn *admin.Conn) error { return runNodeAdd(c.Context(), inv, conn, o, a[0], addr) })
		},
	}
	c.Flags().BoolVar(&o.learner, "learner", false, "add a non-voting master, which only replicates the metadata")
	c.Flags().BoolVar(&o.wait, "wait", false, "wait until the master has copied the metadata and, unless it is a learner, votes")
	c.Flags().DurationVar(&o.timeout, "timeout", 0, "with --wait: stop waiting after this time (0 means no limit)")
	return c
}

func runNodeAdd(ctx context.Context, inv *command.Invocation, a *admin.Conn, o nodeAddOptions, name, addr string) error {
	all, err := a.Nodes(ctx)
	if err != nil {
		return err
	}
	n, _ := admin.FindNode(all, name)
	switch {
	case n == nil && addr == "":
		return cmderr.Hintf(ashlar.E("node", ashlar.NotExist, name, nil), "for a node that is not in the cluster yet, give its address: `ashlar node add %s HOST:PORT`", name)
	case addr == "":
		addr = n.Addr
	}
	if err := a.AddMaster(ctx, name, addr, o.learner); err != nil {
		return err
	}
	switch {
	case n != nil && n.Master != nil && n.Master.Learner && !o.learner:
		inv.Sayf("master %s votes once it has caught up; `ashlar status` shows its state", name)
	case n != nil && n.Master != nil:
		inv.Sayf("%s is already a master; `ashlar status` shows its state", name)
	case n != nil && n.Addr == addr:
		inv.Sayf("added master %s\nthe node starts the master role automatically; `ashlar status` shows its state", name)
	default:
		inv.Sayf("added master %s\nnext: if the node is not running at %s yet, install and start it", name, addr)
	}
	if !o.learner && (n == nil || n.Master == nil || n.Master.Learner) {
		warnOfExtraVoter(inv.Err, all)
	}
	if !o.wait {
		return nil
	}
	if o.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, o.timeout)
		defer cancel()
	}
	err = a.WaitMasterAdded(ctx, name, o.learner)
	if errors.Is(err, context.DeadlineExceeded) {
		return cmderr.Hintf(command.Failf(ashlar.Timeout, "master %s has not caught up after %v", name, o.timeout), "check that the node is running at %s, and read its log", addr)
	}
	if err == nil {
		inv.Sayf("master %s has caught up", name)
	}
	return err
}

// warnOfExtraVoter warns if the cluster already had enough voters. A sixth is useful while a master is replaced.
func warnOfExtraVoter(w io.Writer, before []admin.Node) {
	voters := 0
	for _, n := range before {
		if n.Master != nil && !n.Master.Learner {
			voters++
		}
	}
	if voters >= config.MastersMax {
		fmt.Fprintf(w, "warning: more than %d voting masters are not supported; remove one with `ashlar node remove NAME --role master`\n", config.MastersMax)
	}
}
