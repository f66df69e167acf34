package harness

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
)

// Mount is a mounted volume and the process that serves it.
type Mount struct {
	*Process
	Dir string
}

// Mount mounts a volume at dir and waits until the mount is usable. It creates dir and logs to
// dir.log. The flags are those of `ashlar mount`.
func (c *Cluster) Mount(ctx context.Context, volume, dir string, flags ...string) (*Mount, error) {
	m, err := c.StartMount(volume, dir, flags...)
	if err != nil {
		return nil, err
	}
	if err := m.awaitReady(ctx, dir+" is mounted", func() bool { return IsMountPoint(dir) }); err != nil {
		m.Unmount()
		return nil, err
	}
	return m, nil
}

// StartMount is Mount without the wait.
func (c *Cluster) StartMount(volume, dir string, flags ...string) (*Mount, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	args := append(append([]string{"mount", "--foreground"}, flags...), c.ClientFile()+":"+volume, dir)
	// If this program dies, the cluster stops too. The mount must then get SIGKILL, because after
	// SIGTERM it would wait forever to sync its data.
	p, err := StartProcess(c.Command(context.Background(), args...), dir+".log")
	if err != nil {
		return nil, err
	}
	return &Mount{p, dir}, nil
}

// Unmount stops the process gracefully. If the process was killed, Unmount detaches the dead
// mount. Unmount does nothing if m is nil.
func (m *Mount) Unmount() {
	if m == nil {
		return
	}
	m.Stop(syscall.SIGTERM)
	_ = syscall.Unmount(m.Dir, syscall.MNT_DETACH) // The process has usually unmounted.
}

// IsMountPoint reports whether a working file system is mounted at dir.
func IsMountPoint(dir string) bool {
	var here, above syscall.Stat_t
	return syscall.Stat(dir, &here) == nil && syscall.Stat(filepath.Dir(dir), &above) == nil && here.Dev != above.Dev
}
