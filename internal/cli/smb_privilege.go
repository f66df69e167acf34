package cli

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

func newSMBPrivilegeCmd(g *global) *cobra.Command {
	return newNoun("privilege", "manage the Windows privileges of SMB users and groups",
		`Manages the Windows privileges that tools such as "robocopy /COPYALL" need to
copy the owners, ACLs and audit lists of files. A privilege applies on every
gateway, in all shares that its user can open.`,
		`  ashlar smb privilege grant alice
  ashlar smb privilege list`,
		newSMBPrivilegeGrantCmd(g), newSMBPrivilegeListCmd(g), newSMBPrivilegeRevokeCmd(g))
}

// completePrivileges offers names for the first argument, and privileges for the others.
func (g *global) completePrivileges(names func(*admin.SMB) []string) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if len(a) > 0 {
			return admin.SMBPrivileges(), cobra.ShellCompDirectiveNoFileComp
		}
		return g.completeSMB(names)(c, a, prefix)
	}
}

func smbGrantNames(all *admin.SMB) (names []string) {
	for _, grant := range all.Grants {
		names = append(names, grant.Name)
	}
	return names
}

func newSMBPrivilegeGrantCmd(g *global) *cobra.Command {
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

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar smb privilege grant alice
  ashlar smb privilege grant '@OFFICE\Domain Admins' SeSecurityPrivilege`,
		Args: args(1, -1), ValidArgsFunction: g.completePrivileges(smbUserNames),
		RunE: func(c *cobra.Command, a []string) error {
			return g.admin(func(s *admin.Conn) error {
				if err := admin.GrantSMBPrivileges(c.Context(), s, a[0], a[1:]...); err != nil {
					return err
				}
				g.sayf("granted the privileges to %s; they apply from the next login", a[0])
				return g.smbInForce(c.Context())
			})
		},
	}
}

func newSMBPrivilegeListCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the users and groups that have Windows privileges",
		Long: `Lists the users and groups that have privileges.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: "  ashlar smb privilege list\n  ashlar smb privilege list -json",
		Args:    args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.admin(func(a *admin.Conn) error {
				all, err := admin.ReadSMB(c.Context(), a)
				if err != nil {
					return err
				}
				if g.json {
					return printJSON(g.Out, append([]admin.SMBGrant{}, all.Grants...))
				}
				t := table.New("name", "privileges")
				for _, grant := range all.Grants {
					t.Add(grant.Name, strings.Join(grant.Privileges, ", "))
				}
				g.printTable(t)
				return nil
			})
		},
	}
}

func newSMBPrivilegeRevokeCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "revoke NAME [PRIVILEGE...]", Short: "revoke Windows privileges from a user or group",
		Long: `Revokes privileges from a user or group. Without PRIVILEGE, it revokes all of
them. The user, or the members of the group, are disconnected.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: "  ashlar smb privilege revoke alice\n  ashlar smb privilege revoke @staff SeRestorePrivilege",
		Args:    args(1, -1), ValidArgsFunction: g.completePrivileges(smbGrantNames),
		RunE: func(c *cobra.Command, a []string) error {
			return g.admin(func(s *admin.Conn) error {
				err := admin.RevokeSMBPrivileges(c.Context(), s, a[0], a[1:]...)
				if errors.Is(err, ashlar.NotExist) {
					return hintf(err, "run `ashlar smb privilege list` to see who has privileges")
				}
				if err != nil {
					return err
				}
				g.sayf("revoked the privileges from %s", a[0])
				return g.smbInForce(c.Context())
			})
		},
	}
}
