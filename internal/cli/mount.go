package cli

import (
	"context"
	"errors"
	"log/slog"
	"log/syslog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/monitor/profile"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

// Time-outs of mounting.
const (
	// mountConnectTimeout is how long a mount waits for the cluster to answer.
	mountConnectTimeout = 60 * time.Second
	// softTimeout is how long a request of a soft mount takes at most.
	softTimeout = 30 * time.Second
	// flushPatience is how long after an unmount data may be on its way before that
	// is said.
	flushPatience = time.Second
	// detachTimeout is how long an unmounted file system that is still in use
	// is served.
	detachTimeout = 5 * time.Second
)

// mountMemory is from how much memory on a mount collects garbage sooner than when
// there is as much of it as is in use, in bytes. With the program itself, of which 30 MiB
// may be in memory, it stays below 256 MiB. GOMEMLIMIT overrides it.
const mountMemory = 192 << 20

// mountOptions are the flags of ashlar mount, which -o sets too.
type mountOptions struct {
	device, dir  string
	foreground   bool
	soft         bool
	timeout      time.Duration
	connect      time.Duration
	pprof        string
	log          string
	list         []string // -o
	fake, sloppy bool     // of mount(8)
	remount      bool
	nofail       bool
	syncNames    bool
	fuse         fusefs.Options
}

func newMountCmd(g *global) *cobra.Command {
	o := mountOptions{timeout: softTimeout, connect: mountConnectTimeout}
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
			o.device, o.dir = a[0], a[1]
			return runMount(c.Context(), g, &o)
		},
	}
	f := c.Flags()
	f.BoolVarP(&o.foreground, "foreground", "f", false, "stay in the foreground and log to standard error")
	f.StringArrayVarP(&o.list, "options", "o", nil, "`strings` of options as mount(8) takes them, see above")
	f.BoolVar(&o.soft, "soft", false, "give up requests after --timeout")
	f.DurationVar(&o.timeout, "timeout", softTimeout, "how long a request of a soft mount may take")
	f.DurationVar(&o.connect, "connect-timeout", mountConnectTimeout, "how long to try to reach the cluster")
	f.StringVar(&o.pprof, "pprof", "", "serve profiles on this loopback address")
	f.StringVar(&o.log, "log", "", "file to log to")
	f.BoolVar(&o.fuse.ReadOnly, "read-only", false, "refuse changes")
	f.BoolVar(&o.fake, "fake", false, "check the options, mount nothing")
	f.BoolVar(&o.sloppy, "sloppy", false, "ignore unknown options")
	return c
}

// splitDevice takes CLUSTER:VOLUME apart.
func splitDevice(s string) (cluster, volume string, err error) {
	k := strings.LastIndexByte(s, ':')
	cluster, volume = s[:max(k, 0)], s[k+1:]
	if volume == "" || strings.Contains(volume, "/") {
		return "", "", usagef("%q: want CLUSTER:VOLUME, such as /etc/ashlar/client.toml:main", s)
	}
	return cluster, volume, nil
}

func runMount(ctx context.Context, g *global, o *mountOptions) error {
	dir, err := filepath.Abs(o.dir)
	if err != nil {
		return err
	}
	o.dir = dir
	if err := o.finish(); err != nil {
		return err
	}
	if o.remount {
		if o.fake {
			return nil
		}
		return fusefs.Remount(o.fuse)
	}
	if err := fusefs.Mountable(o.dir); err != nil {
		return err
	}
	err = mountVolume(ctx, g, o)
	if code := exitOf(err); o.nofail && (code == exitNotFound || code == exitUnavailable) {
		report(g, err)
		return nil
	}
	return err
}

func mountVolume(ctx context.Context, g *global, o *mountOptions) error {
	cluster, volume, err := splitDevice(o.device)
	if err != nil {
		return err
	}
	if cluster == "" {
		cluster = g.cluster
	}
	conf, err := client.LoadConfig(cluster)
	if err != nil {
		return err
	}
	conf.SyncNames = o.syncNames
	if o.fake {
		return nil
	}
	ready := readyPipe()
	if !o.foreground && ready == nil {
		return inBackground(ctx)
	}
	return serveMount(ctx, g, o, conf, volume, ready)
}

