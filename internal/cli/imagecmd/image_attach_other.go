//go:build !linux

package imagecmd

import (
	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/command"
)

func newImageAttachCmds(*command.Invocation) []*cobra.Command {
	return []*cobra.Command{command.NeedsLinux("attach"), command.NeedsLinux("attachments"), command.NeedsLinux("reattach"), command.NeedsLinux("detach")}
}
