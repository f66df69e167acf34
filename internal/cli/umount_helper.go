package cli

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

// isUmountHelper tells whether umount(8) runs this program.
func isUmountHelper(args []string) bool {
	return filepath.Base(args[0]) == "umount.fuse.ashlar"
}

// umountHelper does what umount(8) has a helper do, "DIR [-flnrv] [-N NAMESPACE]
// [-t TYPE]": it has umount(8) itself unmount, and returns when the process that served
// the mount has ended. Forced or lazy, or in another namespace, it does not wait.
func umountHelper(ctx context.Context, g *global, args []string) error {
	if len(args) == 0 {
		return usagef("umount.fuse.ashlar DIR is for umount(8)")
	}
	forced, waits := false, true
	for _, a := range args[1:] {
		forced = forced || a == "-f"
		waits = waits && a != "-f" && a != "-l" && a != "-N"
	}
	servers, err := fusefs.ServersOf(args[0])
	if err != nil {
		return err
	}
	defer servers.Close()
	// By its path: umount(8) takes PATH away from helpers.
	c := exec.CommandContext(ctx, "/bin/umount", append([]string{"--internal-only"}, args...)...)
	c.Stdout, c.Stderr = g.Out, g.Err
	err = c.Run()
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit) && forced:
		return hintf(errors.New("programs that use it get errors from now on, and what they had not closed or synced is lost"),
			"end them (`fuser -vm DIR` shows which), then umount DIR")
	case errors.As(err, &exit):
		return exitError{exitFailed, errSaid} // it has told why
	case err != nil || !waits:
		return err
	}
	late := time.AfterFunc(flushPatience, func() {
		fmt.Fprintln(g.Err, "ashlar: unmounted; what was written last is on its way to the cluster")
	})
	defer late.Stop()
	return servers.Wait(ctx)
}
