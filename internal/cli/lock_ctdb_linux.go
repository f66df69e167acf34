package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/tools/lockrun"
)

func newLockCTDBCmd(g *global) *cobra.Command {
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

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable, exitLockLost),
		Example: `  ashlar lock ctdb samba
  ashlar --cluster 10.0.0.1:9500,10.0.0.2:9500 lock ctdb samba`,
		Args:              args(1, 1),
		ValidArgsFunction: g.completeLocks(true),
		RunE:              func(c *cobra.Command, a []string) error { return runLockCTDB(c.Context(), g, a[0]) },
	}
}

func runLockCTDB(ctx context.Context, g *global, name string) error {
	err := lockrun.ServeCTDB(ctx, g.dialClient, name, g.Out)
	if errors.Is(err, lockrun.ErrContended) {
		return exitError{exitUnavailable, errSaid} // ctdbd would log a message as unexpected
	}
	return withLostStatus(err)
}
