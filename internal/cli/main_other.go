//go:build !linux

package cli

import (
	"context"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// These commands need FUSE, the servers' access to disks, or Linux process control.

func linuxCommands(*global) (all []*cobra.Command) {
	for _, name := range []string{"serve", "install", "doctor", "mount", "csi", "dev", "inspect", "nbd"} {
		all = append(all, needsLinux(name))
	}
	return all
}

func newLockRunCmd(*global) *cobra.Command  { return needsLinux("run") }
func newLockCTDBCmd(*global) *cobra.Command { return needsLinux("ctdb") }
func newSMBJoinCmd(*global) *cobra.Command  { return needsLinux("join") }
func newSMBLeaveCmd(*global) *cobra.Command { return needsLinux("leave") }
func newSMBUserDirCmd() *cobra.Command {
	return &cobra.Command{Use: "prepare-user-directory", Hidden: true}
}

func newImageAttachCmds(*global) []*cobra.Command {
	return []*cobra.Command{needsLinux("attach"), needsLinux("attachments"), needsLinux("reattach"), needsLinux("detach")}
}

// needsLinux returns a command that fails with any arguments and says why.
func needsLinux(name string) *cobra.Command {
	return &cobra.Command{
		Use: name, Short: "(available only on Linux)",
		DisableFlagParsing: true,
		RunE: func(c *cobra.Command, _ []string) error {
			return cmderr.Hintf(cmderr.Usagef("`%s` is available only on Linux, not on %s", c.CommandPath(), runtime.GOOS),
				"run it on a Linux machine; the administrative commands and `ashlar fs` also work on this system")
		},
	}
}

func runWatchdog() (status int, ok bool) { return 0, false }

func runMountHelper(context.Context, *global, *cobra.Command, []string) (status int, ok bool) {
	return 0, false
}

func locateOnMount(arg, _ string) (cluster, remote string, err error) {
	_, err = needRemote(arg)
	return "", "", err
}
