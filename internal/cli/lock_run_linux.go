package cli

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/tools/lockrun"
)

type lockRunOptions struct {
	lockOptions
	grace time.Duration
}

func newLockRunCmd(g *global) *cobra.Command {
	var o lockRunOptions
	c := &cobra.Command{
		Use: "run NAME [flags] -- COMMAND [ARG]...", Short: "run a command while holding a named lock",
		Long: `Waits for the lock, runs the command, and gives the lock up when it ends. The
exit status is the command's, 128 and the signal's number if one ended it, 127
if there is no such command, 126 if it can not be run. The command finds the
lock's name in ASHLAR_LOCK. Signals that would end ashlar are passed on to it.

When no master has renewed the lock for the time of a lease (3 s), others may be
given it half a second later at the earliest: the command gets SIGTERM, after
--grace SIGKILL, and the exit status is 7. If ashlar is killed, so is the
command. What it has started is sent the same signals, except on a terminal,
where they go to the command alone.

` + exits(exitFailed, exitUsage, exitUnavailable, exitLockLost),
		Example: `  ashlar lock run backup -- tar cf /mnt/main/backup.tar /etc
  ashlar lock run report --mode PR --timeout 0 -- make report`,
		Args: func(c *cobra.Command, a []string) error {
			if at := c.ArgsLenAtDash(); at != 1 || len(a) < 2 {
				return usagef("usage: %s", c.UseLine())
			}
			return nil
		},
		ValidArgsFunction: g.completeLocks(true),
		RunE:              func(c *cobra.Command, a []string) error { return runLockRun(c.Context(), g, o, a[0], a[1:]) },
	}
	o.addFlags(g, c)
	c.Flags().DurationVar(&o.grace, "grace", 400*time.Millisecond, "from SIGTERM to SIGKILL when the lock is lost")
	return c
}

func runLockRun(ctx context.Context, g *global, o lockRunOptions, name string, command []string) error {
	return g.withLock(ctx, o.lockOptions, name, func(l *client.Lock) error {
		status, err := lockrun.Run(l, lockrun.Command{Args: command, Stdin: g.In, Stdout: g.Out, Stderr: g.Err, Grace: o.grace})
		if status != 0 {
			return exitError{status, cmp.Or(err, errSaid)}
		}
		return err
	})
}
