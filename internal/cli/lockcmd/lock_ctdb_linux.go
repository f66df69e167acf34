package lockcmd

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/tools/lockrun"
)

func newLockCTDBCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "ctdb NAME", Short: "act as the cluster lock helper for CTDB",
		Long: `Acts as a cluster mutex helper for CTDB, as described in ctdb(7): it holds the
named lock NAME on behalf of ctdbd. CTDB then needs no lock file and no mount.
The command holds the lock until it is told to stop, ctdbd exits, or the lock is
lost. Configure it in ctdb.conf:

  [cluster]
      cluster lock = !/usr/bin/ashlar lock ctdb samba

The command prints 0 if it acquired the lock, 1 if another process holds the
lock, and 3 if it cannot determine the state of the lock. ctdbd ignores the exit
status.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable, exit.LockLost),
		Example: `  ashlar lock ctdb samba
  ashlar --cluster 10.0.0.1:9500,10.0.0.2:9500 lock ctdb samba`,
		Args:              command.Args(1, 1),
		ValidArgsFunction: completeLocks(inv, true),
		RunE:              func(c *cobra.Command, a []string) error { return runLockCTDB(c.Context(), inv, a[0]) },
	}
}

func runLockCTDB(ctx context.Context, inv *command.Invocation, name string) error {
	err := lockrun.ServeCTDB(ctx, inv.DialClient, name, inv.Out)
	if errors.Is(err, lockrun.ErrContended) {
		return exit.Error{Code: exit.Unavailable, Err: command.ErrReported} // ctdbd would log a message as unexpected
	}
	return withLostStatus(err)
}
