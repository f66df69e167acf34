package smbcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/smb"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

const (
	// PasswordEnv is the environment variable for the password of an SMB user.
	PasswordEnv  = "ASHLAR_SMB_PASSWORD"
	passwordHelp = "Without --password-file, the password is read from " + PasswordEnv + ", or else\nfrom the terminal or standard input.\n\n"
)

// passwordFlag adds the flag that passwordHelp describes.
func passwordFlag(inv *command.Invocation, c *cobra.Command) (read func(user string) (string, error)) {
	file := c.Flags().String("password-file", "", "read the password from this file")
	return func(user string) (string, error) {
		b, err := inv.ReadSecret(*file, PasswordEnv, "password for "+user)
		return string(b), err
	}
}

func newSMBUserCmd(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("user", "manage local SMB users",
		`Manages the users who can log in over SMB without an Active Directory domain.
The cluster stores their SMB passwords.`,
		`  ashlar smb user add alice
  ashlar smb user list`,
		newSMBUserAddCmd(inv), newSMBUserSetCmd(inv), newSMBUserListCmd(inv), newSMBUserRemoveCmd(inv))
}

func newSMBUserAddCmd(inv *command.Invocation) *cobra.Command {
	return withSMBUser(inv, false, &cobra.Command{
		Use: "add NAME", Short: "add an SMB user",
		Long: `Adds the user NAME with an SMB password. To change an existing user, use
"ashlar smb user set".

If the gateways have a Unix account with this name, the user gets it. It must
have the same user ID and groups on all of them. Otherwise the gateways create
an account. While no gateway serves SMB, only a gateway or the console can tell
which case applies. Elsewhere, give --create-account for a user without one.

` + passwordHelp + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar smb user add alice\n  ashlar smb user add alice --password-file /root/alice.password",
	})
}

func newSMBUserSetCmd(inv *command.Invocation) *cobra.Command {
	return withSMBUser(inv, true, &cobra.Command{
		Use: "set NAME", Short: "change the password of an SMB user",
		Long:    "Replaces the SMB password of the user NAME.\n\n" + passwordHelp + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar smb user set alice\n  ashlar smb user set alice --password-file /root/alice.password",
	})
}

// withSMBUser completes a command that stores a new user, or with change an existing user.
func withSMBUser(inv *command.Invocation, change bool, c *cobra.Command) *cobra.Command {
	c.Args, c.ValidArgsFunction = command.Args(1, 1), Complete(inv, UserNames)
	read := passwordFlag(inv, c)
	given := field.Changes{}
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
		u := &smbUserChange{inv: inv, name: name, hash: hash, change: change, create: schema.SMBUsers.New(given).CreateAccount}
		u.explicit = given.Has("create-account")
		u.automatic = !change && !u.explicit
		return inv.Admin(func(s *admin.Conn) error { return u.run(ctx, s) })
	}
	inv.AddCreateFlags(c, given, schema.SMBUsers.Fields)
	return c
}

// smbUserChange adds an SMB user, or with change sets the password of an existing user.
type smbUserChange struct {
	inv            *command.Invocation
	name           string
	hash           []byte
	change, create bool
	explicit       bool // the user has given a value for create
	automatic      bool // a new user gets an account if the gateways have none
	added          bool
}

func (u *smbUserChange) run(ctx context.Context, a *admin.Conn) error {
	inv := u.inv
	accounts, err := ReadAccounts(ctx, inv, a)
	if err != nil {
		return err
	}
	st, err := smb.ReadStatus(ctx, a, health.Gateways(ctx, a))
	if err != nil {
		return err
	}
	u.automatic = u.automatic && accounts.User(u.name) == nil // the ID of an existing user never changes by itself
	if u.automatic && accounts.local != nil && st.Count(smb.Serves, smb.Behind) == 0 {
		account, err := accounts.LookUp(ctx, u.name)
		if u.create = account == nil; err != nil {
			return err
		}
	}
	if err := u.store(ctx, a); err != nil {
		return err
	}
	if u.added && !mentionsUser(accounts.SMB, u.name) { // the removal would also change those settings
		inv.OnUndo("smb user remove", []string{u.name})
	}
	if u.automatic && u.added && !u.create { // the gateways now report whether they know the name
		st, pending, err := awaitSMBChange(ctx, inv)
		if u.create = err == nil && len(pending) == 0 && st.CheckUser(u.name) != nil; u.create {
			u.change = true
			err = u.store(ctx, a)
		}
		if err != nil {
			return err
		}
	}
	inv.Sayf("set the SMB password of %s", u.name)
	return smbInForce(ctx, inv, func(st *smb.Status) error {
		if err := st.CheckUser(u.name); err != nil && u.create {
			return fmt.Errorf("the user is stored, but cannot log in yet: %w", err)
		}
		return nil
	})
}

