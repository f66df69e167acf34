package cli

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/node/watchdog"
	"github.com/ashlarfs/ashlar/internal/tools/lockrun"
	"github.com/ashlarfs/ashlar/internal/tools/mount"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

// linuxCommands returns the commands that need FUSE, the servers' access to disks, or Linux process control.
func linuxCommands(g *global) []*cobra.Command {
	return []*cobra.Command{
		newServeCmd(g, newRootCmd), newInstallCmd(g), newDoctorCmd(g),
		newMountCmd(g), newCSICmd(g),
		newDevCmd(g), newInspectCmd(g), newNBDCmd(g),
	}
}

// runWatchdog runs this process as the watchdog of a node, of a mount, of floating addresses or of a job under a lock,
// and returns its exit status. ok is false if the process was not started as a watchdog.
func runWatchdog() (status int, ok bool) {
	var err error
	switch {
	case fusefs.IsGuard():
		err = mount.RunWatchdog()
	case watchdog.IsWatchdog():
		err = watchdog.Run()
	case address.IsGuard():
		err = address.RunGuard()
	case lockrun.IsHolder():
		if err = becomeLockHolder(); err == nil {
			return Run(version), true
		}
		fmt.Fprintln(os.Stderr, "ashlar:", err)
	default:
		return 0, false
	}
	if err != nil {
		return exitFailed, true
	}
	return exitOK, true
}
