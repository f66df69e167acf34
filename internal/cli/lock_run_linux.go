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
COMMAND gets the lock's name in the environment variable ASHLAR_LOCK. SIGINT,
SIGTERM, SIGHUP and SIGQUIT are forwarded to COMMAND.

ashlar exits with the status of COMMAND. The status is 128 plus the signal
number if a signal ended COMMAND, 127 if COMMAND was not found, and 126 if it
could not be executed.

ashlar renews the lock with the masters while COMMAND runs. If it cannot do so
for 3 seconds (the default of the setting timing.lease), the lock is lost.
ashlar then stops COMMAND: it sends SIGTERM, waits for the --grace time, sends
SIGKILL, and exits with status 7. Keep --grace short. With the default settings,
another client can acquire the lock as soon as half a second after it is lost.

Signals go to COMMAND's process group. If standard input is a terminal, they go
only to COMMAND, and only SIGTERM is forwarded. If ashlar itself is killed,
COMMAND is killed too, unless it has changed its user or group. Its children
keep running.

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
