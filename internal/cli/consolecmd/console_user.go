package consolecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
)

// PasswordEnv is the environment variable for a console user's password.
const PasswordEnv = "ASHLAR_CONSOLE_PASSWORD"

func newConsoleUserCmd(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("user", "manage console users and their passwords",
		"Manages the users of the web console. Each account is valid on all nodes,\nboth for the console and for scraping metrics.",
		`  ashlar console user add alice --role admin
  ashlar console user list`,
		newConsoleUserAddCmd(inv), inv.WithForceFlag(newConsoleUserSetCmd(inv)), newConsoleUserListCmd(inv), newConsoleUserRemoveCmd(inv))
}

func newConsoleUserAddCmd(inv *command.Invocation) *cobra.Command {
	var file string
	given := field.Changes{}
	c := &cobra.Command{
		Use: "add NAME", Short: "add a console user",
		Long: fmt.Sprintf(`Adds a user of the web console. To change an existing user, use "ashlar console
user set". A password needs at least %d characters and can have up to %d bytes.

The password is read from --password-file, from the environment variable
%s, or from the terminal or standard input.

`, access.PasswordMin, access.PasswordMax, PasswordEnv) + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar console user add alice --role admin
  ashlar console user add prometheus --password-file /etc/prometheus/ashlar.password`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteUsers(inv),
		RunE: func(c *cobra.Command, a []string) error {
			password, err := inv.ReadSecret(file, PasswordEnv, "password of "+a[0])
			if err != nil {
				return err
			}
			return changeAccess(c.Context(), inv, func(ctx context.Context, s access.Store) (string, error) {
				r, err := access.AddUser(ctx, s, a[0], givenRole(given), string(password))
				if errors.Is(err, ashlar.Exist) {
					err = command.ExistsError("console user "+a[0], nil, "console user set "+a[0])
				}
				return fmt.Sprintf("%s may sign in as %s", a[0], r), err
			})
		},
	}
	inv.AddCreateFlags(c, given, schema.ConsoleUsers.Fields)
	c.Flags().StringVar(&file, "password-file", "", "read the password from this file")
	return c
}

func newConsoleUserSetCmd(inv *command.Invocation) *cobra.Command {
	var file string
	given := field.Changes{}
	c := &cobra.Command{
		Use: "set NAME", Short: "change a console user's role or password",
		Long: `With --role, changes the role of a console user, also for current logins. A
higher role needs --force.

Without --role, or with --password-file, changes the password and signs the user
out. The password is read as for "ashlar console user add".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar console user set alice --role operator --force
  ashlar console user set bob      # asks for the new password`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteUsers(inv),
		RunE: func(c *cobra.Command, a []string) error {
			return runConsoleUserSet(c.Context(), inv, a[0], givenRole(given), file)
		},
	}
	inv.AddSetFlags(c, given, schema.ConsoleUsers.Fields)
	c.Flags().StringVar(&file, "password-file", "", "read the new password from this file")
	return c
}

// givenRole returns the value of --role, or "" without that flag.
func givenRole(given field.Changes) access.Role {
	return schema.ConsoleUsers.Apply(new(schema.ConsoleUser), given).Role
}

func runConsoleUserSet(ctx context.Context, inv *command.Invocation, name string, role access.Role, passwordFile string) error {
	prompt := "new password of " + name
	if role != "" {
		prompt = ""
	}
	password, err := inv.ReadSecret(passwordFile, PasswordEnv, prompt)
	if err != nil {
		return err
	}
	var login access.User
	if len(password) > 0 || role == "" || passwordFile != "" {
		if login, err = access.NewUser(name, string(password)); err != nil {
			return err
		}
	}
	return changeAccess(ctx, inv, func(ctx context.Context, s access.Store) (done string, _ error) {
		err := access.ChangeUser(ctx, s, name, func(u *access.User) error {
			was := u.Role
			u.Role = cmp.Or(role, was)
			if done = fmt.Sprintf("%s has the role %s", name, u.Role); login.Hash != nil {
				u.Salt, u.Hash, done = login.Salt, login.Hash, done+" and a new password"
			}
			return inv.Confirm(weakening.ConsoleRole(name, was, u.Role))
		})
		return done, err
	})
}

func newConsoleUserListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list console users",
		Long: "Lists the users of the web console and their roles.\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar console user list
  ashlar console user list -json`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return withAccess(c.Context(), inv, func(s *access.State) error {
				infos := []map[string]any{}
				t := table.New("user", "role")
				for _, name := range slices.Sorted(maps.Keys(s.Users)) {
					role := s.Users[name].Role
					infos = append(infos, map[string]any{"name": name, "role": role})
					t.Add(name, role)
				}
				if inv.JSON {
					return command.PrintJSON(inv.Out, infos)
				}
				inv.PrintTable(t)
				return nil
			})
		},
	}
}

func newConsoleUserRemoveCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Short: "remove a console user",
		Long: "Removes a user of the web console and signs the user out.\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar console user remove alice
  ashlar console user remove prometheus`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteUsers(inv),
		RunE: func(c *cobra.Command, a []string) error {
			return changeAccess(c.Context(), inv, func(ctx context.Context, s access.Store) (string, error) {
				return a[0] + " is removed", access.RemoveUser(ctx, s, a[0])
			})
		},
	}
}

// CompleteUsers offers the names of the console's users.
func CompleteUsers(inv *command.Invocation) cobra.CompletionFunc {
	return inv.CompleteFirst(func(ctx context.Context, conn *admin.Conn) (names []string, err error) {
		s, err := access.Read(ctx, conn)
		if err != nil {
			return nil, err
		}
		return slices.Sorted(maps.Keys(s.Users)), nil
	})
}
