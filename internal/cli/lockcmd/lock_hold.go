package lockcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/tools/lockrun"
)

func newLockHoldCmd(inv *command.Invocation) *cobra.Command {
	var o lockOptions
	c := &cobra.Command{
		Use: "hold NAME", Short: "hold a named lock under the control of a script",
		Long: `Acquires a named lock, and holds it until standard input ends or the command is
interrupted.

Each lock has a value block: up to 64 bytes that one holder can store for later
holders to read, for example a version number. The value is discarded with the
last holder, so hold the lock in mode NL to keep it.

A script controls the lock by writing these commands to standard input, one per
line:

  convert MODE          Change the lock to MODE, and wait if necessary.
                        Conversions run one at a time.
  convert MODE VALUE    Change the lock to MODE, and store VALUE in the value
                        block. You must hold the lock in mode PW or EX, and
                        MODE must be the same mode or a weaker one.
  release               Release the lock and exit. A waiting conversion is
                        refused.

The command prints one line for each event:

  held MODE VALUE       The lock was acquired or converted. VALUE is the value
                        block, in quotes. The word "invalid" follows if a
                        holder in mode PW or EX failed, so that the value may
                        be out of date.
  waits MODE            A conversion is waiting for other holders.
  wanted MODE           This lock blocks another client that requests MODE.
  refused WHY           A conversion is not possible, for the reason WHY.
  lost                  The lock was lost, and another client may get it soon.
                        Stop using the resource that it protects.

The end of the output also means that the lock is gone. To have a program
stopped when that happens, use "ashlar lock run".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable, exit.LockLost),
		Example: `  ashlar lock hold config --mode PR
  coproc ashlar lock hold config; read -r held mode value <&${COPROC[0]}`,
		Args:              command.Args(1, 1),
		ValidArgsFunction: completeLocks(inv, true),
		RunE:              func(c *cobra.Command, a []string) error { return runLockHold(c.Context(), inv, o, a[0]) },
	}
	o.addFlags(inv, c)
	return c
}

func runLockHold(ctx context.Context, inv *command.Invocation, o lockOptions, name string) error {
	return withLock(ctx, inv, o, name, func(l *client.Lock) error {
		return lockrun.Hold(ctx, l, inv.In, func(e lockrun.Event) { printHoldEvent(inv, e) })
	})
}

// withLock acquires a named lock in a new session and calls fn.
func withLock(ctx context.Context, inv *command.Invocation, o lockOptions, name string, fn func(*client.Lock) error) error {
	if _, _, err := o.parse(); err != nil {
		return err
	}
	return inv.Session(ctx, func(c *client.Client) error {
		l, err := o.acquire(ctx, c, name)
		if err != nil {
			return err
		}
		return withLostStatus(fn(l))
	})
}

// withLostStatus gives the loss of a lock its exit status.
func withLostStatus(err error) error {
	if errors.As(err, new(*lockrun.LostError)) {
		return exit.Error{Code: exit.LockLost, Err: err}
	}
	return err
}

func printHoldEvent(inv *command.Invocation, e lockrun.Event) {
	if inv.JSON {
		if b, err := json.Marshal(e); err == nil {
			fmt.Fprintf(inv.Out, "%s\n", b)
		}
		return
	}
	line := e.Event
	if e.Mode != "" {
		line += " " + e.Mode
	}
	if e.Valid != nil {
		if line += fmt.Sprintf(" %q", e.Value); !*e.Valid {
			line += " invalid"
		}
	}
	if e.Why != "" {
		line += " " + e.Why
	}
	fmt.Fprintln(inv.Out, line)
}
