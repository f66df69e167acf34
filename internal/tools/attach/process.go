package attach

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// process identifies a process, even after its PID has been reused.
type process struct {
	PID     int    `json:"pid"`
	Started string `json:"started"` // in clock ticks since the boot
	Boot    string `json:"boot"`
}

// findProcess returns a running process and its command name.
func findProcess(pid int) (p process, command string, err error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return p, "", err
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return p, "", err
	}
	command, started, err := parseStat(string(stat))
	return process{PID: pid, Started: started, Boot: strings.TrimSpace(string(boot))}, command, err
}

// parseStat decodes proc_pid_stat(5). It fails with ESRCH for a process that has exited.
func parseStat(stat string) (command, started string, err error) {
	const state, threads, startTime = 0, 17, 19 // the fields after the command, which may contain any character
	from, to := strings.IndexByte(stat, '('), strings.LastIndexByte(stat, ')')
	fields := strings.Fields(stat[to+1:])
	if from < 0 || to < from || len(fields) <= startTime {
		return "", "", fmt.Errorf("cannot parse the process status %q", stat)
	}
	if fields[state] == "Z" && fields[threads] == "1" {
		return "", "", syscall.ESRCH
	}
	return stat[from+1 : to], fields[startTime], nil
}

// receivesMigration reports whether the process was started as the destination of a live migration. Only
// QEMU's option -incoming makes it one, whichever program manages it.
func (p process) receivesMigration() (bool, error) {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", p.PID))
	args := strings.Split(string(line), "\x00")
	return slices.Contains(args, "-incoming") || slices.Contains(args, "--incoming"), err
}

// alive is false only if the process has certainly exited.
func (p process) alive() bool {
	now, _, err := findProcess(p.PID)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ESRCH)
	}
	return now == p
}

// mayHoldSocket is false only if the process certainly has no connection to a Unix socket. A connection
// counts until the process closes it, even if its server has exited.
func (p process) mayHoldSocket(path string) bool {
	pidfd, err := unix.PidfdOpen(p.PID, 0)
	if err != nil {
		return true
	}
	defer unix.Close(pidfd)
	dir := fmt.Sprintf("/proc/%d/fd/", p.PID)
	files, err := os.ReadDir(dir)
	return err != nil || slices.ContainsFunc(files, func(f fs.DirEntry) bool {
		target, err := os.Readlink(dir + f.Name())
		if err != nil || !strings.HasPrefix(target, "socket:") {
			return err != nil && !errors.Is(err, fs.ErrNotExist)
		}
		number, _ := strconv.Atoi(f.Name()) // the directory has only numbers
		// Nothing in /proc names the peer of a socket, so this takes a copy of the descriptor.
		fd, err := unix.PidfdGetfd(pidfd, number, 0)
		if err != nil {
			return !errors.Is(err, unix.EBADF)
		}
		defer unix.Close(fd)
		peer, _ := unix.Getpeername(fd) // a socket without a peer is no connection
		address, ok := peer.(*unix.SockaddrUnix)
		return ok && address.Name == path
	})
}

// peerPID returns the process at the other end of a Unix socket.
func peerPID(c net.Conn) (int, error) {
	raw, err := c.(syscall.Conn).SyscallConn()
	if err != nil {
		return 0, err
	}
	var cred *syscall.Ucred
	controlErr := raw.Control(func(fd uintptr) {
		cred, err = syscall.GetsockoptUcred(int(fd), syscall.SOL_SOCKET, syscall.SO_PEERCRED)
	})
	if err := cmp.Or(controlErr, err); err != nil {
		return 0, err
	}
	if cred.Pid == 0 {
		return 0, errors.New("the client runs outside the NBD server's PID namespace; attach the image on the host")
	}
	return int(cred.Pid), nil
}
