package fusefs

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// When the process that serves a mount is killed the kernel ends what programs
// ask of the mount, once nobody has the mount's device open. But a thread that
// has the kernel drop a name waits for a lock, perhaps of a program that waits
// for an answer: it does not die before it has the lock, and keeps the device. So
// neither ever ended. A second process, the guard, ends it: it does nothing until
// the first is killed, and then has the kernel give the connection up.

// guardEnv tells a process that it is the guard, and of what: the thread that
// started it, the device number of the mount, and its directory.
const guardEnv = "ASHLAR_MOUNT_GUARD"

// guardName is what the list of processes calls it; the number of the device and the
// directory follow.
const guardName = "ashlar mount guard"

const (
	// guardReady is what the guard says once it looks after the mount.
	guardReady = "ready"
	// guardDismissed follows the task if the mount ends cleanly.
	guardDismissed = "dismissed"
	// guardSignal is what the guard gets when the thread that started it ends.
	guardSignal = syscall.SIGUSR1
	// guardTimeout is how long a thread may take from the signal to its end.
	guardTimeout = 10 * time.Second
	guardLook    = 10 * time.Millisecond
)

// Guard starts the guard of a mount, which ends with this process, or when the
// function it returns is called. If this process dies, RunGuard returns task, which is one
// line. Only root may have the kernel give a mount up, so other users need a guard only for a task.
func (m *Mount) Guard(task []byte) (end func(), err error) {
	end = func() {}
	if os.Geteuid() != 0 && task == nil {
		return end, nil
	}
	at, err := findMount(m.dir)
	if err != nil || at == nil {
		return end, errors.Join(err, fmt.Errorf("cannot start the watchdog for %s: the directory is not mounted", m.dir))
	}
	c := exec.Command("/proc/self/exe")
	c.Args, c.Dir = []string{guardName, at.device, m.dir}, "/"
	in, err := c.StdinPipe()
	if err != nil {
		return end, err
	}
	out, err := c.StdoutPipe()
	if err != nil {
		return end, err
	}
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: guardSignal}
	started, over := make(chan error), make(chan struct{})
	go func() {
		defer close(over)
		runtime.LockOSThread() // the signal is sent when this thread ends, which it does with the process
		c.Env = []string{fmt.Sprintf("%s=%d %s %s", guardEnv, unix.Gettid(), at.device, m.dir)}
		opening.Lock()
		err := c.Start()
		opening.Unlock()
		if err == nil {
			_, err = fmt.Fprintf(in, "%s\n", task)
		}
		if err == nil { // a signal before it listens would end it
			_, err = io.ReadFull(out, make([]byte, len(guardReady)))
		}
		started <- err
		_ = c.Wait()          // killed or not, nothing depends on it
		runtime.KeepAlive(in) // it is closed only by end
	}()
	if err := <-started; err != nil {
		return end, errors.Join(err, in.Close())
	}
	return func() {
		_, _ = io.WriteString(in, guardDismissed) // it may have been killed
		_ = in.Close()
		<-over
	}, nil
}

// IsGuard tells whether this process was started by Guard: it does what
// RunGuard does, and nothing else.
func IsGuard() bool { return os.Getenv(guardEnv) != "" }

// RunGuard waits for the end of the process that serves a mount. It returns the task that Guard
// was given, unless the process has ended cleanly.
func RunGuard() (task []byte, err error) {
	of := strings.SplitN(os.Getenv(guardEnv), " ", 3)
	if len(of) < 3 {
		return nil, fmt.Errorf("invalid arguments for the mount watchdog: %q (a bug in Ashlar)", of)
	}
	thread, device, dir := filepath.Join("/proc", strconv.Itoa(os.Getppid()), "task", of[0]), of[1], of[2]
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT) // they are for the server
	killed := make(chan os.Signal, 1)
	signal.Notify(killed, guardSignal)
	in := bufio.NewReader(os.Stdin)
	if task, err = in.ReadBytes('\n'); err != nil {
		return nil, err
	}
	task = bytes.TrimSpace(task)
	if _, err := os.Stdout.WriteString(guardReady); err != nil {
		return nil, err
	}
	dismissed := make(chan bool, 1)
	go func() {
		rest, _ := io.ReadAll(in)
		dismissed <- string(rest) == guardDismissed
	}()
	for ending := false; !ending; {
		select {
		case clean := <-dismissed: // it is gone, and with it whatever it had open
			if clean {
				return nil, nil
			}
			return task, nil
		case <-killed:
			for began := time.Now(); !ending && time.Since(began) < guardTimeout; <-time.After(guardLook) {
				ending = isGone(thread)
			}
		}
	}
	if os.Geteuid() != 0 {
		return task, nil
	}
	return task, abandon(dir, device)
}

// isGone tells whether a thread has ended. Others of its process may be waiting
// still; the first stays in the list until all have ended, and says Z for itself.
func isGone(thread string) bool {
	b, err := os.ReadFile(filepath.Join(thread, "stat"))
	_, state, _ := bytes.Cut(b[bytes.LastIndexByte(b, ')')+1:], []byte(" "))
	return err != nil || len(state) == 0 || state[0] == 'Z' || state[0] == 'X'
}

// abandon has the kernel end all that is asked of a mount, now and later, and
// leaves it where it is: who uses it shall see an error, and not what lies below.
func abandon(dir, device string) error {
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd) // until then it is in use, and can not be taken away
	if at, err := findMount(dir); err != nil || at == nil || at.device != device {
		return err // another is mounted there by now
	}
	err = unix.Unmount("/proc/self/fd/"+strconv.Itoa(fd), unix.MNT_FORCE)
	if errors.Is(err, unix.EBUSY) {
		return nil
	}
	return err
}
