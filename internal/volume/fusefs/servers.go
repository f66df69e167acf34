package fusefs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
)

// umount(2) does not wait for what the cluster has to do. The process that served the
// mount goes on until the cluster has all that was written, and then ends.

// Servers holds the process that serves a mount. It is empty for a mount that is not root's.
type Servers struct {
	device string
	ends   []*os.File // pidfd_open(2): readable when the process has ended
}

// ServersOf finds the process that serves the mount at a directory. It is the parent of the newest
// guard of the device. The kernel reuses device numbers, and the process of an earlier mount may
// still be waiting for its own cluster.
func ServersOf(dir string) (*Servers, error) {
	m, err := findMount(mountPoint(dir))
	if err != nil {
		return nil, err
	}
	if m == nil || m.fsType != fsType {
		return nil, ashlar.E("umount", ashlar.Invalid, dir, errors.New("no Ashlar volume is mounted on this directory"))
	}
	s := &Servers{device: m.device}
	if !s.mounted() { // there is no /sys here, and no telling whether it is mounted elsewhere
		return s, nil
	}
	lines, err := filepath.Glob("/proc/[0-9]*/cmdline")
	var server int
	var newest uint64
	for _, line := range lines {
		b, err := os.ReadFile(line)
		if err != nil || !bytes.HasPrefix(b, []byte(guardName+"\x00"+m.device+"\x00")) {
			continue
		}
		stat, err := os.ReadFile(filepath.Join(filepath.Dir(line), "stat"))
		if err != nil { // it has ended
			continue
		}
		of := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]) // from field 3 of proc_pid_stat(5)
		parent, err := strconv.Atoi(string(of[1]))
		started, serr := strconv.ParseUint(string(of[19]), 10, 64)
		if err := errors.Join(err, serr); err != nil {
			return s, err
		}
		if started >= newest {
			server, newest = parent, started
		}
	}
	if fd, err := unix.PidfdOpen(server, unix.PIDFD_NONBLOCK); err == nil { // it fails for 0
		s.ends = append(s.ends, os.NewFile(uintptr(fd), "process "+strconv.Itoa(server)))
	}
	return s, err
}

// mounted tells whether the kernel has the file system: at the directory, as a bind
// mount, or for a container that has mounts of its own.
func (s *Servers) mounted() bool {
	_, err := os.Stat("/sys/class/bdi/" + s.device)
	return err == nil
}

// Wait returns when the processes have ended, or at once if the file system is mounted
// elsewhere, too.
func (s *Servers) Wait(ctx context.Context) error {
	if s.mounted() {
		return nil
	}
	for _, end := range s.ends {
		c, err := end.SyscallConn()
		if err := errors.Join(err, end.SetReadDeadline(time.Time{})); err != nil {
			return err
		}
		defer context.AfterFunc(ctx, func() { _ = end.SetReadDeadline(time.Now()) })()
		err = c.Read(func(fd uintptr) bool {
			n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
			return n > 0 || err != nil && !errors.Is(err, unix.EINTR)
		})
		if err != nil {
			return fmt.Errorf("mount %s is still writing buffered data to the cluster and will exit when it has finished: %w", end.Name(), errors.Join(ctx.Err(), err))
		}
	}
	return nil
}

// Close ends the use of Servers.
func (s *Servers) Close() {
	for _, end := range s.ends {
		_ = end.Close() // it was only looked at
	}
}
