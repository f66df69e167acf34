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
		Long: `Waits for the lock NAME, runs COMMAND, and releases the lock when COMMAND exits.
COMMAND gets the lock's name in the environment variable ASHLAR_LOCK. Signals
that would terminate ashlar are forwarded to COMMAND.

ashlar exits with the status of COMMAND. The status is 128 plus the signal
number if a signal ended COMMAND, 127 if COMMAND was not found, and 126 if it
could not be executed.

The lock is lost if no master renews it within timing.lease (3 s by default).
With the default timing, another client can get the lock half a second later at
the earliest. ashlar therefore sends SIGTERM to COMMAND, sends SIGKILL after
--grace, and exits with status 7. If ashlar itself is killed, COMMAND is killed
too.

Child processes of COMMAND receive the same signals. On a terminal, only COMMAND
itself receives them.

` + exits(exitFailed, exitUsage, exitUnavailable, exitLockLost),
		Example: `  ashlar lock run backup -- tar cf /mnt/main/backup.tar /etc
  ashlar lock run report --mode PR --timeout 0 -- make report`,
		Args: func(c *cobra.Command, a []string) error {
			if at := c.ArgsLenAtDash(); at != 1 || len(a) < 2 {
				return usagef("give one lock name, then --, then the command; usage: %s", c.UseLine())
			}
			return nil
		},
		ValidArgsFunction: g.completeLocks(true),
		RunE:              func(c *cobra.Command, a []string) error { return runLockRun(c.Context(), g, o, a[0], a[1:]) },
	}
	o.addFlags(g, c)
	c.Flags().DurationVar(&o.grace, "grace", 400*time.Millisecond, "time between SIGTERM and SIGKILL if the lock is lost")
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
