//go:build !linux

package command

import (
	"runtime"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// NeedsLinux returns a command that fails with any arguments and says why.
func NeedsLinux(name string) *cobra.Command {
	return &cobra.Command{
		Use: name, Short: "(available only on Linux)",
		DisableFlagParsing: true,
		RunE: func(c *cobra.Command, _ []string) error {
			return cmderr.Hintf(cmderr.Usagef("`%s` is available only on Linux, not on %s", c.CommandPath(), runtime.GOOS),
				"run it on a Linux machine; the administrative commands and `ashlar fs` also work on this system")
		},
	}
}
