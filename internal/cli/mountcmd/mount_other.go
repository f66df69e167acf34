//go:build !linux

package mountcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/command"
)

// RunMountHelper does nothing, because only Linux can mount a volume.
func RunMountHelper(context.Context, *command.Invocation, *cobra.Command, []string) (status int, ok bool) {
	return 0, false
}
