package cli

import (
	"bytes"
	"errors"
	"slices"
	"strings"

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
		newSMBUserAddCmd(g), newSMBUserSetCmd(g), newSMBUserListCmd(g), newSMBUserRemoveCmd(g))
}

func newSMBUserAddCmd(g *global) *cobra.Command {
	return withSMBUser(g, false, &cobra.Command{
		Use: "add NAME", Short: "add an SMB user",
		Long: `Adds the user NAME with an SMB password. A Unix account with this name must
exist on every gateway, with the same user ID and groups, unless you give
--create-account. To change an existing user, use "ashlar smb user set".

` + passwordHelp + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: "  ashlar smb user add alice\n  ashlar smb user add alice --password-file /root/alice.password",
	})
}

func newSMBUserSetCmd(g *global) *cobra.Command {
	return withSMBUser(g, true, &cobra.Command{
		Use: "set NAME", Short: "change the password of an SMB user",
		Long:    "Replaces the SMB password of the user NAME.\n\n" + passwordHelp + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: "  ashlar smb user set alice\n  ashlar smb user set alice --password-file /root/alice.password",
	})
}

// withSMBUser completes a command that stores a new user, or with change an existing user.
func withSMBUser(g *global, change bool, c *cobra.Command) *cobra.Command {
	c.Args, c.ValidArgsFunction = args(1, 1), g.completeSMB(smbUserNames)
	read := passwordFlag(g, c)
	create := c.Flags().Bool("create-account", false, "let the gateways create the Unix account")
	c.RunE = func(c *cobra.Command, a []string) error {
		ctx, name := c.Context(), a[0]
		password, err := read(name)
		if err != nil {
			return err
		}
		hash, err := admin.HashSMBPassword(name, password)
		if err != nil {
			return err
		}
		return g.admin(func(s *admin.Conn) error {
			secret, err := s.Secret(ctx)
			if err != nil {
				return err
			}
			docs := checked(s, admin.ReadSMB, func(was, _ *admin.SMB) error { return checkSMBUser(was.Users, name, change, secret, hash, *create) })
			if *create {
				err = admin.PutSMBUserAccount(ctx, docs, secret, name, hash, true)
			} else {
				err = admin.PutSMBUserHash(ctx, docs, secret, name, hash)
			}
			if err != nil {
				return err
			}
			g.sayf("set the SMB password of %s", name)
			return g.smbInForce(ctx)
		})
	}
	return c
}

// checkSMBUser refuses to change a missing user, and to add a user who exists with other settings.
func checkSMBUser(all []admin.SMBUser, name string, change bool, secret, hash []byte, create bool) error {
	i := slices.IndexFunc(all, func(u admin.SMBUser) bool { return strings.EqualFold(u.Name, name) })
	if i < 0 && change {
		return hintf(ashlar.E("user", ashlar.NotExist, name, nil), "add the user with `ashlar smb user add`")
	}
	if i < 0 || change {
		return nil
	}
	if old, err := all[i].Hash(secret); err != nil || !bytes.Equal(old, hash) || all[i].Name != name || create && !all[i].CreateAccount {
		return errTaken("SMB user "+name, nil, "smb user set "+all[i].Name)
	}
	return nil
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

func smbUserNames(all *admin.SMB) (names []string) {
	for _, u := range all.Users {
		names = append(names, u.Name)
	}
	return names
}
