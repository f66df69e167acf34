package cli

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

const (
	passwordEnv  = "ASHLAR_SMB_PASSWORD"
	passwordHelp = "The password is read from --password-file, from " + passwordEnv + ", or from the terminal\nor standard input.\n\n"
)

// passwordFlag gives a command what passwordHelp tells of.
func passwordFlag(g *global, c *cobra.Command) (read func(user string) (string, error)) {
	file := c.Flags().String("password-file", "", "file that has the password")
	return func(user string) (string, error) {
		b, err := g.readSecret(*file, passwordEnv, "password of "+user)
		return strings.TrimPrefix(string(b), "\ufeff"), err
	}
}

func newSMBUserCmd(g *global) *cobra.Command {
	return newNoun("user", "who may log in without a domain",
		`A user is an account that every gateway's machine has, with the same number and groups, and a
password for SMB, which the cluster keeps.`,
		`  useradd --uid 2001 --shell /usr/sbin/nologin alice   # on each gateway
  ashlar smb user add alice`,
		newSMBUserAddCmd(g), newSMBUserListCmd(g), newSMBUserRemoveCmd(g))
}

func newSMBUserAddCmd(g *global) *cobra.Command {
	c := &cobra.Command{
		Use: "add NAME", Short: "give an account a password, or another",
		Long:    passwordHelp + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: "  ashlar smb user add alice\n  ashlar smb user add alice --password-file /root/alice.password",
		Args:    args(1, 1), ValidArgsFunction: g.completeSMB(smbUserNames),
	}
	read := passwordFlag(g, c)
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
			if err := admin.PutSMBUser(c.Context(), s, secret, a[0], password); err != nil {
				return err
			}
			g.sayf("the password of %s is kept", a[0])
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
		Use: "list", Short: "list users",
		Long:    "Lists who has a password. Those of a domain are not among them.\n\n" + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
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
		Use: "remove NAME", Short: "let a user log in no more",
		Long:    "Forgets a password and ends the connections of its user. Account and files stay.\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: "  ashlar smb user remove alice\n  ashlar --cluster ./try/client.toml smb user remove bob",
		Args:    args(1, 1), ValidArgsFunction: g.completeSMB(smbUserNames),
		RunE: func(c *cobra.Command, a []string) error {
			return g.admin(func(s *admin.Conn) error {
				err := admin.RemoveSMBUser(c.Context(), s, a[0])
				if errors.Is(err, ashlar.NotExist) {
					return hintf(err, "`ashlar smb user list` shows the users there are")
				}
				if err != nil {
					return err
				}
				g.sayf("%s can log in no more", a[0])
				return g.smbInForce(c.Context())
			})
		},
	}
}
