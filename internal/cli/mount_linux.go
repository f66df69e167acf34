package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/tools/mount"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

func newMountCmd(g *global) *cobra.Command {
	var o mount.Options
	c := &cobra.Command{
		Use:   "mount CLUSTER:VOLUME DIR",
		Short: "mount a volume",
		Long: `Mounts a volume at a directory. CLUSTER is a client file or a list of master
addresses; without it (":VOLUME", or "VOLUME") the usual cluster is meant. The
command returns when the volume is mounted, and a process in the background
serves it until it is unmounted (umount DIR) or gets SIGTERM or SIGINT: then it
unmounts, syncs and ends; a second signal ends it at once.

A mount waits for a cluster that is away for as long as it takes; with soft,
requests fail after the time-out (ETIMEDOUT, or EIO for buffered data). df tells
what it told last.

After umount DIR the process continues until everything that was written is on stable
storage. Killing it before then may lose data that was not synced. umount -c DIR
waits for the end of the process, as systemd does when it unmounts, and umount DIR of what
was mounted with _netdev. If programs wait for the cluster, umount says that the mount is
busy; umount -f DIR gives up what they wait for: they get an error, and what they had not
closed or synced is lost. Then umount DIR takes the mount away.

As mount.ashlar in /sbin it serves mount -t ashlar and fstab, as mount.fuse.ashlar
mount -o remount, and as umount.fuse.ashlar it has umount wait:

  /etc/ashlar/client.toml:main  /srv/main  ashlar  _netdev  0 0

Then its exit statuses are those of mount(8): 1 for wrong usage, 32 if it failed.

Options for -o, separated by commas:

  ro, rw            read-only or not
  hard, soft        wait for ever, or give up
  timeout=SECONDS   of soft; default 30
  attr_timeout=S    the longest that the kernel keeps attributes, and
  entry_timeout=S   names, without asking this process; they are right for as
                    long as it does, so there is no need to change this
  allow_other       other users may enter (default); noallow_other: they may not
  fsname=TEXT       what df shows; default CLUSTER:VOLUME
  log=FILE          where to log; default the system log
  pprof=ADDRESS     serve profiles on a loopback address
  relatime, noatime, strictatime, nodiratime
                    which reads change access times: the first after a change or
                    in a day (default), none, all, or none of directories
  sync, dirsync     what changes a name or attributes is durable when it returns;
                    otherwise 50 ms later, or after an fsync
  closesync         what was written to a file is durable when close returns
  namesync          as dirsync, but with closesync the attributes that a program
                    gives a file that it makes are durable when it closes that
  nodev, nosuid, noexec, nosymfollow
                    device files, setuid programs and file capabilities, programs,
                    or symbolic links have no effect. nodev and nosuid always hold
                    if it is not root who mounts
  denylinks=FILE    refuse symbolic links whose names match a line of FILE, which
                    holds shell patterns and may change; SMB gateways use this
  nofail            a cluster or volume that is not there is no failure
  remount           change the options ro to nosymfollow of a mount, but for sync
                    and dirsync of names; what else is given stays as it was

Others of mount(8) and ext4(5) are taken and have no effect, such as defaults, user,
x-systemd.automount, acl, discard, data=ordered.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar mount ./try/client.toml:main /mnt
  mount -t ashlar -o soft,timeout=10 10.0.0.1:9500,10.0.0.2:9500:main /mnt`,
		Args: args(2, 2),
		RunE: func(c *cobra.Command, a []string) error {
			o.Device, o.Dir = a[0], a[1]
			return runMount(c.Context(), g, &o)
		},
	}
	f := c.Flags()
	f.BoolVarP(&o.Foreground, "foreground", "f", false, "stay in the foreground and log to standard error")
	f.StringArrayVarP(&o.List, "options", "o", nil, "`strings` of options as mount(8) takes them, see above")
	f.BoolVar(&o.Soft, "soft", false, "give up requests after --timeout")
	f.DurationVar(&o.Timeout, "timeout", mount.DefaultTimeout, "how long a request of a soft mount may take")
	f.DurationVar(&o.ConnectTimeout, "connect-timeout", mount.DefaultConnectTimeout, "how long to try to reach the cluster")
	f.StringVar(&o.Pprof, "pprof", "", "serve profiles on this loopback address")
	f.StringVar(&o.LogFile, "log", "", "file to log to")
	f.BoolVar(&o.ReadOnly, "read-only", false, "refuse changes")
	f.BoolVar(&o.Fake, "fake", false, "check the options, mount nothing")
	f.BoolVar(&o.Sloppy, "sloppy", false, "ignore unknown options")
	return c
}

func runMount(ctx context.Context, g *global, o *mount.Options) error {
	o.Cluster, o.Stderr = g.cluster, g.Err
	o.Mounted = func() { g.sayf("mounted %s at %s", o.Device, o.Dir) }
	if err := o.Prepare(); err != nil {
		return err
	}
	err := withChildStatus(mount.Run(ctx, o))
	if code := exitOf(err); o.NoFail() && (code == exitNotFound || code == exitUnavailable) {
		report(g, err)
		return nil
	}
	return err
}

// withChildStatus passes on the exit status of a child process that has printed its own error.
func withChildStatus(err error) error {
	var child mount.ChildError
	if errors.As(err, &child) {
		return exitError{child.Status, errSaid}
	}
	return err
}

// The exit statuses of mount(8), which its helpers use too.
const (
	mountUsage  = 1
	mountFailed = 32
)

// runMountHelper runs a call by mount(8) or umount(8) and returns its exit status. ok is false if args
// are no such call.
func runMountHelper(ctx context.Context, g *global, root *cobra.Command, args []string) (status int, ok bool) {
	daemon := mount.IsDaemon()
	switch {
	case mount.IsUmountHelper(args):
		status = report(g, withChildStatus(mount.UmountHelper(ctx, args[1:], g.Out, g.Err)))
	case mount.IsHelper(args):
		root.SetArgs(mount.HelperArgs(args[1:]))
		status = report(g, root.ExecuteContext(ctx))
	default:
		return 0, false
	}
	switch {
	case daemon || status == exitOK: // the daemon's parent converts the status
		return status, true
	case status == exitUsage:
		return mountUsage, true
	}
	return mountFailed, true
}

// locateOnMount converts a path on a mounted volume to VOLUME:/path. It also returns the cluster that the
// mount names, if any. usage is the advice for a path in no volume.
func locateOnMount(arg, usage string) (cluster, remote string, err error) {
	source, inside, ok, err := fusefs.Where(arg)
	if err != nil {
		return "", "", err
	}
	if !ok {
		return "", "", usagef("%q is on no mounted Ashlar volume; %s", arg, usage)
	}
	cluster, volume, err := mount.SplitDevice(source)
	if err != nil {
		return "", "", usagef("%q is on a mount that does not name its volume (%q, by -o fsname); write VOLUME:/PATH", arg, source)
	}
	return cluster, volume + ":" + inside, nil
}
