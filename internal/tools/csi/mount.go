package csi

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"

	"github.com/ashlarfs/ashlar/internal/sys/drive"
)

// ParseNFSServer validates HOST[:PORT], and returns it with a port.
func ParseNFSServer(s string) (string, error) {
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		host, port = strings.Trim(s, "[]"), "2049"
	}
	_, notIP := netip.ParseAddr(host)
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || notIP != nil && !validName.MatchString(host) {
		return "", fmt.Errorf("%q is not a host name or IP address with an optional port", s)
	}
	return net.JoinHostPort(host, port), nil
}

func isNFS(m drive.Mount) bool { return strings.HasPrefix(m.Type, "nfs") }

func isReadOnly(m drive.Mount) bool { return slices.Contains(m.Options, "ro") }

// isMountOf reports whether m is a mount of a shared volume.
func isMountOf(m drive.Mount, h handle) bool {
	return h.kind == kindShared && isNFS(m) && strings.HasSuffix(m.Source, h.data())
}

func occupied(m drive.Mount) error {
	return errorf(codes.AlreadyExists, "%s already has a different mount: the device %s (%s, %s)", m.Dir, m.Number, m.Type, m.Options[0])
}

// safeOptions precede the options of a volume, so that a storage class can override them with suid and dev.
var safeOptions = []string{"nosuid", "nodev"}

func mount(ctx context.Context, fsType, source, dir string, options []string) error {
	_, err := run(ctx, "mount", "-t", fsType, "-o", strings.Join(options, ","), "--", source, dir)
	return err
}

// publishTime is how long a gateway may take to notice that a volume was published.
const publishTime = 5 * time.Second

// mountNFS mounts a shared volume, unless it is mounted.
func mountNFS(ctx context.Context, h handle, published map[string]string, dir string, flags []string) error {
	m, ok, err := drive.MountAt(dir)
	if err != nil || isMountOf(m, h) {
		return err
	} else if ok {
		return occupied(m)
	}
	server, err := ParseNFSServer(published[keyServer])
	if err != nil {
		return invalidf("invalid %q in the publish_context: %v", keyServer, err)
	}
	colon := strings.LastIndexByte(server, ':')
	source := server[:colon+1] + published[keyPath]
	options := []string{"hard", "retry=0", "port=" + server[colon+1:]} // Kubernetes retries
	if !strings.Contains(strings.Join(flags, ","), "vers=") {
		options = append(options, "vers=4.2")
	}
	// The kubelet unstages a volume only if no other mount has its device number and root. All NFS mounts have
	// the root "/", so each volume needs its own superblock.
	options = slices.Concat(safeOptions, options, flags, []string{"nosharecache"})
	if pollFor(publishTime, func() bool {
		err = mount(ctx, "nfs", source, dir, options)
		return err == nil
	}) {
		return nil
	}
	return fmt.Errorf("cannot mount %s from %s: %s; check the storage class's mountOptions, and that the chart's nfsClients include this node's address",
		h, server, strings.ReplaceAll(err.Error(), published[keyPath], h.data())) // the path is a secret
}

// bind mounts a directory or device at target, unless it is mounted there.
func bind(ctx context.Context, source, target string, readOnly bool) error {
	from, err := os.Stat(source)
	if err != nil {
		return err
	}
	staged, _, err := drive.MountAt(source)
	if err != nil {
		return err
	}
	if err := removeMountPoint(scratchPath(target)); err != nil {
		return err
	}
	if m, ok, err := drive.MountAt(target); err != nil {
		return err
	} else if ok {
		to, err := os.Stat(target)
		switch {
		case err != nil:
			return err
		case !os.SameFile(from, to), isReadOnly(m) && !readOnly && !isReadOnly(staged):
			return occupied(m)
		case isReadOnly(m) || !readOnly:
			return nil
		}
		if err := unmount(target); err != nil { // a writable mount must not serve a read-only request
			return err
		}
	}
	if !readOnly {
		return bindAt(ctx, source, target, from.IsDir(), "bind")
	}
	// A bind mount becomes read-only in a second step, which does not propagate from the driver's container to
	// the host. A further bind mount of the result is read-only from the start.
	scratch := scratchPath(target)
	if err = bindAt(ctx, source, scratch, from.IsDir(), readOnlyBind(staged)...); err == nil {
		err = bindAt(ctx, scratch, target, from.IsDir(), "bind")
	}
	return errors.Join(err, removeMountPoint(scratch))
}

// scratchPath returns the place where the read-only mount for a target is prepared.
func scratchPath(target string) string { return filepath.Clean(target) + ".ashlar-read-only" }

// bindAt creates a mount point, and mounts source there.
func bindAt(ctx context.Context, source, target string, isDir bool, options ...string) (err error) {
	if isDir {
		err = os.Mkdir(target, 0o750)
	} else {
		err = unix.Mknod(target, unix.S_IFREG|0o600, 0)
	}
	if ignore(err, fs.ErrExist) != nil {
		return fmt.Errorf("cannot create the mount point %s: %w", target, err)
	}
	return mount(ctx, "none", source, target, options)
}

// readOnlyBind returns the options for a read-only bind mount of m. Such a mount loses the flags that it does not repeat.
func readOnlyBind(m drive.Mount) []string {
	kept := slices.DeleteFunc([]string{"nosuid", "nodev", "noexec"}, func(o string) bool { return !slices.Contains(m.Options, o) })
	return append(kept, "bind", "ro")
}

// removeMountPoint unmounts a path, and removes its empty directory or its file. The kernel then also
// unmounts the path in all other mount namespaces.
func removeMountPoint(path string) error {
	if err := unmount(path); err != nil {
		return err
	}
	return ignore(os.Remove(path), fs.ErrNotExist)
}

// unmountEverywhere unmounts a directory in all mount namespaces, by replacing it. A container that has a
// hostPath without mount propagation keeps a copy of every mount that existed when it started.
func unmountEverywhere(dir string) error {
	if err := unmount(dir); err != nil {
		return err
	}
	if unix.Rmdir(dir) != nil { // the directory is missing, or has files that are not the driver's
		return nil
	}
	return os.Mkdir(dir, 0o750)
}

// unmount removes the mounts at a path. It never accesses the path, which would block while a server is unreachable.
func unmount(path string) error {
	for {
		m, ok, err := drive.MountAt(path)
		if err != nil || !ok {
			return err
		}
		if isNFS(m) {
			err = detach(m.Dir)
		} else {
			err = unix.Unmount(m.Dir, unix.UMOUNT_NOFOLLOW)
		}
		if err != nil {
			return fmt.Errorf("cannot unmount %s: %w", path, err)
		}
	}
}

// flushNFS writes the dirty pages of a mount, such as those of mapped files. The lazy unmount does not wait for
// them, and the node loses its access soon afterwards. flushNFS gives up if the server is unreachable.
func flushNFS(dir string) {
	var done atomic.Bool
	go func() {
		defer done.Store(true)
		if fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_CLOEXEC, 0); err == nil {
			_ = unix.Syncfs(fd) // a fenced node cannot write, and must still unmount
			_ = unix.Close(fd)
		}
	}()
	poll(done.Load)
}

// detach unmounts lazily, and does not wait for the kernel's last requests to the NFS server.
// A forced unmount would also abort the requests of other volumes from that server.
func detach(dir string) error {
	result := make(chan error, 1)
	go func() { result <- unix.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) }()
	gone := poll(func() bool {
		_, ok, err := drive.MountAt(dir)
		return err == nil && !ok || len(result) > 0
	})
	if gone && len(result) == 0 {
		return nil
	}
	return <-result
}
