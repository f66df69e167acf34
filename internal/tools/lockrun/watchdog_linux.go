package lockrun

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// A job has two ancestors, and each ends the job if the other fails. The process that the user has started
// is the watchdog. Its child, the holder, holds the lock and runs the job. So a killed watchdog cannot free
// the lock before the job has ended, and a killed or stopped holder leaves time until its lease expires.

// holderEnv tells a process that it is the holder. Its value is a list of quoted strings: the watchdog's
// process ID and process group, the descriptor of the shared deadline, and the command line.
const holderEnv = "ASHLAR_LOCK_HOLDER"

// holderName is the holder's command line. It shares no word with the watchdog's, so that one pkill(1)
// does not end both.
const holderName = "job-supervisor"

// checkEvery is how often the watchdog and the holder check each other.
const checkEvery = 50 * time.Millisecond

// deadline is the time by which the job must be killed, or 0 while no job runs. It is in shared memory, so
// neither process depends on the other being able to run.
type deadline struct{ at *atomic.Int64 }

func mapDeadline(fd int) (deadline, error) {
	b, err := unix.Mmap(fd, 0, int(unsafe.Sizeof(atomic.Int64{})), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return deadline{}, os.NewSyscallError("mmap", err)
	}
	return deadline{(*atomic.Int64)(unsafe.Pointer(&b[0]))}, nil
}

func (d deadline) set(t clock.Time) { d.at.Store(int64(t)) }
func (d deadline) get() clock.Time  { return clock.Time(d.at.Load()) }

func (d deadline) passed() bool {
	now, at := clock.Real.Now(), d.get()
	return at != 0 && at.Before(now)
}

// notifySignals returns the signals that are forwarded to the job. Under nohup(1), SIGHUP stays ignored.
func notifySignals() chan os.Signal {
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGQUIT)
	if !signal.Ignored(syscall.SIGHUP) {
		signal.Notify(signals, syscall.SIGHUP)
	}
	return signals
}

// Watch runs the command line args of this program again as the holder of the named lock, and returns the holder's
// exit status. If the holder fails while its job runs, Watch ends the job and returns a *LostError.
func Watch(lock string, args []string, stdin io.Reader, stdout, stderr io.Writer) (status int, err error) {
	others := map[int]bool{} // a shell can leave children to the program that replaces it
	for _, p := range descendants(nil) {
		others[p.pid] = true
	}
	signals := notifySignals()
	defer signal.Stop(signals)
	holder := exec.Command("/proc/self/exe")
	holder.Stdin, holder.Stdout, holder.Stderr = stdin, stdout, stderr
	killBy, err := startHolder(holder, args)
	if err != nil {
		return 0, fmt.Errorf("cannot start the process that holds lock %s: %w", lock, err)
	}
	killJob := func() int {
		job := slices.DeleteFunc(descendants(others), func(p process) bool { return p.pid == holder.Process.Pid })
		signalAll(job, syscall.SIGKILL)
		return len(job)
	}
	ended := make(chan error, 1)
	go func() { ended <- holder.Wait() }()
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for {
		select {
		case s := <-signals:
			_ = holder.Process.Signal(s) // it may have ended
		case <-tick.C:
			if killBy.passed() {
				killJob()
			}
		case err := <-ended:
			if err != nil && !errors.As(err, new(*exec.ExitError)) {
				return 0, err
			}
			if killBy.get() == 0 {
				ws, _ := holder.ProcessState.Sys().(syscall.WaitStatus)
				return statusOf(ws), nil
			}
			for scans := emptyScans(0); !scans.add(killJob()); {
				<-time.After(scanEvery)
			}
			return 0, &LostError{lock, fmt.Sprintf(" while the command was running, so the command was stopped: the process that held the lock ended (%v)", holder.ProcessState)}
		}
	}
}

func startHolder(c *exec.Cmd, args []string) (deadline, error) {
	if err := adoptOrphans(); err != nil {
		return deadline{}, err
	}
	fd, err := unix.MemfdCreate("deadline", 0) // inherited under its own number: the job may expect descriptor 3
	if err != nil {
		return deadline{}, os.NewSyscallError("memfd_create", err)
	}
	defer unix.Close(fd)
	if err := unix.Ftruncate(fd, int64(os.Getpagesize())); err != nil {
		return deadline{}, os.NewSyscallError("ftruncate", err)
	}
	killBy, err := mapDeadline(fd)
	if err != nil {
		return deadline{}, err
	}
	group := syscall.Getpgrp() // 0 if it is outside this PID namespace, so that the job could not rejoin it
	value := ""
	for _, s := range append([]string{strconv.Itoa(os.Getpid()), strconv.Itoa(group), strconv.Itoa(fd)}, args...) {
		value += strconv.Quote(s)
	}
	c.Args, c.Env = []string{holderName}, append(os.Environ(), holderEnv+"="+value)
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: group != 0} // out of reach of a signal to the whole group
	return killBy, c.Start()
}

// Holder is the process that [Watch] has started.
type Holder struct {
	// Args is the command line to run.
	Args []string

	watchdog, group int
	killBy          deadline
}

// IsHolder reports whether [Watch] has started this process.
func IsHolder() bool { return os.Getenv(holderEnv) != "" }

// NewHolder connects this process to its watchdog. Call it once, at startup.
func NewHolder() (*Holder, error) {
	var fields []string
	for rest := os.Getenv(holderEnv); rest != ""; {
		quoted, err := strconv.QuotedPrefix(rest)
		if err != nil {
			break
		}
		s, _ := strconv.Unquote(quoted)
		fields, rest = append(fields, s), rest[len(quoted):]
	}
	var h Holder
	var fd int
	if _, err := fmt.Sscan(strings.Join(fields, " "), &h.watchdog, &h.group, &fd); err != nil || len(fields) < 4 {
		return nil, fmt.Errorf("cannot hold a lock: the variable %s is invalid; unset it", holderEnv)
	}
	defer unix.Close(fd)
	var err error
	h.Args = fields[3:]
	h.killBy, err = mapDeadline(fd)
	return &h, errors.Join(err, os.Unsetenv(holderEnv), adoptOrphans())
}

func (h *Holder) abandoned() bool { return os.Getppid() != h.watchdog }

// WhileWatched returns a context that ends with the watchdog.
func (h *Holder) WhileWatched(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for ctx.Err() == nil && !h.abandoned() {
			<-time.After(checkEvery)
		}
	}()
	return ctx, cancel
}
