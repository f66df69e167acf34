package smbcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
)

// NewSMB returns `ashlar smb`.
func NewSMB(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("smb", "manage the SMB service, its users and its domain membership",
		`Manages the SMB service. Each SMB gateway runs its machine's Samba and CTDB, and
together the gateways appear as one SMB server. If Samba or CTDB stops
responding on a gateway, its floating addresses move to healthy gateways, if
any.

To choose the directories to serve, see "ashlar share".`,
		`  apt install ./ashlar-smb_*.deb   # on each gateway
  ashlar smb enable --name MYSERVER
  ashlar smb user add alice
  ashlar smb status --wait`,
		newSMBEnableCmd(inv), newSMBDisableCmd(inv), newSMBStatusCmd(inv), newSMBUserCmd(inv), newSMBPrivilegeCmd(inv),
		newSMBJoinCmd(inv), newSMBLeaveCmd(inv), newSMBUserDirCmd())
}

func newSMBEnableCmd(inv *command.Invocation) *cobra.Command {
	given := field.Changes{}
	c := &cobra.Command{
		Use: "enable", Short: "start the SMB service on the gateways",
		Long: `Starts Samba on all gateways, except gateways that have enabled = false in the
[smb] section of their ashlar.toml. Install the package ashlar-smb on each
gateway first.

Changing the server name or workgroup restarts Samba on all gateways, which
closes all open files. A domain member cannot change them.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar smb enable\n  ashlar smb enable --name MYSERVER --workgroup OFFICE",
		Args:    command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return changeSMBServer(c.Context(), inv, "the gateways are starting Samba; run `ashlar smb status --wait` to wait until they are ready", func(s *admin.SMBServer) {
				*s = schema.SMBServers.Apply(&schema.SMB{SMBServer: *s}, given).SMBServer
				s.Enabled = true
			})
		},
	}
	inv.AddCreateFlags(c, given, schema.SMBServers.Fields)
	return c
}

func newSMBDisableCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "disable", Short: "stop the SMB service on the gateways",
		Long: `Stops Samba on all gateways, which disconnects their SMB clients. Gateways that
have an [smb] section in their ashlar.toml ignore this command. Shares and users
are kept.

` +
			exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar smb disable\n  ashlar --cluster ./try/client.toml smb disable",
		Args:    command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return changeSMBServer(c.Context(), inv, "the gateways are stopping Samba", func(s *admin.SMBServer) { s.Enabled = false })
		},
	}
}

func changeSMBServer(ctx context.Context, inv *command.Invocation, done string, edit func(*admin.SMBServer)) error {
	return inv.Admin(func(s *admin.Conn) error {
		started := false
		err := s.ConfigureSMB(ctx, func(server *admin.SMBServer) {
			was := server.Enabled
			edit(server)
			started = server.Enabled && !was
		})
		if err == nil && started {
			inv.OnUndo("smb disable", nil)
		}
		if err == nil {
			inv.Sayf("%s", done)
		}
		return err
	})
}

// Complete offers names for a first argument.
func Complete(inv *command.Invocation, names func(*admin.SMB) []string) cobra.CompletionFunc {
	return inv.CompleteFirst(func(ctx context.Context, conn *admin.Conn) ([]string, error) {
		all, err := admin.ReadSMB(ctx, conn)
		if err != nil {
			return nil, err
		}
		return names(all), nil
	})
}
