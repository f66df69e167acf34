package lockrun

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// The exit statuses of a command that did not exit by itself, as in env(1).
const (
	statusCannotRun = 126
	statusNotFound  = 127
	statusSignal    = 128 // plus the number of the signal
)

// leaseMargin divides the lease, to get the time that a job may run after the lease. The masters wait for
// at least a ninth of it before they give the lock to another client.
const leaseMargin = 10

// Command is a program to run under a lock. It inherits the standard input and outputs.
type Command struct {
	Args  []string
	Grace time.Duration // between SIGTERM and SIGKILL, as long as no other client can get the lock
}

// Run runs a command while it holds l, and returns the exit status of the command. If the command cannot
// be started, Run returns 126 or 127 with the error. If the lock is lost, it stops the command with all
// its descendants and returns a *LostError.
func (h *Holder) Run(l *client.Lock, command Command) (status int, err error) {
	runtime.LockOSThread() // Pdeathsig fires when the starting thread exits
	defer runtime.UnlockOSThread()
	j := &job{Holder: h, lock: l, grace: command.Grace, signals: notifySignals()}
	defer signal.Stop(j.signals)
	j.extend()
	switch err = j.start(command.Args); {
	case err == nil:
		status = j.wait()
	case errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist):
		status = statusNotFound
	default:
		status = statusCannotRun
	}
	lost := j.lost()
	h.killBy.set(0)
	if lost {
		return 0, &LostError{l.Name(), " while the command was running, so the command was stopped: the lock could not be renewed with the masters in time, and another client may now acquire it"}
	}
	switch gone := unlock(l); {
	case errors.Is(gone, ashlar.NoSession):
		return 0, &LostError{l.Name(), " before the command ended"}
	case gone != nil:
		fmt.Fprintf(os.Stderr, "ashlar: cannot release lock %s now; it will expire in a few seconds: %v\n", l.Name(), gone)
	}
	return status, err
}

// job is a running command with its descendants.
type job struct {
	*Holder
	lock  *client.Lock
	lease time.Duration // the longest that was seen
	grace time.Duration

	pid      int  // of the command; 0 when it has ended
	ownGroup bool // the command leads its own process group
	status   syscall.WaitStatus
	signals  chan os.Signal
	exited   chan os.Signal // SIGCHLD
}

// extend moves the job's deadline to just after the end of the lease.
func (j *job) extend() {
	now, left := clock.Real.Now(), j.lock.LeaseLeft()
	j.lease = max(j.lease, left)
	if at := j.killBy.get(); at == 0 || left > 0 && !j.lost() {
		j.killBy.set(now.Add(left + j.lease/leaseMargin))
	}
}

func (j *job) lost() bool {
	select {
	case <-j.lock.Lost():
		return true
	default:
		return j.killBy.passed()
	}
}

func (j *job) start(args []string) error {
	c := exec.Command(args[0], args[1:]...)
	c.Stdin, c.Stdout, c.Stderr = os.Stdin, os.Stdout, os.Stderr
	c.Env = append(os.Environ(), "ASHLAR_LOCK="+j.lock.Name())
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if j.ownGroup = !term.IsTerminal(int(os.Stdin.Fd())); !j.ownGroup { // it must be in the foreground group
		c.SysProcAttr.Setpgid, c.SysProcAttr.Pgid = j.group != 0, j.group
	}
	j.exited = make(chan os.Signal, 1)
	signal.Notify(j.exited, syscall.SIGCHLD)
	if err := c.Start(); err != nil {
		return err
	}
	signal.Ignore(syscall.SIGTTOU, syscall.SIGPIPE) // a message must not stop or end this process
	j.pid = c.Process.Pid
	return nil
}

// reap collects the command and the adopted processes that have ended, and reports whether none is left.
func (j *job) reap() (empty bool) {
	for {
		var ws syscall.WaitStatus
		switch pid, err := syscall.Wait4(-1, &ws, syscall.WNOHANG|syscall.WALL, nil); {
		case errors.Is(err, syscall.EINTR):
		case pid <= 0:
			return err != nil
		case pid == j.pid:
			j.pid, j.status = 0, ws
		}
	}
}

// signalCommand signals the command, or its process group if it has one.
func (j *job) signalCommand(sig syscall.Signal) {
	switch { // either may have ended
	case j.pid == 0:
	case j.ownGroup:
		_ = syscall.Kill(-j.pid, sig)
	default:
		_ = syscall.Kill(j.pid, sig)
	}
}

// wait forwards signals to the command, and returns its exit status when the job has ended.
func (j *job) wait() int {
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	var scans emptyScans
	for interrupted := false; !j.reap(); j.extend() {
		switch {
		case j.abandoned():
			return j.stop(0)
		case j.lost(), j.pid == 0 && (interrupted || j.status.Signaled()):
			return j.stop(j.grace)
		case j.pid == 0 && scans.add(backgroundProcesses()):
			return statusOf(j.status)
		}
		select {
		case s := <-j.signals:
			interrupted = true
			if sig, ok := s.(syscall.Signal); ok && j.pid == 0 && j.status == 0 {
				j.status = syscall.WaitStatus(sig) // the background processes will not finish their work
			}
			// A terminal has sent its signals to the command already.
			if sig, ok := s.(syscall.Signal); ok && (j.ownGroup || sig == syscall.SIGTERM) {
				j.signalCommand(sig)
			}
		case <-j.exited:
		case <-j.lock.Lost():
		case <-tick.C:
		}
	}
	return statusOf(j.status)
}

// backgroundProcesses counts the descendants that belong to a job after its command has exited normally.
// The others have left the session to become daemons, such as gpg-agent, and may never end.
func backgroundProcesses() int {
	session, _ := unix.Getsid(0)
	return len(slices.DeleteFunc(descendants(nil), func(p process) bool { return p.session != session }))
}

// stop ends all processes of the job, and returns the command's exit status. It keeps the lock and
// waits for processes that it cannot kill.
func (j *job) stop(grace time.Duration) int {
	began := clock.Real.Now()
	if grace > 0 {
		signalAll(descendants(nil), syscall.SIGTERM)
	}
	for warned := false; !j.reap(); j.extend() {
		waited := clock.Real.Now().Sub(began) - grace
		if waited >= 0 || j.killBy.passed() {
			j.signalCommand(syscall.SIGKILL)
			left := descendants(nil)
			signalAll(left, syscall.SIGKILL)
			if waited > time.Second && len(left) > 0 && !warned {
				warned = true
				fmt.Fprintf(os.Stderr, "ashlar: cannot kill process %d of the command under lock %s; waiting until it ends\n", left[0].pid, j.lock.Name())
			}
		}
		<-time.After(scanEvery)
	}
	return statusOf(j.status)
}

// statusOf returns the exit status of a process, as a shell does.
func statusOf(ws syscall.WaitStatus) int {
	if ws.Signaled() {
		return statusSignal + int(ws.Signal())
	}
	return ws.ExitStatus()
}
