package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

const consolePasswordEnv = "ASHLAR_CONSOLE_PASSWORD"

func newConsoleUserCmd(g *global) *cobra.Command {
	return newNoun("user", "who signs in with a password",
		"A user has a password and a role, at the consoles of all nodes and for their metrics.",
		`  ashlar console user add alice --role admin
  ashlar console user list`,
		newConsoleUserAddCmd(g), newConsoleUserSetCmd(g), newConsoleUserListCmd(g), newConsoleUserRemoveCmd(g))
}

func newConsoleUserAddCmd(g *global) *cobra.Command {
	var role, file string
	c := &cobra.Command{
		Use: "add NAME", Short: "add a user, or give one another password",
		Long: fmt.Sprintf(`A password has from %d characters to %d bytes. Who gets another is signed out.

It is read from --password-file, from %s, or from the terminal or
standard input.

`, access.PasswordMin, access.PasswordMax, consolePasswordEnv) + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar console user add alice --role admin
  ashlar console user add prometheus --password-file /etc/prometheus/ashlar.password`,
		Args: args(1, 1), ValidArgsFunction: g.completeConsoleUsers,
		RunE: func(c *cobra.Command, a []string) error {
			r, err := access.ParseRole(role)
			if err != nil && role != "" {
				return err
			}
			password, err := g.readSecret(file, consolePasswordEnv, "password of "+a[0])
			if err != nil {
				return err
			}
			return g.changeAccess(c.Context(), func(ctx context.Context, s access.Store) (string, error) {
				r, err := access.PutUser(ctx, s, a[0], r, strings.TrimPrefix(string(password), "\ufeff"))
				return fmt.Sprintf("%s may sign in as %s", a[0], r), err
			})
		},
	}
	c.Flags().StringVar(&role, "role", "", "viewer, operator or admin (default as before, at first viewer)")
	c.Flags().StringVar(&file, "password-file", "", "file that has the password")
	g.completeFlag(c, "role", cobra.FixedCompletions(consoleRoles, cobra.ShellCompDirectiveNoFileComp))
	return c
}

func newConsoleUserSetCmd(g *global) *cobra.Command {
	var role string
	c := &cobra.Command{
		Use: "set NAME --role ROLE", Short: "give a user another role",
		Long: "It holds at once, also where the user is signed in.\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar console user set alice --role operator
  ashlar console user set bob --role viewer`,
		Args: args(1, 1), ValidArgsFunction: g.completeConsoleUsers,
		RunE: func(c *cobra.Command, a []string) error {
			r, err := access.ParseRole(role)
			if err != nil {
				return hintf(err, "give it by --role")
			}
			return g.changeAccess(c.Context(), func(ctx context.Context, s access.Store) (string, error) {
				return fmt.Sprintf("%s has the role %s", a[0], r), access.SetRole(ctx, s, a[0], r)
			})
		},
	}
	c.Flags().StringVar(&role, "role", "", "viewer, operator or admin")
	g.completeFlag(c, "role", cobra.FixedCompletions(consoleRoles, cobra.ShellCompDirectiveNoFileComp))
	return c
}

func newConsoleUserListCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list users",
		Long: "Lists who has a password, and their roles.\n\n" + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar console user list
  ashlar console user list -json`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.withAccess(c.Context(), func(s *access.State) error {
				infos := []map[string]any{}
				t := table.New("user", "role")
				for _, name := range slices.Sorted(maps.Keys(s.Users)) {
					role := s.Users[name].Role
					infos = append(infos, map[string]any{"name": name, "role": role})
					t.Add(name, role)
				}
				if g.json {
					return printJSON(g.Out, infos)
				}
				g.printTable(t)
				return nil
			})
		},
	}
}

func newConsoleUserRemoveCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Short: "remove a user",
		Long: "Removes a user, who is signed out at once.\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar console user remove alice
  ashlar console user remove prometheus`,
		Args: args(1, 1), ValidArgsFunction: g.completeConsoleUsers,
		RunE: func(c *cobra.Command, a []string) error {
			return g.changeAccess(c.Context(), func(ctx context.Context, s access.Store) (string, error) {
				return a[0] + " is removed", access.RemoveUser(ctx, s, a[0])
			})
		},
	}
}

func (g *global) completeConsoleUsers(c *cobra.Command, a []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), completeTimeout)
	defer cancel()
	if len(a) == 0 {
		_ = g.withAccess(ctx, func(s *access.State) error { // without an answer there is nothing to offer
			names = slices.Sorted(maps.Keys(s.Users))
			return nil
		})
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}
