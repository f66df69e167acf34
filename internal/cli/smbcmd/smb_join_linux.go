package smbcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/smb"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// administratorFlags adds the flags for a domain administrator's credentials. read fails if they cannot be used here.
func administratorFlags(inv *command.Invocation, c *cobra.Command) (read func(*command.Files) (smb.Administrator, error)) {
	user, password := c.Flags().String("user", "Administrator", "domain account that is allowed to add and remove computers"), passwordFlag(inv, c)
	return func(f *command.Files) (by smb.Administrator, err error) {
		if by.User, err = *user, smb.Here(f.Client.Cluster()); err == nil {
			by.Password, err = password(by.User)
		}
		return by, err
	}
}

// changeDomain has change act in a domain, and gateways then be the server that it leaves.
func changeDomain(ctx context.Context, inv *command.Invocation, done string, change func(*command.Files, *admin.SMBServer) error) error {
	return inv.WithFiles(ctx, func(f *command.Files) error {
		all, err := admin.ReadSMB(ctx, f.Client)
		if err != nil {
			return err
		}
		if err := change(f, &all.Server); err != nil {
			return err
		}
		return changeSMBServer(ctx, inv, all.Server.Name+" "+done+"; run `ashlar smb status --wait` to wait until the gateways are ready again", func(s *admin.SMBServer) {
			s.Realm, s.Workgroup = all.Server.Realm, all.Server.Workgroup
		})
	})
}

func newSMBJoinCmd(inv *command.Invocation) *cobra.Command {
	c := &cobra.Command{
		Use: "join DOMAIN", Short: "join the SMB server to an Active Directory domain",
		Long: `Joins the SMB server to an Active Directory domain. Run the command once, as
root, on any gateway that serves SMB. Samba then restarts on all gateways,
together with winbindd.

Each gateway needs the packages winbind and libnss-winbind, and a DNS resolver
that can resolve the domain. The command does not register the server's name in
DNS, so add those records yourself.

` + passwordHelp + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar smb join ad.example.com --user Administrator\n  ashlar smb join ad.example.com --password-file /root/domain.password",
		Args:    command.Args(1, 1), ValidArgsFunction: cobra.NoFileCompletions,
	}
	read := administratorFlags(inv, c)
	c.RunE = func(c *cobra.Command, a []string) error {
		return changeDomain(c.Context(), inv, "has joined "+a[0], func(f *command.Files, s *admin.SMBServer) error {
			was := s.Realm
			if s.Realm = a[0]; s.Check() != nil || s.Realm == "" {
				return cmderr.Usagef("invalid domain %q: give its DNS name, such as ad.example.com", a[0])
			}
			if was != "" && was != s.Realm {
				return cmderr.Hintf(command.Failf(ashlar.Exist, "cannot join %s: the SMB server is already a member of %s", a[0], was), "run `ashlar smb leave` first")
			}
			by, err := read(f)
			if err == nil {
				s.Workgroup, err = smb.Join(c.Context(), *s, by)
			}
			return err
		})
	}
	return c
}

func newSMBLeaveCmd(inv *command.Invocation) *cobra.Command {
	c := &cobra.Command{
		Use: "leave", Short: "remove the SMB server from its Active Directory domain",
		Long: `Leaves the Active Directory domain and deletes the server's computer account.
Run the command as root on a gateway that serves SMB. Samba then restarts on all
gateways.

` + passwordHelp + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar smb leave --user Administrator\n  ashlar smb leave --keep-account",
		Args:    command.Args(0, 0),
	}
	read := administratorFlags(inv, c)
	keep := c.Flags().Bool("keep-account", false, "leave without contacting the domain, and keep the computer account; works on any Linux machine and needs no password")
	c.RunE = func(c *cobra.Command, _ []string) error {
		return changeDomain(c.Context(), inv, "has left its domain", func(f *command.Files, s *admin.SMBServer) error {
			member := *s
			if member.Realm == "" {
				return command.Failf(ashlar.NotExist, "cannot leave the domain: the SMB server %s is not a member of one", s.Name)
			}
			if s.Realm = ""; *keep {
				return nil
			}
			by, err := read(f)
			if err != nil {
				return err
			}
			return smb.Leave(c.Context(), member, by)
		})
	}
	return c
}
