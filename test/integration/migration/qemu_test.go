//go:build integration

package migration

import (
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

// ring is the number of sectors that the guest writes in turn.
const ring = 64

// vm is a QEMU process.
type vm struct {
	*host
	cmd      *exec.Cmd
	incoming string // the address for a migration to this process
	monitor  net.Conn
	replies  *json.Decoder

	mu        sync.Mutex
	events    map[byte]int // see testdata/guest.s
	lastWrite time.Time
	pause     time.Duration // the longest time between two writes
}

// boot starts the guest, and waits for its first writes.
func (h *host) boot() *vm {
	v := h.startQEMU()
	v.progresses(2)
	return v
}

func (h *host) startDestination(args ...string) *vm {
	v := h.startQEMU(append(args, "-incoming", "defer")...)
	v.qmp("migrate-incoming", "uri", v.incoming)
	return v
}

func (h *host) startQEMU(args ...string) *vm {
	h.T.Helper()
	dir, err := os.MkdirTemp(h.Dir, "vm")
	h.Check(err)
	socket := filepath.Join(dir, "qmp")
	v := &vm{host: h, incoming: "unix:" + filepath.Join(dir, "in"), events: map[byte]int{}}
	v.cmd = exec.Command("qemu-system-x86_64", append(args, "-accel", "tcg", "-m", "8", "-nodefaults", "-display", "none",
		"-debugcon", "stdio", "-qmp", "unix:"+socket+",server=on,wait=off", "-drive", "id=disk,if=ide,"+h.blockOptions())...)
	v.cmd.Stdout, v.cmd.Stderr, v.cmd.SysProcAttr = v, os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	h.Check(v.cmd.Start())
	h.T.Cleanup(func() { v.stop(syscall.SIGKILL) })
	harness.EventuallySucceeds(h.T, "QEMU listens", func() (err error) {
		v.monitor, err = net.Dial("unix", socket)
		return err
	})
	h.T.Cleanup(func() { v.monitor.Close() })
	v.replies = json.NewDecoder(v.monitor)
	v.qmp("qmp_capabilities")
	return v
}

func (v *vm) stop(signal syscall.Signal) {
	v.cmd.Process.Signal(signal)
	v.cmd.Wait()
}

// Write receives the guest's events.
func (v *vm) Write(p []byte) (int, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, event := range p {
		if v.events[event]++; event != '.' {
			continue
		}
		if !v.lastWrite.IsZero() {
			v.pause = max(v.pause, time.Since(v.lastWrite))
		}
		v.lastWrite = time.Now()
	}
	return len(p), nil
}

func (v *vm) count(event byte) int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.events[event]
}

func (v *vm) errors() int { return v.count('W') + v.count('R') + v.count('X') }

// progresses waits for n more writes, and fails if the guest has ever had an error.
func (v *vm) progresses(n int) {
	v.T.Helper()
	n += v.count('.')
	v.Eventually("the guest writes", func() bool { return v.count('.') >= n || v.errors() > 0 })
	if v.errors() > 0 {
		v.T.Fatalf("the guest has %d failed writes, %d failed reads and %d wrong reads", v.count('W'), v.count('R'), v.count('X'))
	}
}

// fails waits for more failed writes.
func (v *vm) fails() {
	v.T.Helper()
	n := v.count('W') + 5
	v.Eventually("the guest's writes fail", func() bool { return v.count('W') >= n })
}

// pauseDuring returns the guest's longest pause, after the guest has verified all its earlier writes.
func (v *vm) pauseDuring(disturb func()) time.Duration {
	v.mu.Lock()
	v.pause = 0
	v.mu.Unlock()
	disturb()
	v.progresses(ring)
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.pause
}

// qmp runs a monitor command with pairs of argument names and values.
func (v *vm) qmp(command string, pairs ...any) string {
	v.T.Helper()
	args := map[string]any{}
	for ; len(pairs) > 0; pairs = pairs[2:] {
		args[pairs[0].(string)] = pairs[1]
	}
	v.monitor.SetDeadline(time.Now().Add(harness.HangTimeout))
	v.Check(json.NewEncoder(v.monitor).Encode(map[string]any{"execute": command, "arguments": args}))
	for {
		var reply struct{ Return, Error json.RawMessage }
		if v.Check(v.replies.Decode(&reply)); reply.Error != nil {
			v.T.Fatalf("%s: %s", command, reply.Error)
		} else if reply.Return != nil {
			return string(reply.Return)
		}
	}
}

func (v *vm) awaitMigration(status string) {
	v.T.Helper()
	v.Eventually("the migration is "+status, func() bool { return strings.Contains(v.qmp("query-migrate"), `"status": "`+status+`"`) })
}
