//go:build linux

// Package watchdog runs the process that tells the masters when a node's process has exited.
// The watchdog is the node's child in a session of its own. It holds the node's death notice, and
// sends it only after the kernel has shown that the node is gone (I-6).
// See "Proof of death" in docs/internals/protocol/cluster.md.
package watchdog

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// env tells a process that it is the watchdog.
	env = "ASHLAR_NODE_WATCHDOG"
	// processName is the watchdog's command line in the list of processes.
	processName = "ashlar node watchdog"
)

// task is what the node sends to the watchdog's standard input, again after every change.
// Other users could read arguments, so the notice travels only through this pipe.
type task struct {
	Parent  int // the node's process ID
	Notice  wire.DeathNotice
	Masters []string
}

// Watchdog is the node's handle on its watchdog. It lasts until the node's process exits.
type Watchdog struct {
	notice  wire.DeathNotice
	changed chan struct{}

	mu      sync.Mutex
	masters []string
}

// Start starts the watchdog of this process, and restarts it whenever it exits.
// The program must call Run at its start if IsWatchdog reports true.
func Start(process ashlar.Incarnation, log *slog.Logger) *Watchdog {
	w := &Watchdog{notice: wire.DeathNotice{Process: process}, changed: make(chan struct{}, 1)}
	_, _ = rand.Read(w.notice.Token[:]) // never fails
	go func() {
		pause := backoff.Backoff{Min: 100 * time.Millisecond, Max: time.Minute}
		for {
			began := time.Now()
			err := w.supervise()
			log.Warn("the node's watchdog process is not running, so a crash of this node would be detected only after a timeout; restarting the watchdog", "err", err)
			if time.Since(began) > pause.Max {
				pause.Reset()
			}
			pause.Wait(context.Background(), clock.Real)
		}
	}()
	return w
}

func (w *Watchdog) Digest() [32]byte { return w.notice.Digest() }

func (w *Watchdog) SetMasters(addrs []string) {
	w.mu.Lock()
	w.masters = addrs
	w.mu.Unlock()
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

// supervise runs one watchdog process and keeps its task current. It returns when that process has exited.
func (w *Watchdog) supervise() error {
	if IsWatchdog() {
		return errors.New("this program does not call watchdog.Run at its start (a bug in Ashlar)")
	}
	c := exec.Command("/proc/self/exe")
	c.Args, c.Dir, c.Env = []string{processName}, "/", []string{env + "=1"}
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // out of reach of a signal to the node's group
	pipe, err := c.StdinPipe()
	if err != nil {
		return err
	}
	if err := c.Start(); err != nil {
		return err
	}
	exited := make(chan error, 1)
	go func() { exited <- c.Wait() }()
	for {
		w.mu.Lock()
		t := task{Parent: os.Getpid(), Notice: w.notice, Masters: w.masters}
		w.mu.Unlock()
		_ = json.NewEncoder(pipe).Encode(t) // fails only if the watchdog has exited
		select {
		case <-w.changed:
		case err := <-exited:
			return err
		}
	}
}

// IsWatchdog reports whether this process was started as a node's watchdog.
func IsWatchdog() bool { return os.Getenv(env) != "" }

// Run waits until the node's process has exited, and then sends its death notice to the masters.
func Run() error {
	// A service manager sends these signals to all of the node's processes.
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	t := awaitDeath(os.Stdin, os.Getppid)
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	errs := make([]error, len(t.Masters))
	var sends sync.WaitGroup
	for i, addr := range t.Masters {
		sends.Go(func() { errs[i] = rpc.SendDeathNotice(dial, addr, &t.Notice) })
	}
	sends.Wait()
	return errors.Join(errs...)
}

// awaitDeath returns the node's last task when the node's process has exited.
//
// The end of the pipe is only the cue. The proof is that the kernel has given this process another
// parent, which it does only when no thread of the node can run the node's code or be in a system
// call (find_new_reaper in kernel/exit.c).
func awaitDeath(pipe io.Reader, parent func() int) (last task) {
	for tasks := json.NewDecoder(pipe); ; {
		var t task
		if tasks.Decode(&t) != nil {
			break
		}
		last = t
	}
	pause := backoff.Backoff{Min: 100 * time.Microsecond, Max: 5 * time.Millisecond}
	for parent() == last.Parent {
		pause.Wait(context.Background(), clock.Real)
	}
	return last
}
