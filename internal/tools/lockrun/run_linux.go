package lockrun

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/term"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
)

// The exit statuses of a command that did not exit by itself, as in env(1).
const (
	statusCannotRun = 126
	statusNotFound  = 127
	statusSignal    = 128 // plus the number of the signal
)

// Command is a program to run under a lock.
type Command struct {
	Args           []string
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Grace          time.Duration // between SIGTERM and SIGKILL when the lock is lost
}

// Run runs a command while it holds l, and returns the exit status of the command. If the command cannot
// be started, Run returns 126 or 127 with the error. If the lock is lost, it stops the command and
// returns a *LostError.
func Run(l *client.Lock, command Command) (status int, err error) {
	c, err := start(l, command)
	switch {
	case err == nil:
		status, err = c.wait(l, command.Grace)
	case errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist):
		status = statusNotFound
	default:
		status = statusCannotRun
	}
	if errors.As(err, new(*LostError)) {
		return 0, err
	}
	switch gone := unlock(l); {
	case errors.Is(gone, ashlar.NoSession):
		return 0, &LostError{l.Name(), " before the command ended"}
	case gone != nil:
		fmt.Fprintf(command.Stderr, "ashlar: cannot release lock %s now; it will expire in a few seconds: %v\n", l.Name(), gone)
	}
	return status, err
}

// child is a running command.
type child struct {
	cmd     *exec.Cmd
	group   bool // the command leads its own process group
	signals chan os.Signal
	ended   chan error
}

// start starts a command that is killed when this process dies.
func start(l *client.Lock, command Command) (*child, error) {
	c := &child{cmd: exec.Command(command.Args[0], command.Args[1:]...), signals: make(chan os.Signal, 8), ended: make(chan error, 1)}
	c.cmd.Stdin, c.cmd.Stdout, c.cmd.Stderr = command.Stdin, command.Stdout, command.Stderr
	c.cmd.Env = append(os.Environ(), "ASHLAR_LOCK="+l.Name())
	f, isFile := command.Stdin.(*os.File)
	c.group = !isFile || !term.IsTerminal(int(f.Fd())) // on a terminal it must stay in the foreground group
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: c.group, Pdeathsig: syscall.SIGKILL}
	signal.Notify(c.signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	started := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // Pdeathsig fires when the starting thread exits
		defer runtime.UnlockOSThread()
		err := c.cmd.Start()
		started <- err
		if err == nil {
			c.ended <- c.cmd.Wait()
		}
	}()
	err := <-started
	if err == nil {
		return c, nil
	}
	signal.Stop(c.signals)
	return nil, err
}

// kill sends a signal to the command, or to its process group if it has one.
func (c *child) kill(sig syscall.Signal) {
	pid := c.cmd.Process.Pid
	if c.group {
		pid = -pid
	}
	_ = syscall.Kill(pid, sig) // it may have ended
}

// wait forwards signals to the command until it exits. It stops the command if the lock is lost.
func (c *child) wait(l *client.Lock, grace time.Duration) (status int, err error) {
	defer signal.Stop(c.signals)
	for {
		select {
		case s := <-c.signals:
			// A terminal has sent its signals to the command already.
			if sig, ok := s.(syscall.Signal); ok && (c.group || sig == syscall.SIGTERM) {
				c.kill(sig)
			}
		case err := <-c.ended:
			select {
			case <-l.Lost():
				return 0, stopped(l)
			default:
				return statusOf(err)
			}
		case <-l.Lost():
			c.kill(syscall.SIGTERM)
			timer := time.NewTimer(grace)
			defer timer.Stop()
			select {
			case <-c.ended:
			case <-timer.C:
				c.kill(syscall.SIGKILL)
				<-c.ended
			}
			if c.group {
				c.kill(syscall.SIGKILL) // any remaining descendants
			}
			return 0, stopped(l)
		}
	}
}

func stopped(l *client.Lock) error {
	return &LostError{l.Name(), " while the command was running, so the command was stopped: the lock could not be renewed with the masters in time, and another client may now acquire it"}
}

// statusOf converts the result of exec.Cmd.Wait to an exit status, as a shell does.
func statusOf(err error) (int, error) {
	var e *exec.ExitError
	if !errors.As(err, &e) {
		return 0, err
	}
	if ws, ok := e.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
		return statusSignal + int(ws.Signal()), nil
	}
	return e.ExitCode(), nil
}
