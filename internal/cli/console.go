package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/user"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
)

func newConsoleCmd(g *global) *cobra.Command {
	return newNoun("console", "manage access to the web console",
		`By default, every node serves the web console at https://NODE:9425, and each
shows the whole cluster. You sign in with a one-time link, or with a user name
and password.

The viewer role has read-only access. An operator can also run some actions that
cannot lose data, such as drain, scrub, move and snapshot. An admin can run all
console actions.`,
		`  ashlar console login
  ashlar console user add alice --role admin`,
		newConsoleLoginCmd(g), newConsoleLogoutCmd(g), newConsoleStatusCmd(g), g.weakens(newConsoleReadOnlyCmd(g)), newConsoleUserCmd(g))
}

var consoleRoles = []string{string(access.Viewer), string(access.Operator), string(access.Admin)}

func newConsoleLoginCmd(g *global) *cobra.Command {
	var role string
	c := &cobra.Command{
		Use: "login [NODE]", Short: "print a one-time sign-in link",
		Long: `Prints a link that signs you in to a node's web console. The link works once and
expires after five minutes. Without NODE, the link opens the console of the
first master that responds.

Without a leader, node names cannot be looked up. Omit NODE then, or give
HOST:PORT with the node's cluster port.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar console login
  ashlar console login n2 --role viewer`,
		Args: args(0, 1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, names []string) error {
			r, err := access.ParseRole(role)
			if err != nil {
				return err
			}
			return g.admin(func(a *admin.Conn) error {
				url, err := a.ConsoleLink(c.Context(), append(names, "")[0], loginName(), string(r))
				if err != nil {
					return err
				}
				if g.json {
					return printJSON(g.Out, map[string]any{"url": url, "role": r, "valid_seconds": access.LinkValid.Seconds()})
				}
				g.sayf("%s", url)
				return nil
			})
		},
	}
	c.Flags().StringVar(&role, "role", string(access.Admin), "role of the login: viewer, operator or admin")
	g.completeFlag(c, "role", cobra.FixedCompletions(consoleRoles, cobra.ShellCompDirectiveNoFileComp))
	return c
}

// loginName returns the name of the user who runs this command, looking through sudo.
func loginName() string {
	if u, err := user.Current(); err == nil {
		return cmp.Or(os.Getenv("SUDO_USER"), u.Username)
	}
	return fmt.Sprint(os.Getuid())
}

// withAccess runs fn with who may use the console.
func (g *global) withAccess(ctx context.Context, fn func(*access.State) error) error {
	return g.admin(func(a *admin.Conn) error {
		s, err := access.Read(ctx, a)
		if err != nil {
			return err
		}
		return fn(s)
	})
}

// changeAccess changes that. fn returns what to say.
func (g *global) changeAccess(ctx context.Context, fn func(context.Context, access.Store) (string, error)) error {
	return g.admin(func(c *admin.Conn) error {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		var store access.Store = c
		if g.asks() {
			store = checked(c, access.Read, func(was, now *access.State) error { return g.confirm(weakening.ConsoleLockout(was, now)) })
		}
		done, err := fn(ctx, store)
		if errors.Is(err, ashlar.NotExist) {
			return hintf(err, "`ashlar console user list` lists the users, and `ashlar console status` lists the current logins")
		}
		if err == nil {
			g.sayf("%s", done)
		}
		return err
	})
}

// loginInfo is what console status prints of a login.
type loginInfo struct {
	Name  string      `json:"name"`
	Role  access.Role `json:"role"`
	From  string      `json:"from"`
	Until time.Time   `json:"until"`
}

func newConsoleStatusCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "list the current console logins",
		Long: "Lists the console logins, and shows whether the console is read-only. A login\nthat began without a leader can be missing.\n\n" + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar console status
  ashlar console status -json`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.admin(func(a *admin.Conn) error {
				s, err := access.Read(c.Context(), a)
				if err != nil {
					return err
				}
				if err := s.OmitRevoked(c.Context(), plumbing.Wire(a).Call); err != nil {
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
				if g.json {
					return printJSON(g.Out, map[string]any{"read_only": s.ReadOnly, "logins": infos})
				}
				if s.ReadOnly {
					g.sayf("the console is read-only; to allow changes: ashlar console read-only off")
				}
				g.printTable(t)
				return nil
			})
		},
	}
}

func newConsoleLogoutCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "logout NAME", Short: "sign a user out of the console",
		Long: "Ends the console logins that \"ashlar console status\" lists under NAME.\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar console logout alice
  ashlar console logout root@node:n1`,
		Args: args(1, 1), ValidArgsFunction: g.completeConsoleUsers,
		RunE: func(c *cobra.Command, a []string) error {
			return g.changeAccess(c.Context(), func(ctx context.Context, s access.Store) (string, error) {
				return a[0] + " is signed out", access.Logout(ctx, s, a[0])
			})
		},
	}
}

func newConsoleReadOnlyCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "read-only on|off", Short: "block or allow changes through the console",
		Long: `Turns read-only mode on or off for the web console on all nodes. In read-only mode, users
can view the cluster but cannot change anything, whatever their role. Only the
command line turns it off, with --force. A node's read_only setting still applies.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar console read-only on
  ashlar console read-only off --force`,
		Args: args(1, 1), ValidArgs: []string{"on", "off"},
		RunE: func(c *cobra.Command, a []string) error {
			if !slices.Contains(c.ValidArgs, a[0]) {
				return usagef("invalid argument %q: use on or off", a[0])
			}
			return g.changeAccess(c.Context(), func(ctx context.Context, s access.Store) (string, error) {
				was, err := access.Read(ctx, s)
				if err != nil {
					return "", err
				}
				if err := g.confirm(weakening.ConsoleReadOnly(was.ReadOnly, a[0] == "on")); err != nil {
					return "", err
				}
				return "read-only is " + a[0], access.SetReadOnly(ctx, s, a[0] == "on")
			})
		},
	}
}
