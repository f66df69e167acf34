//go:build linux

package smb

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// stopPatience is how long a child may take to end in order.
	stopPatience = time.Second
	// toolMax is how long one of Samba's tools may take.
	toolMax = 10 * time.Second
)

// child is a process and those that it starts.
type child struct {
	name    string
	process *os.Process
	gone    chan struct{}
	err     error // why
}

// command is a program that does not speak to systemd in the node's name.
func command(ctx context.Context, args ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, args[0], args[1:]...)
	c.Dir, c.Env, c.WaitDelay = "/", []string{"PATH=" + os.Getenv("PATH")}, stopPatience
	return c
}

// tool runs a program to its end, and returns what it printed.
func tool(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, toolMax)
	defer cancel()
	return output(command(ctx, args...))
}

// withCTDBConfig returns a command line that runs a program with ctdbDir in the place of /etc/ctdb. CTDB's
// programs read no other directory, and the machine's /etc/ctdb belongs to the administrator.
func withCTDBConfig(args ...string) []string {
	const script = "mount -n --bind " + ctdbDir + ` /etc/ctdb && exec "$0" "$@"`
	return append([]string{"unshare", "--mount", "--propagation=slave", "sh", "-c", script}, args...)
}

// ctdbTool runs a command of ctdb(1).
func ctdbTool(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, toolMax)
	defer cancel()
	_, err := outputOf("ctdb "+name, command(ctx, withCTDBConfig("ctdb", name)...))
	return err
}

func output(c *exec.Cmd) (string, error) { return outputOf(c.Args[0], c) }

// outputOf runs a command whose errors begin with name.
func outputOf(name string, c *exec.Cmd) (string, error) {
	out, err := c.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %.400s", name, err, strings.Join(strings.Fields(string(out)), " "))
	}
	return string(out), err
}

// spawn starts a child, which gets the signal orphaned should the gateway be killed.
func spawn(name string, orphaned syscall.Signal, log io.Writer, args ...string) (*child, error) {
	cmd := command(context.Background(), args...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: orphaned}
	c, started := &child{name: name, gone: make(chan struct{})}, make(chan error)
	go func() {
		runtime.LockOSThread() // it is the end of the thread that sends the signal (prctl(2))
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		if started <- err; err != nil {
			return
		}
		// Until it is reaped the number of its group is nobody else's.
		if unix.Waitid(unix.P_PID, cmd.Process.Pid, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil) == nil {
			_ = unix.Kill(-cmd.Process.Pid, unix.SIGKILL) // or none is left
		}
		_ = cmd.Wait() // its state says it
		c.err = fmt.Errorf("the SMB service process %s exited (%s); its output is in the node's log", name, cmd.ProcessState)
		close(c.gone)
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	c.process = cmd.Process
	return c, nil
}

// ended returns nil while it runs.
func (c *child) ended() error {
	select {
	case <-c.gone:
		return c.err
	default:
		return nil
	}
}

// stop ends it. One that is stuck in the kernel is not waited for: that ends with its mount.
func (c *child) stop() {
	for _, s := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		_ = c.process.Signal(s) // or it has ended
		select {
		case <-c.gone:
			return
		case <-time.After(stopPatience):
		}
	}
}
