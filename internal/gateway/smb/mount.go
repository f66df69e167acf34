//go:build linux

package smb

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"
)

// mount is a volume as smbd sees it.
type mount struct {
	*child
	dir    string
	view   string
	asking singleflight.Group
}

// mountVolume returns when a volume is mounted. The mount has the same name at all gateways, as fileid requires. With
// namesync and closesync, data that a client considers saved survives a failure of the gateway. (Samba's module commit
// hides errors.)
func mountVolume(ctx context.Context, volume string) (*mount, error) {
	m := &mount{dir: filepath.Join(volumesDir, volume), view: filepath.Join(viewsDir, volume)}
	detach(m.view)
	detach(m.dir)
	err := errors.Join(os.MkdirAll(m.dir, 0), os.MkdirAll(m.view, 0))
	if err != nil {
		return nil, err
	}
	options := "namesync,closesync,quotamove,keepstreams,nosuid,nodev,denylinks=" + deniedLinksFile(volume) + ",fsname=ashlar:" + volume
	m.child, err = spawn("the mount of volume "+volume, syscall.SIGTERM, os.Stderr,
		selfLink, "mount", "--foreground", "-o", options, clientFile+":"+volume, m.dir)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, toolMax)
	defer cancel()
	if err = await(ctx, m.ended, m.answers); err == nil {
		err = m.bindView()
	}
	if err != nil {
		m.stop()
		return nil, err
	}
	return m, nil
}

// bindView shows the volume read-only, for previous versions: Samba 4.17 leaves it to the file system to
// refuse writes to them.
func (m *mount) bindView() error {
	err := unix.Mount(m.dir, m.view, "", unix.MS_BIND, "")
	if err == nil {
		err = unix.Mount("", m.view, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV, "")
	}
	return os.NewSyscallError("mount "+m.view, err)
}

// answers asks what a mount answers even while the cluster is away.
func (m *mount) answers(ctx context.Context) error {
	select {
	case r := <-m.asking.DoChan("", func() (any, error) {
		var st unix.Statfs_t
		if err := unix.Statfs(m.dir, &st); err != nil || st.Type == unix.FUSE_SUPER_MAGIC {
			return nil, err
		}
		return nil, errors.New("the share's volume is not mounted on this gateway")
	}):
		if r.Err != nil {
			return fmt.Errorf("%s: %w", m.name, r.Err)
		}
		return nil
	case <-ctx.Done():
		return errors.New(m.name + " is not responding")
	}
}

func (m *mount) stop() {
	detach(m.view) // it would keep the file system in use
	m.child.stop()
	detach(m.dir)
}

// detach takes away what is mounted at a directory, as by a mount that was killed.
func detach(dir string) {
	_ = unix.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) // mostly nothing
}
