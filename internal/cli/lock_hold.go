package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/tools/lockrun"
)

func newLockHoldCmd(g *global) *cobra.Command {
	var o lockOptions
	c := &cobra.Command{
		Use: "hold NAME", Short: "hold a named lock for a script, and convert it on demand",
		Long: `Acquires a lock and holds it until standard input ends, or it is interrupted.
Meanwhile it takes commands from standard input, a line each:

  convert MODE          wait until the lock can be had in another mode; one
                        conversion after the other
  convert MODE VALUE    to one that is no stronger, from PW or EX: write the
                        value block (64 bytes) with it
  release               give it up and end; a conversion that waits is refused

and prints a line for what happens:

  held MODE VALUE       after acquiring and converting; VALUE is quoted, with
                        "invalid" after it if a writer of it was lost
  waits MODE            a conversion waits for others
  wanted MODE           somebody waits for that mode, and this lock is in the way
  refused WHY           a conversion that can not be
  lost                  the lock may be another's soon: stop using what it guards

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable, exitLockLost),
		Example: `  ashlar lock hold config --mode PR
  coproc ashlar lock hold config; read -r held mode value <&${COPROC[0]}`,
		Args:              args(1, 1),
		ValidArgsFunction: g.completeLocks(true),
		RunE:              func(c *cobra.Command, a []string) error { return runLockHold(c.Context(), g, o, a[0]) },
	}
	o.addFlags(g, c)
	return c
}

func runLockHold(ctx context.Context, g *global, o lockOptions, name string) error {
	return g.withLock(ctx, o, name, func(l *client.Lock) error {
		return lockrun.Hold(ctx, l, g.In, func(e lockrun.Event) { printHoldEvent(g, e) })
	})
}

// withLock acquires a named lock in a new session and calls fn.
func (g *global) withLock(ctx context.Context, o lockOptions, name string, fn func(*client.Lock) error) error {
	if _, _, err := o.parse(); err != nil {
		return err
	}
	return g.session(ctx, func(c *client.Client) error {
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
		return exitError{exitLockLost, err}
	}
	return err
}

func printHoldEvent(g *global, e lockrun.Event) {
	if g.json {
		if b, err := json.Marshal(e); err == nil {
			fmt.Fprintf(g.Out, "%s\n", b)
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
	fmt.Fprintln(g.Out, line)
}
