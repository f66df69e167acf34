package cli

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

const (
	passwordEnv  = "ASHLAR_SMB_PASSWORD"
	passwordHelp = "Without --password-file, the password is read from " + passwordEnv + ", or else\nfrom the terminal or standard input.\n\n"
)

// passwordFlag gives a command what passwordHelp tells of.
func passwordFlag(g *global, c *cobra.Command) (read func(user string) (string, error)) {
	file := c.Flags().String("password-file", "", "read the password from this file")
	return func(user string) (string, error) {
		b, err := g.readSecret(*file, passwordEnv, "password for "+user)
		return string(b), err
	}
}

func newSMBUserCmd(g *global) *cobra.Command {
	return newNoun("user", "manage local SMB users",
		`Manages the users who can log in over SMB without an Active Directory domain.
The cluster stores their SMB passwords.`,
		`  useradd --uid 2001 --shell /usr/sbin/nologin alice   # on each gateway
  ashlar smb user add alice`,
		newSMBUserAddCmd(g), newSMBUserListCmd(g), newSMBUserRemoveCmd(g))
}

func newSMBUserAddCmd(g *global) *cobra.Command {
	c := &cobra.Command{
		Use: "add NAME", Short: "add an SMB user, or change a user's password",
		Long: `Sets the SMB password of the user NAME, and adds the user if necessary. A Unix
account with this name must exist on every gateway, with the same user ID and
groups, unless you give --create-account.

` + passwordHelp + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: "  ashlar smb user add alice\n  ashlar smb user add alice --password-file /root/alice.password",
		Args:    args(1, 1), ValidArgsFunction: g.completeSMB(smbUserNames),
	}
	read := passwordFlag(g, c)
	create := c.Flags().Bool("create-account", false, "let the gateways create the Unix account")
	c.RunE = func(c *cobra.Command, a []string) error {
		password, err := read(a[0])
		if err != nil {
			return err
		}
		return g.admin(func(s *admin.Conn) error {
			secret, err := s.Secret(c.Context())
			if err != nil {
				return err
			}
			hash, err := admin.HashSMBPassword(a[0], password)
			if err == nil && *create {
				err = admin.PutSMBUserAccount(c.Context(), s, secret, a[0], hash, true)
			} else if err == nil {
				err = admin.PutSMBUserHash(c.Context(), s, secret, a[0], hash)
			}
			if err != nil {
				return err
			}
			g.sayf("set the SMB password of %s", a[0])
			return g.smbInForce(c.Context())
		})
	}
	return c
}

func smbUserNames(all *admin.SMB) (names []string) {
	for _, u := range all.Users {
		names = append(names, u.Name)
	}
	return names
}

func newSMBUserListCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the local SMB users",
		Long: `Lists the users who have an SMB password in the cluster. Active Directory users
are not included.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: "  ashlar smb user list\n  ashlar smb user list -json",
		Args:    args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.admin(func(a *admin.Conn) error {
				all, err := admin.ReadSMB(c.Context(), a)
				if err != nil {
					return err
				}
				objects := []map[string]string{}
				t := table.New("name")
				for _, u := range all.Users {
					t.Add(u.Name)
					objects = append(objects, map[string]string{"name": u.Name})
				}
				if g.json {
					return printJSON(g.Out, objects)
				}
				g.printTable(t)
				return nil
			})
		},
	}
}

func newSMBUserRemoveCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Short: "remove an SMB user",
		Long: `Deletes a user's SMB password and privileges, and closes the user's connections.
It also removes the name from the users, "write list" and "admin users" of all
shares, so that a later user with that name does not get those rights.

The user's files remain. So does the Unix account, unless the gateways created it.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: "  ashlar smb user remove alice\n  ashlar --cluster ./try/client.toml smb user remove bob",
		Args:    args(1, 1), ValidArgsFunction: g.completeSMB(smbUserNames),
		RunE: func(c *cobra.Command, a []string) error {
			return g.admin(func(s *admin.Conn) error {
				err := admin.RemoveSMBUser(c.Context(), s, a[0])
				if errors.Is(err, ashlar.NotExist) {
					return hintf(err, "run `ashlar smb user list` to see the users")
				}
				if err != nil {
					return err
				}
				g.sayf("removed SMB user %s", a[0])
				return g.smbInForce(c.Context())
			})
		},
	}
}
