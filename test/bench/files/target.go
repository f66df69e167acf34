package main

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/ashlarfs/ashlar/test/harness"
)

// self names the column that the others are compared with.
const self = "ashlar"

// previous names the column of the binary that the flag -before selects.
const previous = "previous"

// target is a mounted file system to measure.
type target interface {
	name() string
	start(ctx context.Context) error
	// dir is where the work is done.
	dir() string
	// remount empties the client's caches.
	remount(ctx context.Context) error
	// client is the process that serves the mount, 0 if there is none.
	client() int
	// stop unmounts. Servers that it leaves running end with the PID namespace of the benchmark.
	stop()
}

// pid returns the ID of a process, or 0 if p is nil.
func pid(p *harness.Process) int {
	if p == nil {
		return 0
	}
	return p.PID
}

// unmount takes a mount away and waits for its daemon.
func unmount(dir string, daemon *harness.Process) {
	if harness.IsMountPoint(dir) {
		if syscall.Unmount(dir, 0) != nil {
			_ = syscall.Unmount(dir, syscall.MNT_DETACH)
		}
	}
	daemon.Stop(syscall.SIGTERM)
}

// daemon starts a program that stays in the foreground, and appends its output to a file.
func daemon(logFile string, argv ...string) (*harness.Process, error) {
	return harness.StartProcess(exec.Command(argv[0], argv[1:]...), logFile)
}

// listens reports whether a TCP port of a server accepts connections.
func listens(ip, port string) bool {
	c, err := net.Dial("tcp", net.JoinHostPort(ip, port))
	if err == nil {
		c.Close()
	}
	return err == nil
}

// local is a plain directory.
type local struct{ root string }

func (l *local) name() string                  { return "local" }
func (l *local) dir() string                   { return l.root }
func (l *local) start(context.Context) error   { return os.MkdirAll(l.root, 0o755) }
func (l *local) remount(context.Context) error { return nil }
func (l *local) client() int                   { return 0 }
func (l *local) stop()                         {}

// ashlarTarget is a cluster of three nodes.
type ashlarTarget struct {
	column  string
	bin     string
	root    string
	servers []*harness.Host // nil for the nodes of `ashlar dev up`
	up      *harness.Cluster
	mount   *harness.Process
}

const volume = "bench"

func (a *ashlarTarget) name() string { return a.column }
func (a *ashlarTarget) mnt() string  { return filepath.Join(a.root, "mnt") }
func (a *ashlarTarget) dir() string  { return filepath.Join(a.mnt(), "w") }

func (a *ashlarTarget) start(ctx context.Context) error {
	var err error
	if a.servers == nil {
		a.up, err = harness.Start(ctx, a.bin, filepath.Join(a.root, "cluster"), "--volume", volume, "--replicas", "2")
	} else {
		err = a.startOnServers(ctx)
	}
	if err != nil {
		return err
	}
	if a.column == unencrypted {
		if _, err := a.up.Run(ctx, "trust", "encrypt", "off", "--force"); err != nil {
			return err
		}
	}
	return a.remount(ctx)
}

func (a *ashlarTarget) startOnServers(ctx context.Context) error {
	a.up = &harness.Cluster{Binary: a.bin, Dir: a.root, Hosts: a.servers}
	if err := a.up.Configure(harness.TwoReplicas); err != nil {
		return err
	}
	if err := a.up.StartNodes(ctx); err != nil {
		return err
	}
	_, err := a.up.Run(ctx, "volume", "create", volume)
	return err
}

func (a *ashlarTarget) remount(ctx context.Context) error {
	unmount(a.mnt(), a.mount)
	m, err := a.up.Mount(ctx, volume, a.mnt())
	if err != nil {
		return err
	}
	a.mount = m.Process
	return os.MkdirAll(a.dir(), 0o755)
}

func (a *ashlarTarget) client() int { return pid(a.mount) }

func (a *ashlarTarget) stop() {
	unmount(a.mnt(), a.mount)
	a.up.Stop()
}