// serveMount mounts and serves until it is unmounted or told to stop.
func serveMount(ctx context.Context, g *global, o *mountOptions, conf client.Config, volume string, ready *os.File) error {
	log, err := o.logger(g, ready != nil)
	if err != nil {
		return err
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(mountMemory)
	}
	host, _ := os.Hostname() // "" is good enough
	conf.Name, conf.Logger, conf.Timeout = sessionName(host, o.dir), log, o.fuse.Timeout
	if o.pprof != "" {
		if err := serveProfiles(ctx, o.pprof, log); err != nil {
			return err
		}
	}
	c, fs, m, err := o.mount(ctx, conf, volume)
	if err != nil {
		return err
	}
	unguard, err := m.Guard()
	if err != nil {
		log.Warn("nobody ends what programs wait for should this process be killed", "err", err)
	}
	defer unguard()
	if err := m.Answers(); err != nil {
		return err
	}
	if ready != nil {
		if err := toBackground(ready); err != nil {
			return err
		}
	} else {
		g.sayf("mounted %s at %s", o.device, o.dir)
	}
	gone := make(chan struct{})
	go func() {
		m.Wait()
		close(gone)
	}()
	// The second one ends the process. The first one comes from a machine that shuts
	// down, too, after it has unmounted.
	defer context.AfterFunc(ctx, func() { signal.Reset(syscall.SIGINT, syscall.SIGTERM) })()
	select {
	case <-gone:
	case <-ctx.Done():
		unmount(log, m, gone)
	}
	late := time.AfterFunc(flushPatience, func() {
		log.Warn("unmounted; what was written last waits for the cluster, and is lost if this process is killed, or gets SIGTERM twice", "pid", os.Getpid())
	})
	defer late.Stop()
	err = fs.Sync(context.Background()) // for as long as it takes
	last, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return errors.Join(err, c.Close(last))
}

// sessionName is what the cluster calls a mount: of a long path the end.
func sessionName(host, dir string) string {
	const cut = "..."
	name := host + ":" + dir
	if over := len(name) - ashlar.NameMax; over > 0 {
		name = host + ":" + cut + strings.ToValidUTF8(dir[over+len(cut):], "")
	}
	return name
}

// mount reaches the cluster and mounts.
func (o *mountOptions) mount(ctx context.Context, conf client.Config, volume string) (*client.Client, *file.FS, *fusefs.Mount, error) {
	dctx, cancel := context.WithTimeout(ctx, o.connect)
	defer cancel()
	c, err := client.DialConfig(dctx, conf)
	if err != nil {
		return nil, nil, nil, err
	}
	o.fuse.Logger = conf.Logger
	kernel := fusefs.New(o.fuse)
	fs, err := c.OpenFS(dctx, volume, kernel.Drop)
	if err == nil {
		var m *fusefs.Mount
		if m, err = kernel.Mount(fs); err == nil {
			return c, fs, m, nil
		}
	}
	if cerr := c.Close(dctx); cerr != nil {
		conf.Logger.Warn("session not closed in order", "err", cerr)
	}
	return nil, nil, nil, err
}

// unmount takes the mount away; one that is in use goes on for a while, unseen.
func unmount(log *slog.Logger, m *fusefs.Mount, gone <-chan struct{}) {
	busy, err := m.Unmount()
	if err != nil {
		log.Error("unmount failed", "err", err)
		return
	}
	if busy {
		log.Warn("in use: detached, and served for a little while", "for", detachTimeout)
	}
	t := time.NewTimer(detachTimeout)
	defer t.Stop()
	select {
	case <-gone:
	case <-t.C:
	}
}

// logger logs to a file, to standard error in the foreground, or to the
// system's log.
func (o *mountOptions) logger(g *global, background bool) (*slog.Logger, error) {
	switch {
	case o.log != "":
		f, err := os.OpenFile(o.log, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640)
		if err != nil {
			return nil, err
		}
		return slog.New(slog.NewTextHandler(f, nil)), nil
	case !background:
		return slog.New(slog.NewTextHandler(g.Err, nil)), nil
	}
	w, err := syslog.New(syslog.LOG_DAEMON|syslog.LOG_WARNING, "ashlar-mount")
	if err != nil { // no system log here
		return slog.New(slog.DiscardHandler), nil
	}
	return slog.New(slog.NewTextHandler(w, nil)), nil
}

// serveProfiles serves net/http/pprof on a loopback address.
func serveProfiles(ctx context.Context, addr string, log *slog.Logger) error {
	host, _, err := net.SplitHostPort(addr)
	if ip := net.ParseIP(host); err != nil || host != "localhost" && (ip == nil || !ip.IsLoopback()) {
		return usagef("pprof %q: want a loopback address, such as 127.0.0.1:6061", addr)
	}
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if err != nil {
		return ashlar.E("pprof", ashlar.Busy, addr, err)
	}
	go profile.Serve(ctx, ln, log)
	return nil
}
