package mountcmd

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/tools/mount"
)

// NewMount returns `ashlar mount`.
func NewMount(inv *command.Invocation) *cobra.Command {
	var o mount.Options
	c := &cobra.Command{
		Use:   "mount CLUSTER:VOLUME DIR",
		Short: "mount a volume with FUSE",
		Long: `Mounts a volume on the directory DIR. CLUSTER is a client file or a list of
master addresses. If you write only VOLUME or :VOLUME, the default cluster is
used (see "ashlar --help").

The command returns when the volume is mounted, and a background process then
serves the mount. To stop it, run "umount DIR", or send it SIGTERM or SIGINT.
After a signal, the process unmounts the volume, syncs buffered data and exits.
A second signal ends it immediately. Closed files survive the death of the
process: its watchdog, or the next mount on this machine, finishes writing them.

While the cluster is unreachable, requests wait indefinitely and df shows the
last known values. With the option soft, requests fail after a timeout instead.
The error is ETIMEDOUT, also for buffered writes.

A plain "umount DIR" can return before all written data is on stable storage.
The background process finishes writing and then exits. To make umount wait for
that process, you need the link umount.fuse.ashlar and one of the following:

  - Unmount with "umount -c DIR", as systemd does.
  - Mount with the option _netdev. A plain "umount DIR" then waits too.

If programs are blocked waiting for the cluster, umount reports that the mount
is busy. Run "umount -f DIR" to abort their requests, and then "umount DIR",
which can wait for the cluster. The programs get an error, and data that they
had not closed or synced may be lost.

Three links to ashlar in /sbin let you use the standard mount tools:

  mount.ashlar        handles "mount -t ashlar" and /etc/fstab
  mount.fuse.ashlar   handles "mount -o remount"
  umount.fuse.ashlar  makes umount wait for the mount process

When ashlar is called through these links, it uses the exit statuses of
mount(8): 1 for invalid usage and 32 for a failure. An entry in /etc/fstab looks
like this:

  /etc/ashlar/client.toml:main  /srv/main  ashlar  _netdev  0 0

` + MountOptionsHelp() + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar mount ./try/client.toml:main /mnt
  mount -t ashlar -o soft,timeout=10 10.0.0.1:9500,10.0.0.2:9500:main /mnt`,
		Args: command.Args(2, 2),
		RunE: func(c *cobra.Command, a []string) error {
			o.Device, o.Dir = a[0], a[1]
			return runMount(c.Context(), inv, &o)
		},
	}
	f := c.Flags()
	f.BoolVarP(&o.Foreground, "foreground", "f", false, "stay in the foreground and, without --log, log to standard error")
	f.StringArrayVarP(&o.List, "options", "o", nil, "mount options, as comma-separated `strings` (see above)")
	f.BoolVar(&o.Soft, "soft", false, "fail requests after --timeout instead of waiting indefinitely")
	f.DurationVar(&o.Timeout, "timeout", mount.DefaultTimeout, "time after which a request fails on a soft mount")
	f.DurationVar(&o.ConnectTimeout, "connect-timeout", mount.DefaultConnectTimeout, "time to keep trying to reach the cluster when mounting")
	f.StringVar(&o.Pprof, "pprof", "", "serve Go profiling data on this loopback address")
	f.StringVar(&o.LogFile, "log", "", "write the log to this file instead of the system log")
	f.BoolVar(&o.ReadOnly, "read-only", false, "mount the volume read-only")
	f.BoolVar(&o.Fake, "fake", false, "check the options without mounting")
	f.BoolVar(&o.Sloppy, "sloppy", false, "ignore unknown mount options")
	return c
}

func runMount(ctx context.Context, inv *command.Invocation, o *mount.Options) error {
	o.Cluster, o.Stderr = inv.Cluster, inv.Err
	o.Mounted = func() { inv.Sayf("mounted %s at %s", o.Device, o.Dir) }
	if err := o.Prepare(); err != nil {
		return err
	}
	err := withChildStatus(mount.Run(ctx, o))
	if code := exit.Status(err); o.NoFail() && (code == exit.NotFound || code == exit.Unavailable) {
		command.ReportError(inv, err)
		return nil
	}
	return err
}

// withChildStatus passes on the exit status of a child process that has printed its own error.
func withChildStatus(err error) error {
	var child mount.ChildError
	if errors.As(err, &child) {
		return exit.Error{Code: child.Status, Err: command.ErrReported}
	}
	return err
}

// The exit statuses of mount(8), which its helpers use too.
const (
	mountUsage  = 1
	mountFailed = 32
)

// RunMountHelper runs a call by mount(8) or umount(8) and returns its exit status. ok is false if args
// are no such call.
func RunMountHelper(ctx context.Context, inv *command.Invocation, root *cobra.Command, args []string) (status int, ok bool) {
	daemon := mount.IsDaemon()
	switch {
	case mount.IsUmountHelper(args):
		status = command.ReportError(inv, withChildStatus(mount.UmountHelper(ctx, args[1:], inv.Out, inv.Err)))
	case mount.IsHelper(args):
		root.SetArgs(mount.HelperArgs(args[1:]))
		status = command.ReportError(inv, root.ExecuteContext(ctx))
	default:
		return 0, false
	}
	switch {
	case daemon || status == exit.OK: // the daemon's parent converts the status
		return status, true
	case status == exit.Usage:
		return mountUsage, true
	}
	return mountFailed, true
}
