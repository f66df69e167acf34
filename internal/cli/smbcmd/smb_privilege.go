package smbcmd

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newSMBPrivilegeCmd(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("privilege", "manage the Windows privileges of SMB users and groups",
		`Manages the Windows privileges that tools such as "robocopy /COPYALL" need to
copy the owners, ACLs and audit lists of files. A privilege applies on every
gateway, in all shares that its user can open.`,
		`  ashlar smb privilege grant alice
  ashlar smb privilege list`,
		newSMBPrivilegeGrantCmd(inv), newSMBPrivilegeListCmd(inv), newSMBPrivilegeRevokeCmd(inv))
}

// completePrivileges offers names for the first argument, and privileges for the others.
func completePrivileges(inv *command.Invocation, names func(*admin.SMB) []string) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if len(a) > 0 {
			return admin.SMBPrivileges(), cobra.ShellCompDirectiveNoFileComp
		}
		return Complete(inv, names)(c, a, prefix)
	}
}

// GrantNames returns the names of the accounts that have privileges.
func GrantNames(all *admin.SMB) (names []string) {
	for _, grant := range all.Grants {
		names = append(names, grant.Name)
	}
	return names
}

func newSMBPrivilegeGrantCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "grant NAME [PRIVILEGE...]", Short: "grant Windows privileges to a user or group",
		Long: `Grants privileges to NAME, which is USER, @GROUP, DOMAIN\USER or @DOMAIN\GROUP.
Without PRIVILEGE, it grants all four. They apply from the user's next login.

  SeBackupPrivilege         Identifies the user to backup programs.
  SeRestorePrivilege        Allows making any user the owner of a file.
  SeSecurityPrivilege       Allows reading and changing audit lists (SACLs).
  SeTakeOwnershipPrivilege  Allows taking the ownership of a file.

A user who can take ownership can gain access to the files of other users.

Unlike Windows, Samba does not let these privileges bypass file permissions. To
copy files that the user may not read or write, also add
--option 'admin users=NAME' to the share.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar smb privilege grant alice
  ashlar smb privilege grant '@OFFICE\Domain Admins' SeSecurityPrivilege`,
		Args: command.Args(1, -1), ValidArgsFunction: completePrivileges(inv, UserNames),
		RunE: inv.RunAdmin(func(ctx context.Context, s *admin.Conn, a []string) error {
			if err := admin.GrantSMBPrivileges(ctx, s, a[0], a[1:]...); err != nil {
				return err
			}
			inv.Sayf("granted the privileges to %s; they apply from the next login", a[0])
			return smbInForce(ctx, inv)
		}),
	}
}

func newSMBPrivilegeListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the users and groups that have Windows privileges",
		Long: `Lists the users and groups that have privileges.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar smb privilege list\n  ashlar smb privilege list -json",
		Args:    command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, _ []string) error {
			all, err := admin.ReadSMB(ctx, a)
			if err != nil {
				return err
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, append([]admin.SMBGrant{}, all.Grants...))
			}
			t := table.New("name", "privileges")
			for _, grant := range all.Grants {
				t.Add(grant.Name, strings.Join(grant.Privileges, ", "))
			}
			inv.PrintTable(t)
			return nil
		}),
	}
}

func newSMBPrivilegeRevokeCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "revoke NAME [PRIVILEGE...]", Short: "revoke Windows privileges from a user or group",
		Long: `Revokes privileges from a user or group. Without PRIVILEGE, it revokes all of
them. The user, or the members of the group, are disconnected.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar smb privilege revoke alice\n  ashlar smb privilege revoke @staff SeRestorePrivilege",
		Args:    command.Args(1, -1), ValidArgsFunction: completePrivileges(inv, GrantNames),
		RunE: inv.RunAdmin(func(ctx context.Context, s *admin.Conn, a []string) error {
			err := admin.RevokeSMBPrivileges(ctx, s, a[0], a[1:]...)
			if errors.Is(err, ashlar.NotExist) {
				return cmderr.Hintf(err, "run `ashlar smb privilege list` to see who has privileges")
			}
			if err != nil {
				return err
			}
			inv.Sayf("revoked the privileges from %s", a[0])
			return smbInForce(ctx, inv)
		}),
	}
}
