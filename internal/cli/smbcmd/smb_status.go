package smbcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/smb"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// How long commands wait for gateways to start Samba, and to put a change in force.
const (
	StartMax     = time.Minute
	smbChangeMax = 15 * time.Second
)

func newSMBStatusCmd(inv *command.Invocation) *cobra.Command {
	wait := false
	c := &cobra.Command{
		Use: "status", Short: "show the state of the SMB service on each gateway",
		Long: `Shows the state of the SMB service on each gateway that should run it, and the
cause of any problem. STATE is one of:

  serves   The gateway is serving SMB.
  behind   The gateway has not applied the latest change yet.
  starts   Samba is starting.
  fails    Samba is not working. PROBLEM shows the cause.
  stopped  The gateway is stopped.
  silent   The gateway does not respond.

With -json, the output also has the Samba version of each gateway.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar smb status\n  ashlar smb status --wait -json",
		Args:    command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			done := func(st *smb.Status) bool {
				return !wait || st.Count(smb.Serves) > 0 && st.Count(smb.Behind, smb.Starts, smb.Fails) == 0
			}
			st, err := Await(c.Context(), inv, StartMax, func(_ *admin.Conn, st *smb.Status) bool { return done(st) })
			if err == nil {
				err = printSMB(inv, st)
			}
			if err == nil && !done(st) {
				err = exit.Error{Code: exit.Unavailable, Err: errors.New("not all gateways are serving SMB after one minute; the status above shows their state")}
			}
			return err
		},
	}
	c.Flags().BoolVar(&wait, "wait", false, "wait up to one minute until all running SMB gateways serve, and fail otherwise")
	return c
}

func printSMB(inv *command.Invocation, st *smb.Status) error {
	if inv.JSON {
		return command.PrintJSON(inv.Out, st)
	}
	inv.Sayf(`\\%s in %s`, st.Name, cmp.Or(st.Realm, st.Workgroup))
	t := table.New("gateway", "state", "problem")
	for _, o := range st.Gateways {
		t.Add(table.Ref(table.Gateway, o.Name), table.StateOf(o.State), o.Problem)
	}
	if len(t.Rows) > 0 {
		inv.PrintTable(t)
	}
	sayIfNoSMB(inv, st)
	return nil
}

func sayIfNoSMB(inv *command.Invocation, st *smb.Status) {
	if len(st.Gateways) == 0 && !st.Enabled {
		inv.Sayf("SMB is not enabled on any gateway: run `ashlar smb enable`")
	}
}

// Await returns the status when it is done, or after a time.
func Await(ctx context.Context, inv *command.Invocation, patience time.Duration, done func(*admin.Conn, *smb.Status) bool) (st *smb.Status, err error) {
	err = inv.Admin(func(a *admin.Conn) error {
		for end := time.Now().Add(patience); ; {
			if st, err = smb.ReadStatus(ctx, a, health.Gateways(ctx, a)); err != nil || done(a, st) || time.Now().After(end) {
				return err
			}
			select {
			case <-time.After(command.PollEvery):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
	return st, err
}

// smbInForce waits until no gateway serves the configuration from before a change, and prints the problems of the gateways.
// It fails if one of the checks fails for the status.
func smbInForce(ctx context.Context, inv *command.Invocation, checks ...func(*smb.Status) error) error {
	st, pending, err := awaitSMBChange(ctx, inv)
	for _, check := range checks {
		if err == nil {
			err = check(st)
		}
	}
	if err != nil {
		return err
	}
	for _, o := range st.Gateways {
		if o.Problem != "" {
			fmt.Fprintf(inv.Err, "ashlar: gateway %s: %s\n", o.Name, ashlar.Printable(o.Problem))
		}
	}
	if len(pending) > 0 {
		return cmderr.Hintf(command.Failf(ashlar.Timeout, "the change is stored, but these gateways have not applied it and may still serve clients as before: %s", strings.Join(pending, ", ")),
			"run `ashlar smb status`")
	}
	sayIfNoSMB(inv, st)
	return nil
}

// awaitSMBChange returns the status when all gateways have applied a change, or else the gateways that have not.
func awaitSMBChange(ctx context.Context, inv *command.Invocation) (st *smb.Status, pending []string, err error) {
	var lockErr error
	st, err = Await(ctx, inv, smbChangeMax, func(a *admin.Conn, st *smb.Status) bool {
		var locks []ashlar.LockStatus
		locks, lockErr = a.Locks(ctx)
		pending = st.Unconfirmed(locks)
		return lockErr == nil && len(pending) == 0
	})
	return st, pending, cmp.Or(err, lockErr)
}
