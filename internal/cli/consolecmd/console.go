package consolecmd

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// NewConsole returns `ashlar console`.
func NewConsole(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("console", "manage access to the web console",
		`By default, every node serves the web console at https://NODE:9425, and each
shows the whole cluster. You sign in with a one-time link, or with a user name
and password.

The viewer role has read-only access. An operator can also run some actions that
cannot lose data, such as drain, scrub, move and snapshot. An admin can run all
console actions.`,
		`  ashlar console login
  ashlar console user add alice --role admin`,
		newConsoleLoginCmd(inv), newConsoleLogoutCmd(inv), newConsoleStatusCmd(inv), inv.WithForceFlag(newConsoleReadOnlyCmd(inv)), newConsoleUserCmd(inv))
}

func newConsoleLoginCmd(inv *command.Invocation) *cobra.Command {
	var role string
	c := &cobra.Command{
		Use: "login [NODE]", Short: "print a one-time sign-in link",
		Long: `Prints a link that signs you in to a node's web console. The link works once and
expires after five minutes. Without NODE, the link opens the console of the
first master that responds.

Without a leader, node names cannot be looked up. Omit NODE then, or give
HOST:PORT with the node's cluster port.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar console login
  ashlar console login n2 --role viewer`,
		Args: command.Args(0, 1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, names []string) error {
			r, err := access.ParseRole(role)
			if err != nil {
				return err
			}
			return inv.Admin(func(a *admin.Conn) error {
				url, err := a.ConsoleLink(c.Context(), append(names, "")[0], command.LoginName(), string(r))
				if err != nil {
					return err
				}
				return inv.PrintResult(map[string]any{"url": url, "role": r, "valid_seconds": access.LinkValid.Seconds()}, "%s", url)
			})
		},
	}
	c.Flags().StringVar(&role, "role", string(access.Admin), "role of the login: viewer, operator or admin")
	inv.CompleteFlag(c, "role", cobra.FixedCompletions(schema.Roles, cobra.ShellCompDirectiveNoFileComp))
	return c
}

// withAccess runs fn with the console's users and logins.
func withAccess(ctx context.Context, inv *command.Invocation, fn func(*access.State) error) error {
	return inv.Admin(func(a *admin.Conn) error {
		s, err := access.Read(ctx, a)
		if err != nil {
			return err
		}
		return fn(s)
	})
}

// changeAccess changes the console's users or logins. fn returns the message to print.
func changeAccess(ctx context.Context, inv *command.Invocation, fn func(context.Context, access.Store) (string, error)) error {
	return inv.Admin(func(c *admin.Conn) error {
		ctx, cancel := context.WithTimeout(ctx, command.CallTimeout)
		defer cancel()
		var store access.Store = c
		if inv.Asks() {
			store = command.CheckedStore(c, access.Read, func(was, now *access.State) error { return inv.Confirm(weakening.ConsoleLockout(was, now)) })
		}
		done, err := fn(ctx, store)
		if errors.Is(err, ashlar.NotExist) {
			return cmderr.Hintf(err, "`ashlar console user list` lists the users, and `ashlar console status` lists the current logins")
		}
		if err == nil {
			inv.Sayf("%s", done)
		}
		return err
	})
}

// loginInfo is one login in the output of `console status`.
type loginInfo struct {
	Name  string      `json:"name"`
	Role  access.Role `json:"role"`
	From  string      `json:"from"`
	Until time.Time   `json:"until"`
}

func newConsoleStatusCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "list the current console logins",
		Long: "Lists the console logins, and shows whether the console is read-only. A login\nthat began without a leader can be missing.\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar console status
  ashlar console status -json`,
		Args: command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, _ []string) error {
			s, err := access.Read(ctx, a)
			if err != nil {
				return err
			}
			if err := s.OmitRevoked(ctx, plumbing.Wire(a).Call); err != nil {
				return err
			}
			infos := []loginInfo{}
			t := table.New("name", "role", "from", "until")
			for _, l := range slices.SortedFunc(maps.Values(s.Logins), func(a, b access.Login) int { return a.Until.Compare(b.Until) }) {
				if l, ok := s.Current(l); ok {
					infos = append(infos, loginInfo{l.Name, l.Role, l.From, l.Until})
					t.Add(l.Name, l.Role, l.From, l.Until.Local().Format(time.DateTime))
				}
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, map[string]any{"read_only": s.ReadOnly, "logins": infos})
			}
			if s.ReadOnly {
				inv.Sayf("the console is read-only; to allow changes: ashlar console read-only off")
			}
			inv.PrintTable(t)
			return nil
		}),
	}
}

func newConsoleLogoutCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "logout NAME", Short: "sign a user out of the console",
		Long: "Ends the console logins that \"ashlar console status\" lists under NAME.\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar console logout alice
  ashlar console logout root@node:n1`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteUsers(inv),
		RunE: func(c *cobra.Command, a []string) error {
			return changeAccess(c.Context(), inv, func(ctx context.Context, s access.Store) (string, error) {
				return a[0] + " is signed out", access.Logout(ctx, s, a[0])
			})
		},
	}
}

func newConsoleReadOnlyCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "read-only on|off", Short: "block or allow changes through the console",
		Long: `Turns read-only mode on or off for the web console on all nodes. In read-only mode, users
can view the cluster but cannot change anything, whatever their role. Only the
command line turns it off, with --force. A node's read_only setting still applies.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar console read-only on
  ashlar console read-only off --force`,
		Args: command.Args(1, 1), ValidArgs: []string{"on", "off"},
		RunE: func(c *cobra.Command, a []string) error {
			if !slices.Contains(c.ValidArgs, a[0]) {
				return cmderr.Usagef("invalid argument %q: use on or off", a[0])
			}
			return changeAccess(c.Context(), inv, func(ctx context.Context, s access.Store) (string, error) {
				was, err := access.Read(ctx, s)
				if err != nil {
					return "", err
				}
				if err := inv.Confirm(weakening.ConsoleReadOnly(was.ReadOnly, a[0] == "on")); err != nil {
					return "", err
				}
				return "read-only is " + a[0], access.SetReadOnly(ctx, s, a[0] == "on")
			})
		},
	}
}
