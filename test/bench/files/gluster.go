package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/ashlarfs/ashlar/test/harness"
)

// gluster is GlusterFS with one volume of two replicas, from the distribution's packages.
type gluster struct {
	root    string
	servers []*harness.Host
	mount   *harness.Process
}

const glusterPort = "24007"

var glusterPrograms = []string{"glusterd", "gluster", "glusterfs"}

func (g *gluster) name() string { return "gluster" }
func (g *gluster) mnt() string  { return filepath.Join(g.root, "mnt") }
func (g *gluster) dir() string  { return filepath.Join(g.mnt(), "w") }

// start runs glusterd on every server. Each server has a brick whose replica is on the next server.
func (g *gluster) start(ctx context.Context) error {
	if err := os.MkdirAll(g.mnt(), 0o755); err != nil {
		return err
	}
	create := []string{"volume", "create", volume, "replica", "2"}
	for i, h := range g.servers {
		if err := g.serve(ctx, h); err != nil {
			return err
		}
		if i > 0 {
			if err := g.cli(ctx, "peer", "probe", h.IP); err != nil {
				return err
			}
		}
		next := g.servers[(i+1)%len(g.servers)]
		create = append(create, h.IP+":"+h.File("brick1"), next.IP+":"+next.File("brick2"))
	}
	// A peer joins some time after the probe has returned.
	if err := harness.Poll(ctx, harness.HangTimeout, func() error { return g.cli(ctx, append(create, "force")...) }); err != nil {
		return err
	}
	if err := g.cli(ctx, "volume", "start", volume); err != nil {
		return err
	}
	return g.remount(ctx)
}

// serve starts glusterd with the distribution's settings, in the server's own directories.
func (g *gluster) serve(ctx context.Context, h *harness.Host) error {
	for _, dir := range []string{h.Overlay("/run") + "/gluster", h.Overlay("/var/log") + "/glusterfs", h.Overlay("/var/lib") + "/glusterd"} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	if _, err := harness.StartProcess(h.Command(context.Background(), "glusterd", "--no-daemon"), h.File("glusterd.log")); err != nil {
		return err
	}
	return harness.Await(ctx, "glusterd", func() bool { return listens(h.IP, glusterPort) })
}

// cli runs a command of the administrator's tool on the first server.
func (g *gluster) cli(ctx context.Context, args ...string) error {
	out, err := g.servers[0].Command(ctx, append([]string{"gluster", "--mode=script"}, args...)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("gluster %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}

func (g *gluster) remount(ctx context.Context) error {
	unmount(g.mnt(), g.mount)
	var err error
	g.mount, err = daemon(filepath.Join(g.root, "mount.log"), "glusterfs", "--no-daemon", "--process-name", "fuse",
		"--volfile-server="+g.servers[0].IP, "--volfile-id="+volume, "-l", filepath.Join(g.root, "mount-own.log"), g.mnt())
	if err != nil {
		return err
	}
	// It mounts before it has found its bricks, and answers with errors then.
	return harness.Await(ctx, "mount of "+g.mnt(), func() bool {
		return harness.IsMountPoint(g.mnt()) && os.MkdirAll(g.dir(), 0o755) == nil
	})
}

func (g *gluster) client() int { return pid(g.mount) }

func (g *gluster) stop() { unmount(g.mnt(), g.mount) }
