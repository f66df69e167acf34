package mount

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// The daemon is a second process with the same arguments. It inherits a pipe, and writes readyWord to it
// when the volume is mounted. Until then it shares standard error with its parent, which waits and passes
// on its exit status.
const (
	readyEnv  = "ASHLAR_MOUNT_READY_FD"
	readyWord = "ready"
)

// IsDaemon reports whether this process was started to serve a mount in the background. It must be
// called before Run.
func IsDaemon() bool { return os.Getenv(readyEnv) != "" }

// ChildError means that a child process failed and has printed the reason itself.
type ChildError struct{ Status int }

func (e ChildError) Error() string { return fmt.Sprintf("exit status %d", e.Status) }

// readyPipe returns the pipe to the waiting parent, or nil if this process is not the daemon.
func readyPipe() *os.File {
	n, err := strconv.Atoi(os.Getenv(readyEnv))
	if err != nil {
		return nil
	}
	os.Unsetenv(readyEnv)
	unix.CloseOnExec(n)
	return os.NewFile(uintptr(n), "ready")
}

// startDaemon starts the daemon and returns when it has mounted the volume or exited.
func startDaemon(ctx context.Context) error {
	exe, err := os.Executable()
	if err != nil {
		return err
	}
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	c := exec.Command(exe)
	c.Args = os.Args // mount.ashlar stays mount.ashlar
	c.Stderr = os.Stderr
	c.ExtraFiles = []*os.File{w}
	c.Env = append(os.Environ(), readyEnv+"=3")
	err = c.Start()
	w.Close()
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = c.Process.Signal(syscall.SIGTERM) })
	defer stop()
	said, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	if strings.TrimSpace(string(said)) == readyWord {
		return c.Process.Release()
	}
	if err = c.Wait(); err == nil { // nofail
		return nil
	}
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return ChildError{exit.ExitCode()}
	}
	return fmt.Errorf("the mount process exited: %w", err)
}

// detach leaves the terminal and tells the parent that the mount is ready.
//
// The daemon must stay in its parent's process group until then. During an automount the kernel blocks
// all other process groups at the mount point (autofs_d_manage in fs/autofs/root.c), and systemd runs
// mount(8) in the one group that may pass.
func detach(ready *os.File) error {
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	for fd := range 3 {
		if err := unix.Dup3(int(null.Fd()), fd, 0); err != nil {
			return err
		}
	}
	if _, err := unix.Setsid(); err != nil {
		return err
	}
	if err := os.Chdir("/"); err != nil { // do not keep a directory busy
		return err
	}
	_, err = fmt.Fprintln(ready, readyWord)
	return errors.Join(err, ready.Close(), null.Close())
}
