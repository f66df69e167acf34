package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"
)

// logTail is the number of bytes that are shown of a log.
const logTail = 3000

// Process is a background process. It does not outlive this program.
type Process struct {
	PID   int
	Log   string    // the file that receives its output
	Began time.Time // when it was started

	Done  chan struct{} // closed when the process has exited
	Ended time.Time     // valid after Done is closed
	Err   error         // the result of exec.Cmd.Wait, valid after Done is closed

	cmd *exec.Cmd
}

// StartProcess starts a command in its own process group and appends its output to a log file.
func StartProcess(cmd *exec.Cmd, log string) (*Process, error) {
	return startProcess(cmd, log, syscall.SIGKILL)
}

// startProcess is StartProcess with the signal that the process receives if this program dies.
func startProcess(cmd *exec.Cmd, log string, orphaned syscall.Signal) (*Process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: orphaned}
	p := &Process{Log: log, Done: make(chan struct{}), cmd: cmd}
	started := make(chan error)
	go func() {
		// The kernel sends Pdeathsig when the parent thread exits, so keep the thread. See prctl(2).
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			p.Err = cmd.Wait()
			p.Ended = time.Now()
			close(p.Done)
		}
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	p.PID, p.Began = cmd.Process.Pid, time.Now()
	return p, nil
}

// Signal sends a signal to the process.
func (p *Process) Signal(sig syscall.Signal) error { return p.cmd.Process.Signal(sig) }

// Exited reports whether the process has exited.
func (p *Process) Exited() bool {
	select {
	case <-p.Done:
		return true
	default:
		return false
	}
}

// Stop sends a signal and waits until the process has exited. It resumes a paused process, and
// kills a process that still runs after HangTimeout. Stop does nothing if p is nil.
func (p *Process) Stop(sig syscall.Signal) {
	if p == nil {
		return
	}
	_ = p.Signal(sig) // The process may have exited.
	_ = p.Signal(syscall.SIGCONT)
	watchdog := time.AfterFunc(HangTimeout, func() { _ = p.Signal(syscall.SIGKILL) })
	defer watchdog.Stop()
	<-p.Done
}

// Failure returns an error with the end of the log if the process has exited unsuccessfully.
func (p *Process) Failure() error {
	if !p.Exited() || p.Err == nil {
		return nil
	}
	return fmt.Errorf("%v failed: %w\n%s", p.cmd, p.Err, Tail(p.Log))
}

// awaitReady polls until the process is ready. It fails at once if the process exits.
func (p *Process) awaitReady(ctx context.Context, description string, ready func() bool) error {
	err := Await(ctx, description, func() bool { return p.Exited() || ready() })
	if err == nil && p.Exited() {
		err = errors.Join(fmt.Errorf("%v exited before it was ready", p.cmd), p.Err)
	}
	if err != nil {
		return fmt.Errorf("%w\n%s", err, Tail(p.Log))
	}
	return nil
}

// Tail returns the end of a log file under a heading, for an error message.
func Tail(log string) string {
	text, err := os.ReadFile(log)
	if err != nil {
		return err.Error() + "\n"
	}
	return fmt.Sprintf("the end of %s:\n%s\n", log, text[max(0, len(text)-logTail):])
}

// Exec runs a program. If the program fails, the error contains its output.
func Exec(ctx context.Context, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%v failed: %w: %s", cmd, err, out)
	}
	return nil
}

// ExecLines runs command lines until one fails. It splits each line at spaces and uses no shell.
func ExecLines(lines ...string) error {
	for _, line := range lines {
		words := strings.Fields(line)
		if err := Exec(context.Background(), words[0], words[1:]...); err != nil {
			return err
		}
	}
	return nil
}

// ExitStatus converts the result of running a command to its exit status. It returns an error if
// the command did not start or was killed.
func ExitStatus(err error) (int, error) {
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.Exited() {
		return exit.ExitCode(), nil
	}
	return 0, err
}
