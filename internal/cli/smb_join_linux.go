package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/smb"
)

// administratorFlags gives a command the flags that say who acts in a domain. read refuses where that can not be done.
func administratorFlags(g *global, c *cobra.Command) (read func(*files) (smb.Administrator, error)) {
	user, password := c.Flags().String("user", "Administrator", "who may add and remove computers in the domain"), passwordFlag(g, c)
	return func(f *files) (by smb.Administrator, err error) {
		if by.User, err = *user, smb.Here(f.c.Cluster()); err == nil {
			by.Password, err = password(by.User)
		}
		return by, err
	}
}

// changeDomain has change act in a domain, and gateways then be the server that it leaves.
func (g *global) changeDomain(ctx context.Context, done string, change func(*files, *admin.SMBServer) error) error {
	return g.files(ctx, func(f *files) error {
		all, err := admin.ReadSMB(ctx, f.c)
		if err != nil {
			return err
		}
		if err := change(f, &all.Server); err != nil {
			return err
		}
		return g.changeSMBServer(ctx, all.Server.Name+" "+done+"; `ashlar smb status --wait` tells when gateways serve again", func(s *admin.SMBServer) {
			s.Realm, s.Workgroup = all.Server.Realm, all.Server.Workgroup
		})
	})
}

func newSMBJoinCmd(g *global) *cobra.Command {
	c := &cobra.Command{
		Use: "join DOMAIN", Short: "make the server a member of Active Directory",
		Long: `Joins a domain, once for all gateways: run it as root on one that serves SMB. Samba starts anew
everywhere, with winbindd. Each gateway needs the packages winbind and libnss-winbind, and a
resolver that knows the domain. The server's name is not put into the DNS.

` + passwordHelp + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: "  ashlar smb join ad.example.com --user Administrator\n  ashlar smb join ad.example.com --password-file /root/domain.password",
		Args:    args(1, 1), ValidArgsFunction: cobra.NoFileCompletions,
	}
	read := administratorFlags(g, c)
	c.RunE = func(c *cobra.Command, a []string) error {
		return g.changeDomain(c.Context(), "has joined "+a[0], func(f *files, s *admin.SMBServer) error {
			was := s.Realm
			if s.Realm = a[0]; s.Check() != nil || s.Realm == "" {
				return usagef("domain %q: want its name in the DNS, such as ad.example.com", a[0])
			}
			if was != "" && was != s.Realm {
				return hintf(ashlar.E("join", ashlar.Exist, a[0], errors.New("the server is in "+was)), "`ashlar smb leave` first")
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

func newSMBLeaveCmd(g *global) *cobra.Command {
	c := &cobra.Command{
		Use: "leave", Short: "leave the domain",
		Long: `Removes the server's account from its domain: run it as root on a gateway that serves SMB.
Samba starts anew everywhere.

` + passwordHelp + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: "  ashlar smb leave --user Administrator\n  ashlar smb leave --keep-account",
		Args:    args(0, 0),
	}
	read := administratorFlags(g, c)
	keep := c.Flags().Bool("keep-account", false, "do not ask the domain: works anywhere, and without a password")
	c.RunE = func(c *cobra.Command, _ []string) error {
		return g.changeDomain(c.Context(), "has left its domain", func(f *files, s *admin.SMBServer) error {
			member := *s
			if member.Realm == "" {
				return ashlar.E("leave", ashlar.NotExist, s.Name, errors.New("it is in no domain"))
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
