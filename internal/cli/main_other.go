//go:build !linux

package cli

import (
	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/command"
)

func linuxCommands(*command.Invocation) (all []*cobra.Command) {
	for _, name := range []string{"serve", "install", "doctor", "mount", "csi", "dev", "inspect", "nbd"} {
		all = append(all, command.NeedsLinux(name))
	}
	return all
}

func runWatchdog() (status int, ok bool) { return 0, false }
