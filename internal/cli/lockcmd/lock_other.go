//go:build !linux

package lockcmd

import (
	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/command"
)

func newLockRunCmd(*command.Invocation) *cobra.Command  { return command.NeedsLinux("run") }
func newLockCTDBCmd(*command.Invocation) *cobra.Command { return command.NeedsLinux("ctdb") }
