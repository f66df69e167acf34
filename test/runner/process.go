package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// command returns a command that receives SIGTERM when ctx ends.
func command(ctx context.Context, out io.Writer, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 2 * time.Minute
	return cmd
}

// shell prints and runs a shell command.
func shell(ctx context.Context, line string, out io.Writer) error {
	fmt.Fprintln(out, "===", line)
	if err := command(ctx, out, "sh", "-c", line).Run(); err != nil {
		return fmt.Errorf("%s failed: %w", line, err)
	}
	return nil
}

// git returns the output of a git command. Tests run as root, so another user may own the checkout.
func git(args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command("git", append([]string{"-c", "safe.directory=*"}, args...)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s failed: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(out)), nil
}

// supervisorArg is the first argument of a runner process that supervises the command of one stage.
const supervisorArg = "-supervise"

// exitGrace is the time that the processes of a stage get to exit after its command has ended.
var exitGrace = 30 * time.Second

// superviseIfAsked does not return if this process is a supervisor.
func superviseIfAsked() {
	if len(os.Args) < 3 || os.Args[1] != supervisorArg {
		return
	}
	status, err := supervise(os.Args[2:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "runner:", err)
		status = 2
	}
	os.Exit(status)
}

// supervise runs a command and returns its exit status. As a subreaper (see prctl(2)), it inherits
// every process that the command leaks. It reports and kills these processes.
func supervise(args []string) (status int, err error) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	stop, exited := make(chan os.Signal, 1), make(chan os.Signal, 1)
	signal.Notify(stop, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	signal.Notify(exited, syscall.SIGCHLD)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	var overdue <-chan time.Time
	for killed := map[int]bool{}; ; {
		var ws syscall.WaitStatus
		switch pid, err := syscall.Wait4(-1, &ws, syscall.WNOHANG, nil); {
		case errors.Is(err, syscall.ECHILD):
			return status, nil
		case pid == cmd.Process.Pid:
			status, overdue = ws.ExitStatus(), time.After(exitGrace)
			continue
		case pid > 0:
			continue
		}
		select {
		case <-exited:
		case <-stop:
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) // The group may be empty.
			overdue = time.After(exitGrace)
		case <-overdue:
			if killChildren(killed) == 0 {
				return 0, errors.New("cannot end a leaked process: it waits in the kernel")
			}
			overdue = time.After(exitGrace) // The children of the killed processes are next.
		}
	}
}

// killChildren kills the children of this process that are not in killed yet. It prints an event
// for each child, and returns their number.
func killChildren(killed map[int]bool) (count int) {
	dirs, _ := filepath.Glob("/proc/[0-9]*") // The pattern is valid.
	for _, dir := range dirs {
		status, _ := os.ReadFile(dir + "/status") // The process may have exited.
		pid, err := strconv.Atoi(filepath.Base(dir))
		if err != nil || killed[pid] || !strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", os.Getpid())) {
			continue
		}
		line, _ := os.ReadFile(dir + "/cmdline")
		_ = syscall.Kill(pid, syscall.SIGKILL)
		_ = json.NewEncoder(os.Stdout).Encode(event{Action: actionLeak, Output: strings.ReplaceAll(string(line), "\x00", " ")})
		killed[pid] = true
		count++
	}
	return count
}
