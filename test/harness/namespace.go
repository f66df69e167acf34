package harness

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	namespaceDir = "/run/netns/"
	// namespacePrefix starts the name of every namespace. The ID of the owning process follows.
	namespacePrefix = "ashlar-test-"
)

var namespaceCount atomic.Int64

// Namespace is the name of a network namespace. The empty name is the namespace of this process.
type Namespace string

// NewNamespace creates a network namespace with a unique name and a working loopback interface.
func NewNamespace() (Namespace, error) {
	number := namespaceCount.Add(1)
	if number == 1 {
		removeOrphans()
	}
	ns := Namespace(fmt.Sprintf("%s%d-%d", namespacePrefix, os.Getpid(), number))
	if err := ExecLines("ip netns add " + string(ns)); err != nil {
		return "", err
	}
	return ns, ns.Exec("ip link set lo up")
}

// removeOrphans removes the namespaces of tests that were killed.
func removeOrphans() {
	files, _ := filepath.Glob(namespaceDir + namespacePrefix + "*") // The pattern is valid.
	for _, file := range files {
		name := filepath.Base(file)
		owner, _, _ := strings.Cut(strings.TrimPrefix(name, namespacePrefix), "-")
		if _, err := os.Stat("/proc/" + owner); errors.Is(err, fs.ErrNotExist) {
			Namespace(name).Remove()
		}
	}
}

// Remove kills the processes in a named namespace and deletes it. Errors are ignored, because the
// namespace may be gone already and a later run removes leftovers.
func (ns Namespace) Remove() {
	if ns != "" {
		_ = ns.SignalAll("", syscall.SIGKILL)
		_ = ExecLines("ip netns del " + string(ns))
	}
}

// Command returns a command that runs in the namespace. The started process becomes the program,
// so signals reach the program directly.
func (ns Namespace) Command(ctx context.Context, args ...string) *exec.Cmd {
	if ns != "" {
		args = append([]string{"ip", "netns", "exec", string(ns)}, args...)
	}
	return exec.CommandContext(ctx, args[0], args[1:]...)
}

// Exec is ExecLines in the namespace.
func (ns Namespace) Exec(lines ...string) error {
	for _, line := range lines {
		if ns != "" {
			line = "ip netns exec " + string(ns) + " " + line
		}
		if err := ExecLines(line); err != nil {
			return err
		}
	}
	return nil
}

// Processes lists the other processes in a named namespace whose command lines contain text.
func (ns Namespace) Processes(text string) (pids []int, err error) {
	out, err := exec.Command("ip", "netns", "pids", string(ns)).Output()
	for field := range strings.FieldsSeq(string(out)) {
		line, _ := os.ReadFile("/proc/" + field + "/cmdline") // The process may have exited.
		if pid, err := strconv.Atoi(field); err == nil && pid != os.Getpid() && strings.Contains(strings.ReplaceAll(string(line), "\x00", " "), text) {
			pids = append(pids, pid)
		}
	}
	return pids, err
}

// SignalAll sends a signal to the Processes whose command lines contain text.
func (ns Namespace) SignalAll(text string, sig syscall.Signal) error {
	pids, err := ns.Processes(text)
	for _, pid := range pids {
		_ = syscall.Kill(pid, sig) // The process may have exited.
	}
	return err
}

// Inside calls f in a named namespace. Sockets that f opens stay in the namespace.
func (ns Namespace) Inside(f func() error) error {
	done := make(chan error)
	go func() { done <- ns.enter(f) }()
	return <-done
}

// enter moves the thread back afterwards instead of letting it exit. An exiting thread would
// trigger the Pdeathsig of every process that it ever started. See prctl(2).
func (ns Namespace) enter(f func() error) error {
	runtime.LockOSThread()
	home, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer home.Close()
	defer func() {
		if unix.Setns(int(home.Fd()), unix.CLONE_NEWNET) == nil {
			runtime.UnlockOSThread()
		}
	}()
	target, err := os.Open(namespaceDir + string(ns))
	if err != nil {
		return err
	}
	defer target.Close()
	if err := unix.Setns(int(target.Fd()), unix.CLONE_NEWNET); err != nil {
		return err
	}
	return f()
}

// Bridge is a virtual Ethernet switch. A bridge in the namespace of this process needs Isolate,
// so that interface names and addresses do not collide with those of other tests.
type Bridge struct {
	Namespace Namespace
	Name      string
}

// Create creates the bridge and gives it addresses in CIDR notation. The options are those of
// ip-link(8) for the type bridge.
func (b Bridge) Create(options string, addresses ...string) error {
	if err := b.Namespace.Exec("ip link add " + b.Name + " type bridge " + options); err != nil {
		return err
	}
	return b.Namespace.bringUp(b.Name, addresses)
}

// Connect plugs a named namespace into the bridge with a veth pair. The end at the bridge is named
// port. The other end is named device and gets the addresses.
func (b Bridge) Connect(port string, ns Namespace, device string, addresses ...string) error {
	err := b.Namespace.Exec(
		fmt.Sprintf("ip link add %s type veth peer name %s netns %s", port, device, ns),
		fmt.Sprintf("ip link set %s master %s up", port, b.Name))
	if err != nil {
		return err
	}
	return ns.bringUp(device, addresses)
}

func (ns Namespace) bringUp(device string, addresses []string) error {
	lines := []string{"ip link set " + device + " up"}
	for _, a := range addresses {
		line := "ip address add " + a + " dev " + device
		if strings.Contains(a, ":") {
			line += " nodad" // Duplicate address detection would delay the use of an IPv6 address.
		}
		lines = append(lines, line)
	}
	return ns.Exec(lines...)
}
