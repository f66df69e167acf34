package address

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// command is a program on a host. What is in the host's directory own takes the place of this machine's: own/var-log
// of /var/log.
func (h *host) command(ctx context.Context, args ...string) *exec.Cmd {
	const script = `for f in "$0"/*; do [ ! -e "$f" ] || mount -n --bind "$f" "/$(echo "${f##*/}" | tr - /)" || exit; done; exec "$@"`
	return exec.CommandContext(ctx, "ip", append([]string{"netns", "exec", h.ns, "sh", "-c", script, filepath.Join(h.dir, "own")}, args...)...)
}

// processes lists those in a namespace, but for this one, whose command lines have a text.
func processes(ns, text string) (pids []int, err error) {
	inside, err := exec.Command("ip", "netns", "pids", ns).Output()
	for p := range strings.FieldsSeq(string(inside)) {
		line, _ := os.ReadFile("/proc/" + p + "/cmdline") // it may have ended
		if pid, err := strconv.Atoi(p); err == nil && pid != os.Getpid() && strings.Contains(strings.ReplaceAll(string(line), "\x00", " "), text) {
			pids = append(pids, pid)
		}
	}
	return pids, err
}

func signalAll(ns, text string, s syscall.Signal) error {
	pids, err := processes(ns, text)
	for _, pid := range pids {
		_ = syscall.Kill(pid, s) // it may have ended
	}
	return err
}

// Machines are three nodes and a client, for tests of the programs that a gateway starts. Each has its own /run
// and /var/log, and asks the client for names.
type Machines struct {
	Nodes  []Machine
	Client Machine
}

// Machine is one of them.
type Machine struct {
	Name string
	Dir  string     // has a node's ashlar.toml and log
	Addr netip.Addr // in the clients' network
	h    *host
	n    *network
}

// StartMachines starts them, with further files and directories of their own: by path, a file's text or "" for a
// directory. They end with the test.
func StartMachines(t *testing.T, binary string, own map[string]string) *Machines {
	t.Helper()
	m := new(Machines)
	start(t, binary, func(n *network) {
		m.Client = Machine{n.client.name, n.client.dir, floating(public, clientNumber), n.client, n}
		err := m.Client.furnish(own)
		for i, h := range n.hosts {
			m.Nodes = append(m.Nodes, Machine{h.name, h.dir, floating(public, i+1), h, n})
			err = errors.Join(err, m.Nodes[i].furnish(own))
		}
		if err != nil {
			t.Fatal(err)
		}
	})
	return m
}

func (m Machine) furnish(own map[string]string) error {
	err := errors.Join(os.MkdirAll(m.Own("/run"), 0o755), os.MkdirAll(m.Own("/var/log"), 0o755),
		os.WriteFile(m.Own("/etc/resolv.conf"), []byte("nameserver "+floating(public, clientNumber).String()+"\n"), 0o644))
	for path, text := range own {
		if text == "" {
			err = errors.Join(err, os.Mkdir(m.Own(path), 0o755))
		} else {
			err = errors.Join(err, os.WriteFile(m.Own(path), []byte(text), 0o644))
		}
	}
	return err
}

// Own returns where this process finds what a machine has for itself.
func (m Machine) Own(path string) string {
	return filepath.Join(m.Dir, "own", strings.ReplaceAll(path[1:], "/", "-"))
}

// Command is a program on the machine; ashlar finds the cluster.
func (m Machine) Command(ctx context.Context, args ...string) *exec.Cmd {
	c := m.h.command(ctx, args...)
	c.Env = append(os.Environ(), "ASHLAR_CLUSTER="+m.n.clientFile(), "PATH="+filepath.Dir(m.n.bin)+":"+os.Getenv("PATH"))
	return c
}

// Inside calls f in the machine's network.
func (m Machine) Inside(f func() error) error { return m.h.inside(f) }

// Processes lists those of the machine whose command lines have a text.
func (m Machine) Processes(text string) ([]int, error) { return processes(m.h.ns, text) }

// Signal sends them a signal.
func (m Machine) Signal(text string, s syscall.Signal) error { return signalAll(m.h.ns, text, s) }

// Cables pulls both out, with "down", or puts them in, with "up".
func (m Machine) Cables(state string) error {
	return errors.Join(m.n.cable(m.h, "prv", state), m.n.cable(m.h, "pub", state))
}

// Start starts the node again when it has ended.
func (m Machine) Start() error {
	<-m.h.gone
	return m.n.start(m.h)
}

// Floating returns an address that no machine has by itself, by a number from 100 to 253.
func (m *Machines) Floating(number int) netip.Addr { return floating(public, number) }
