package smbcmd

import (
	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/smb"
)

func newSMBUserDirCmd() *cobra.Command {
	return &cobra.Command{
		Use: smb.UserDirCommand, Short: "create the directory of a user in a share", Hidden: true,
		Long: `Creates the directory of a user in a share. Samba runs this command on a gateway
when a client connects. Do not run it yourself.

` + exit.Help(exit.OK, exit.Failed, exit.Usage),
		Args: command.Args(smb.UserDirArgs, smb.UserDirArgs),
		RunE: func(c *cobra.Command, a []string) error {
			return smb.PrepareUserDir(c.Context(), [smb.UserDirArgs]string(a))
		},
	}
}
