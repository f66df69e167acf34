package cli

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/devcmd"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/imagecmd"
	"github.com/ashlarfs/ashlar/internal/cli/inspectcmd"
	"github.com/ashlarfs/ashlar/internal/cli/lockcmd"
	"github.com/ashlarfs/ashlar/internal/cli/mountcmd"
	"github.com/ashlarfs/ashlar/internal/cli/servercmd"
	"github.com/ashlarfs/ashlar/internal/cli/versioncmd"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/node/watchdog"
	"github.com/ashlarfs/ashlar/internal/tools/lockrun"
	"github.com/ashlarfs/ashlar/internal/tools/mount"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

// linuxCommands returns the commands that need FUSE, the servers' access to disks, or Linux process control.
func linuxCommands(inv *command.Invocation) []*cobra.Command {
	return []*cobra.Command{
		servercmd.NewServe(inv, NewRoot), servercmd.NewInstall(inv), servercmd.NewDoctor(inv),
		mountcmd.NewMount(inv), mountcmd.NewCSI(inv),
		devcmd.NewDev(inv), inspectcmd.NewInspect(inv), imagecmd.NewNBD(inv),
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
	case address.IsWatchdog():
		err = address.RunWatchdog()
	case lockrun.IsHolder():
		if err = lockcmd.BecomeLockHolder(); err == nil {
			return Run(versioncmd.BuildVersion), true
		}
		fmt.Fprintln(os.Stderr, "ashlar:", err)
	default:
		return 0, false
	}
	if err != nil {
		return exit.Failed, true
	}
	return exit.OK, true
}
