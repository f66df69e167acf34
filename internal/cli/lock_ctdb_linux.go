package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/tools/lockrun"
)

func newLockCTDBCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "ctdb NAME", Short: "be CTDB's helper for its cluster lock",
		Long: `Takes a named lock for ctdbd and holds it until it is told to end, ctdbd is gone,
or the lock is lost: a mutex helper, as ctdb(7) calls it. In ctdb.conf:

  [cluster]
      cluster lock = !/usr/bin/ashlar lock ctdb samba

It prints 0 when the lock is held, 1 when somebody else holds it, 3 when that can
not be told; ctdbd does not look at the exit status. No file and no mount is
needed.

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