func (u *smbUserChange) store(ctx context.Context, a *admin.Conn) error {
	secret, err := a.Secret(ctx)
	if err != nil {
		return err
	}
	docs := command.CheckedStore(a, admin.ReadSMB, func(was, now *admin.SMB) error {
		u.added = len(now.Users) > len(was.Users)
		return u.check(was.Users, secret)
	})
	if u.setsAccount() {
		return admin.PutSMBUserAccount(ctx, docs, secret, u.name, u.hash, u.create)
	}
	return admin.PutSMBUserHash(ctx, docs, secret, u.name, u.hash)
}

// mentionsUser reports whether a share or a privilege may name a user.
func mentionsUser(all *admin.SMB, name string) bool {
	return slices.ContainsFunc(all.Grants, func(g admin.SMBGrant) bool { return strings.EqualFold(g.Name, name) }) ||
		slices.ContainsFunc(all.Shares, func(s admin.Share) bool {
			return containsFold(s.Users, name) || strings.Contains(strings.ToLower(s.Options["admin users"]+" "+s.Options["write list"]), strings.ToLower(name))
		})
}

// setsAccount reports whether the change decides if the gateways create the user's Unix account.
func (u *smbUserChange) setsAccount() bool { return u.create || u.explicit }

// check refuses to change a missing user, and to add a user who exists with other settings.
func (u *smbUserChange) check(all []admin.SMBUser, secret []byte) error {
	i := slices.IndexFunc(all, func(o admin.SMBUser) bool { return strings.EqualFold(o.Name, u.name) })
	if i < 0 && u.change {
		return cmderr.Hintf(ashlar.E("user", ashlar.NotExist, u.name, nil), "add the user with `ashlar smb user add`")
	}
	if i < 0 || u.change {
		return nil
	}
	if old, err := all[i].Hash(secret); err != nil || !bytes.Equal(old, u.hash) || all[i].Name != u.name || u.setsAccount() && u.create != all[i].CreateAccount {
		return command.ExistsError("SMB user "+u.name, nil, "smb user set "+all[i].Name)
	}
	return nil
}

func newSMBUserListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the local SMB users",
		Long: `Lists the users who have an SMB password in the cluster. Active Directory users
are not included.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar smb user list\n  ashlar smb user list -json",
		Args:    command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, _ []string) error {
			all, err := admin.ReadSMB(ctx, a)
			if err != nil {
				return err
			}
			objects := []map[string]string{}
			t := table.New("name")
			for _, u := range all.Users {
				t.Add(u.Name)
				objects = append(objects, map[string]string{"name": u.Name})
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, objects)
			}
			inv.PrintTable(t)
			return nil
		}),
	}
}

func newSMBUserRemoveCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Short: "remove an SMB user",
		Long: `Deletes a user's SMB password and privileges, and closes the user's connections.
It also removes the name from the users, "write list" and "admin users" of all
shares, so that a later user with that name does not get those rights.

The user's files remain. So does the Unix account, unless the gateways created it.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar smb user remove alice\n  ashlar --cluster ./try/client.toml smb user remove bob",
		Args:    command.Args(1, 1), ValidArgsFunction: Complete(inv, UserNames),
		RunE: inv.RunAdmin(func(ctx context.Context, s *admin.Conn, a []string) error {
			err := admin.RemoveSMBUser(ctx, s, a[0])
			if errors.Is(err, ashlar.NotExist) {
				return cmderr.Hintf(err, "run `ashlar smb user list` to see the users")
			}
			if err != nil {
				return err
			}
			inv.Sayf("removed SMB user %s", a[0])
			return smbInForce(ctx, inv)
		}),
	}
}

// UserNames returns the names of the local SMB users.
func UserNames(all *admin.SMB) (names []string) {
	for _, u := range all.Users {
		names = append(names, u.Name)
	}
	return names
}
