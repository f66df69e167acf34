package network

import (
	"context"
	"fmt"
	"os"
	"slices"
	"syscall"

	"github.com/ashlarfs/ashlar/test/harness"
)

// Enter runs this program again, with additional arguments, in private network, mount and PID
// namespaces. When that process exits, the kernel ends all servers and removes all mounts.
func Enter(ctx context.Context, args ...string) error {
	if err := harness.Missing(harness.Root, "/dev/net/tun", "ip", "unshare"); err != nil {
		return err
	}
	cmd := harness.Isolate(ctx, slices.Concat(os.Args[1:], args)...)
	cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWPID
	return cmd.Run()
}

// Entered reports whether Enter started this process. If so, it mounts a /proc for the PID
// namespace, and an empty /run for the names of the network namespaces.
func Entered() (bool, error) {
	if inside, err := harness.Isolated(); !inside || err != nil {
		return inside, err
	}
	for dir, kind := range map[string]string{"/proc": "proc", "/run": "tmpfs"} {
		if err := syscall.Mount(kind, dir, kind, 0, ""); err != nil {
			return true, fmt.Errorf("cannot mount a private %s: %w", dir, err)
		}
	}
	return true, nil
}
