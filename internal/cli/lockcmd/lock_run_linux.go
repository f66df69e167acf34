package lockcmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/tools/lockrun"
)

type lockRunOptions struct {
	lockOptions
	grace time.Duration
}

func newLockRunCmd(inv *command.Invocation) *cobra.Command {
	var o lockRunOptions
	c := &cobra.Command{
		Use: "run NAME [flags] -- COMMAND [ARG]...", Short: "run a command while holding a named lock",
		Long: `Waits for the lock NAME, runs COMMAND, and releases the lock when COMMAND and
its background processes have exited. It does not wait for daemons, which have
their own session. COMMAND gets the lock's name in the environment variable
ASHLAR_LOCK.

ashlar exits with the status of COMMAND. The status is 128 plus the signal
number if a signal ended COMMAND, 127 if COMMAND was not found, and 126 if it
could not be executed.

SIGINT, SIGTERM, SIGHUP and SIGQUIT are forwarded to COMMAND's process group. If
standard input is a terminal, only SIGTERM is forwarded, and only to COMMAND.
When COMMAND ends after a signal, ashlar stops the job: all descendants of
COMMAND, including daemons, get SIGTERM, and after the --grace time SIGKILL.

If ashlar cannot renew the lock with the masters for 3 seconds (the default of
the setting timing.lease), the lock is lost. ashlar then stops the job, and
exits with status 7. It cuts the --grace time to a tenth of timing.lease, so
that the job ends before another client can acquire the lock.

A child process named job-supervisor holds the lock. If either process is
killed, the other kills the job. If both get SIGKILL at once, the kernel kills
only COMMAND itself. In a systemd service, systemd then kills the rest. ashlar
waits for processes that it may not kill, such as those that sudo has started.

` + exit.Help(exit.Failed, exit.Usage, exit.Unavailable, exit.LockLost),
		Example: `  ashlar lock run backup -- tar cf /mnt/main/backup.tar /etc
  ashlar lock run report --mode PR --timeout 0 -- make report`,
		Args: func(c *cobra.Command, a []string) error {
			if at := c.ArgsLenAtDash(); at != 1 || len(a) < 2 {
				return cmderr.Usagef("give one lock name, then --, then the command; usage: %s", c.UseLine())
			}
			return nil
		},
		ValidArgsFunction: completeLocks(inv, true),
		RunE:              func(c *cobra.Command, a []string) error { return runLockRun(c.Context(), inv, o, a[0], a[1:]) },
	}
	o.addFlags(inv, c)
	c.Flags().DurationVar(&o.grace, "grace", 400*time.Millisecond, "time between SIGTERM and SIGKILL when the job is stopped")
	return c
}

// lockHolder is set in the process that holds the lock of "lock run".
var lockHolder *lockrun.Holder

// BecomeLockHolder makes this process continue the command line of its parent, "lock run".
func BecomeLockHolder() (err error) {
	if lockHolder, err = lockrun.NewHolder(); err == nil {
		os.Args = lockHolder.Args
	}
	return err
}

func runLockRun(ctx context.Context, inv *command.Invocation, o lockRunOptions, name string, command []string) error {
	if lockHolder == nil {
		return withLostStatus(withJobStatus(lockrun.Watch(name, inv.Args, inv.In, inv.Out, inv.Err)))
	}
	ctx, cancel := lockHolder.WhileWatched(ctx)
	defer cancel()
	return withLock(ctx, inv, o.lockOptions, name, func(l *client.Lock) error {
		if ctx.Err() != nil {
			return fmt.Errorf("cannot run the command under lock %s: interrupted", name)
		}
		return withJobStatus(lockHolder.Run(l, lockrun.Command{Args: command, Grace: o.grace}))
	})
}

// withJobStatus makes ashlar exit with the status of a child process.
func withJobStatus(status int, err error) error {
	if status != 0 {
		return exit.Error{Code: status, Err: cmp.Or(err, command.ErrReported)}
	}
	return err
}
