package mount

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

// IsUmountHelper reports whether args are a call by umount(8).
func IsUmountHelper(args []string) bool {
	return filepath.Base(args[0]) == "umount.fuse.ashlar"
}

// UmountHelper takes the arguments of an umount helper, "DIR [-flnrv] [-N NAMESPACE] [-t TYPE]". It runs
// umount(8), and then waits until the daemon has synced and exited. With -f, -l or -N it does not wait.
func UmountHelper(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	if len(args) == 0 {
		return cmderr.Usagef("umount.fuse.ashlar is a helper for umount(8); run `umount DIR` instead")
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
	// The path is absolute, because umount(8) runs helpers without PATH.
	c := exec.CommandContext(ctx, "/bin/umount", append([]string{"--internal-only"}, args...)...)
	c.Stdout, c.Stderr = stdout, stderr
	err = c.Run()
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit) && forced:
		return cmderr.Hintf(errors.New("the mount was aborted but is still in use: programs that use it now get errors, and data that they had not closed or synced is lost"),
			"stop those programs (`fuser -vm DIR` lists them), then run `umount DIR` again")
	case errors.As(err, &exit):
		return ChildError{Status: 1}
	case err != nil || !waits:
		return err
	}
	late := time.AfterFunc(syncWarningDelay, func() {
		fmt.Fprintln(stderr, "ashlar: unmounted; waiting for buffered data to be written to the cluster")
	})
	defer late.Stop()
	return servers.Wait(ctx)
}
