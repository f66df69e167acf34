// Package mount is the process behind a FUSE mount: it parses mount options, goes to the background, and
// syncs after the unmount. It also implements the helper protocols of mount(8) and umount(8). Package
// fusefs serves the file system itself.
package mount

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"log/syslog"
	"net"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/monitor/profile"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

const (
	// syncWarningDelay is how long the final sync may take before the user is warned.
	syncWarningDelay = time.Second
	// detachTimeout is how long a detached mount that is still in use is served.
	detachTimeout = 5 * time.Second
	// closeTimeout limits the closing of the session.
	closeTimeout = 10 * time.Second
)

// memoryLimit is the soft memory limit of the Go runtime, unless GOMEMLIMIT is set. With up to 30 MiB for
// the binary, a mount stays below 256 MiB.
const memoryLimit = 192 << 20

// Run mounts a volume, or changes the options of a mount. [Options.Prepare] must have succeeded.
//
// In the foreground, Run serves the mount until it is unmounted or ctx ends. Otherwise it starts this
// program again with the same arguments, and returns when that process has mounted the volume.
func Run(ctx context.Context, o *Options) error {
	if o.remount {
		if o.Fake {
			return nil
		}
		return fusefs.Remount(o.fuse)
	}
	cluster, volume, err := SplitDevice(o.Device)
	if err != nil {
		return err
	}
	conf, err := client.LoadConfig(cmp.Or(cluster, o.Cluster))
	if err != nil || o.Fake {
		return err
	}
	conf.SyncNames = o.syncNames
	ready := readyPipe()
	if !o.Foreground && ready == nil {
		return startDaemon(ctx)
	}
	return serve(ctx, o, conf, volume, ready)
}

// serve mounts the volume and serves it until it is unmounted or ctx ends. ready is nil in the foreground.
func serve(ctx context.Context, o *Options, conf client.Config, volume string, ready *os.File) error {
	log, err := o.logger(ready != nil)
	if err != nil {
		return err
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(memoryLimit)
	}
	host, _ := os.Hostname() // the session name may lack it
	conf.Name, conf.Logger, conf.Timeout = sessionName(host, o.Dir), log, o.fuse.Timeout
	if o.Pprof != "" {
		if err := serveProfiles(ctx, o.Pprof, log); err != nil {
			return err
		}
	}
	m, err := o.mount(ctx, conf, volume)
	if err != nil {
		return err
	}
	task, taskErr := m.spooler.task(o.LogFile)
	unguard, err := m.Guard(task)
	if err = errors.Join(taskErr, err); err != nil {
		log.Warn("cannot start the mount watchdog: if this process is killed, programs that use the mount may hang, and closed files wait for the next mount", "err", err)
	}
	defer unguard()
	if err := m.Answers(); err != nil {
		return err
	}
	if ready == nil {
		o.Mounted()
	} else if err := detach(ready); err != nil {
		return err
	}
	gone := make(chan struct{})
	go func() {
		m.Wait()
		close(gone)
	}()
	// Only a second signal kills the process. A machine that shuts down sends the first one after it has
	// unmounted, while the final sync may still be running.
	defer context.AfterFunc(ctx, func() { signal.Reset(syscall.SIGINT, syscall.SIGTERM) })()
	select {
	case <-gone:
	case <-ctx.Done():
		unmount(log, m.Mount, gone)
	}
	late := time.AfterFunc(syncWarningDelay, func() {
		log.Warn("the volume is unmounted, but buffered data is still being written to the cluster; do not switch this machine off yet", "pid", os.Getpid())
	})
	defer late.Stop()
	err = m.volume.Sync(context.Background()) // without a timeout, which would lose data
	last, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	return errors.Join(err, m.client.Close(last), m.spooler.close())
}

// sessionName returns the name of a mount's session. A long path is shortened at the front.
func sessionName(host, dir string) string {
	const cut = "..."
	name := host + ":" + dir
	if over := len(name) - ashlar.NameMax; over > 0 {
		name = host + ":" + cut + strings.ToValidUTF8(dir[over+len(cut):], "")
	}
	return name
}

// mounted is a mount with everything that serves it.
type mounted struct {
	*fusefs.Mount
	client  *client.Client
	volume  *file.FS
	spooler *spooler
}

// mount opens a session and mounts the volume.
func (o *Options) mount(ctx context.Context, conf client.Config, volume string) (*mounted, error) {
	dctx, cancel := context.WithTimeout(ctx, o.ConnectTimeout)
	defer cancel()
	c, err := client.DialConfig(dctx, conf)
	if err != nil {
		return nil, err
	}
	o.fuse.Logger = conf.Logger
	kernel := fusefs.New(o.fuse)
	m := &mounted{client: c}
	if m.volume, err = plumbing.OpenFS(dctx, c, volume, kernel.Drop); err == nil {
		m.spooler, err = o.startSpooler(ctx, conf, c, m.volume)
	}
	if err == nil {
		if m.Mount, err = kernel.Mount(m.volume); err == nil {
			return m, nil
		}
	}
	if cerr := c.Close(dctx); cerr != nil {
		conf.Logger.Warn("cannot close the session with the masters cleanly", "err", cerr)
	}
	return nil, errors.Join(err, m.spooler.close())
}

// unmount removes the mount. A mount that is in use is detached, and served for up to detachTimeout.
func unmount(log *slog.Logger, m *fusefs.Mount, gone <-chan struct{}) {
	busy, err := m.Unmount()
	if err != nil {
		log.Error("cannot unmount the volume", "err", err)
		return
	}
	if busy {
		log.Warn("the mount is in use, so it was detached (lazy unmount); open files keep working for a limited time", "for", detachTimeout)
	}
	t := time.NewTimer(detachTimeout)
	defer t.Stop()
	select {
	case <-gone:
	case <-t.C:
	}
}

// logger logs to the log file if there is one. The default is Stderr in the foreground and syslog in the
// background.
func (o *Options) logger(background bool) (*slog.Logger, error) {
	switch {
	case o.LogFile != "":
		f, err := os.OpenFile(o.LogFile, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640)
		if err != nil {
			return nil, err
		}
		return slog.New(slog.NewTextHandler(f, nil)), nil
	case !background:
		return slog.New(slog.NewTextHandler(o.Stderr, nil)), nil
	}
	w, err := syslog.New(syslog.LOG_DAEMON|syslog.LOG_WARNING, "ashlar-mount")
	if err != nil { // this machine has no syslog
		return slog.New(slog.DiscardHandler), nil
	}
	return slog.New(slog.NewTextHandler(w, nil)), nil
}

// serveProfiles serves net/http/pprof on a loopback address.
func serveProfiles(ctx context.Context, addr string, log *slog.Logger) error {
	host, _, err := net.SplitHostPort(addr)
	if ip := net.ParseIP(host); err != nil || host != "localhost" && (ip == nil || !ip.IsLoopback()) {
		return cmderr.Usagef("invalid pprof address %q: expected a loopback address such as 127.0.0.1:6061", addr)
	}
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if err != nil {
		return ashlar.E("pprof", ashlar.Busy, addr, err)
	}
	go profile.Serve(ctx, ln, log)
	return nil
}
