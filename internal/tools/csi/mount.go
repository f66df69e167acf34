package csi

import (
	"context"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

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
	return h.kind == kindShared && isNFS(m) && strings.HasSuffix(m.Source, path.Join("/", h.dir(), dataDir))
}

func occupied(m drive.Mount) error {
	return errorf(codes.AlreadyExists, "%s already has a different mount: %s (%s, %s)", m.Dir, m.Source, m.Type, m.Options[0])
}

// safeOptions precede the options of a volume, so that a storage class can override them with suid and dev.
var safeOptions = []string{"nosuid", "nodev"}

func mount(ctx context.Context, fsType, source, dir string, options []string) error {
	_, err := run(ctx, "mount", "-t", fsType, "-o", strings.Join(options, ","), "--", source, dir)
	return err
}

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
	if err := mount(ctx, "nfs", source, dir, slices.Concat(safeOptions, options, flags)); err != nil {
		return fmt.Errorf("cannot mount %s: %w; check the storage class's mountOptions",
			source, err)
	}
	return nil
}

// bind mounts a directory or device at target, unless it is mounted there.
func bind(ctx context.Context, source, target string, readOnly bool) error {
	from, err := os.Stat(source)
	if err != nil {
		return err
	}
	m, ok, err := drive.MountAt(target)
	if err != nil {
		return err
	}
	if ok {
		return completeBind(ctx, source, from, m, readOnly)
	}
	if from.IsDir() {
		err = os.Mkdir(target, 0o750)
	} else {
		err = unix.Mknod(target, unix.S_IFREG|0o600, 0)
	}
	if ignore(err, fs.ErrExist) != nil {
		return fmt.Errorf("cannot create the target_path %s: %w", target, err)
	}
	options := []string{"bind"}
	if readOnly {
		staged, _, err := drive.MountAt(source)
		if err != nil {
			return err
		}
		options = readOnlyBind(staged)
	}
	return mount(ctx, "none", source, target, options)
}

// readOnlyBind returns the options for a read-only bind mount of m. Such a mount loses the flags that it does not repeat.
func readOnlyBind(m drive.Mount) []string {
	kept := slices.DeleteFunc([]string{"nosuid", "nodev", "noexec"}, func(o string) bool { return !slices.Contains(m.Options, o) })
	return append(kept, "bind", "ro")
}

// completeBind checks an existing mount. A read-only bind mount takes two steps, and the second may be missing.
func completeBind(ctx context.Context, source string, from fs.FileInfo, m drive.Mount, readOnly bool) error {
	to, err := os.Stat(m.Dir)
	if err != nil {
		return err
	}
	staged, _, err := drive.MountAt(source)
	switch {
	case err != nil:
	case !os.SameFile(from, to), isReadOnly(m) && !readOnly && !isReadOnly(staged):
		err = occupied(m)
	case readOnly && !isReadOnly(m):
		_, err = run(ctx, "mount", "-o", "remount,"+strings.Join(readOnlyBind(staged), ","), "--", m.Dir)
	}
	return err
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
