//go:build !linux

package smbcmd

import (
	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/command"
)

func newSMBJoinCmd(*command.Invocation) *cobra.Command  { return command.NeedsLinux("join") }
func newSMBLeaveCmd(*command.Invocation) *cobra.Command { return command.NeedsLinux("leave") }

func newSMBUserDirCmd() *cobra.Command {
	return &cobra.Command{Use: "prepare-user-directory", Hidden: true}
}
