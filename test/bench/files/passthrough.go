package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/ashlarfs/ashlar/test/harness"
)

// passthrough is a FUSE file system that does nothing but hand every request to
// a local directory: what a mount's requests cost by themselves. No file system
// in a process of its own can be much faster than it where every operation is a
// request, however good its cluster.
type passthrough struct {
	root  string
	mount *harness.Process
}

// passthroughWord as the first argument makes this program serve such a mount.
const passthroughWord = "passthrough"

func (p *passthrough) name() string { return passthroughWord }
func (p *passthrough) mnt() string  { return filepath.Join(p.root, "mnt") }
func (p *passthrough) dir() string  { return filepath.Join(p.mnt(), "w") }
func (p *passthrough) client() int  { return pid(p.mount) }
func (p *passthrough) stop()        { unmount(p.mnt(), p.mount) }

func (p *passthrough) start(ctx context.Context) error {
	for _, d := range []string{p.mnt(), filepath.Join(p.root, "data", "w")} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return err
		}
	}
	return p.remount(ctx)
}

func (p *passthrough) remount(ctx context.Context) error {
	unmount(p.mnt(), p.mount)
	self, err := os.Executable()
	if err != nil {
		return err
	}
	p.mount, err = daemon(filepath.Join(p.root, "mount.log"), self, passthroughWord, filepath.Join(p.root, "data"), p.mnt())
	if err != nil {
		return err
	}
	return harness.Await(ctx, "mount of "+p.mnt(), func() bool { return harness.IsMountPoint(p.mnt()) })
}

// servePassthrough serves dir at mnt until it is unmounted or told to end.
// Names and attributes are cached for as long as the kernel likes, as under
// leases.
func servePassthrough(dir, mnt string) error {
	root, err := fs.NewLoopbackRoot(dir)
	if err != nil {
		return err
	}
	long := time.Hour
	server, err := fs.Mount(mnt, root, &fs.Options{
		AttrTimeout: &long, EntryTimeout: &long,
		MountOptions: fuse.MountOptions{AllowOther: true, FsName: dir, Name: passthroughWord, MaxWrite: 1 << 20, MaxReadAhead: 1 << 20},
	})
	if err != nil {
		return fmt.Errorf("mount %s: %w", mnt, err)
	}
	end := make(chan os.Signal, 1)
	signal.Notify(end, syscall.SIGTERM, os.Interrupt)
	go func() {
		<-end
		_ = server.Unmount() // if it is in use it is served until it is not
	}()
	server.Wait()
	return nil
}
