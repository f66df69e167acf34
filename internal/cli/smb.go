package cli

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
)

func newSMBCmd(g *global) *cobra.Command {
	return newNoun("smb", "have gateways run Samba; its users and its domain",
		`Gateways are one server of SMB together. Each runs the Samba and CTDB of its machine, and
leaves floating addresses to others while they do not answer. What is served: "ashlar share".`,
		`  apt install ./ashlar-smb_*.deb   # on each gateway
  ashlar smb enable --name MYSERVER
  ashlar smb user add alice
  ashlar smb status --wait`,
		newSMBEnableCmd(g), newSMBDisableCmd(g), newSMBStatusCmd(g), newSMBUserCmd(g), newSMBJoinCmd(g), newSMBLeaveCmd(g))
}

func newSMBEnableCmd(g *global) *cobra.Command {
	var name, workgroup string
	c := &cobra.Command{
		Use: "enable", Short: "have all gateways serve SMB",
		Long: `Has all gateways serve SMB, but those whose configuration has [smb] with enabled = false.
Another name or workgroup starts Samba anew everywhere, which closes all files.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: "  ashlar smb enable\n  ashlar smb enable --name MYSERVER --workgroup OFFICE",
		Args:    args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.changeSMBServer(c.Context(), "gateways start Samba; `ashlar smb status --wait` tells when they serve", func(s *admin.SMBServer) {
				s.Enabled, s.Name, s.Workgroup = true, cmp.Or(name, s.Name), cmp.Or(workgroup, s.Workgroup)
			})
		},
	}
	c.Flags().StringVar(&name, "name", "", "of the server, Samba's netbios name (default as before, at first ASHLAR)")
	c.Flags().StringVar(&workgroup, "workgroup", "", "its workgroup (default as before, at first WORKGROUP)")
	return c
}

func newSMBDisableCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "disable", Short: "have them stop",
		Long: "Has gateways stop Samba, but those whose configuration has [smb]. Shares and users are kept.\n\n" +
			exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: "  ashlar smb disable\n  ashlar --cluster ./try/client.toml smb disable",
		Args:    args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.changeSMBServer(c.Context(), "gateways stop Samba", func(s *admin.SMBServer) { s.Enabled = false })
		},
	}
}

func (g *global) changeSMBServer(ctx context.Context, done string, edit func(*admin.SMBServer)) error {
	return g.admin(func(s *admin.Conn) error {
		err := admin.ChangeSMBServer(ctx, s, edit)
		if err == nil {
			g.sayf("%s", done)
		}
		return err
	})
}

// completeSMB offers names for a first argument.
func (g *global) completeSMB(names func(*admin.SMB) []string) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, _ string) (out []string, _ cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(c.Context(), completeTimeout)
		defer cancel()
		_ = g.admin(func(docs *admin.Conn) error { // without an answer there is nothing to offer
			all, err := admin.ReadSMB(ctx, docs)
			if err == nil && len(a) == 0 {
				out = names(all)
			}
			return err
		})
		return out, cobra.ShellCompDirectiveNoFileComp
	}
}
