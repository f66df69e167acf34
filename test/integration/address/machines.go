package address

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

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
	h    *harness.Host
	c    *cluster
}

// StartMachines starts them, with further files and directories of their own: by path, a file's text or "" for a
// directory. They end with the test. Each function in prepare is called for each machine before its node starts.
func StartMachines(t *testing.T, own map[string]string, prepare ...func(Machine) error) *Machines {
	t.Helper()
	m := new(Machines)
	start(t, func(c *cluster) {
		m.Client = Machine{c.client.Name, c.client.Dir, floating(public, clientNumber), c.client, c}
		c.Check(m.Client.furnish(own))
		for i, h := range c.Hosts {
			m.Nodes = append(m.Nodes, Machine{h.Name, h.Dir, floating(public, i+1), h, c})
			c.Check(m.Nodes[i].furnish(own))
		}
		for _, f := range prepare {
			for _, machine := range append(m.Nodes, m.Client) {
				c.Check(f(machine))
			}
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

// Own returns the file or directory that replaces a path on the machine.
func (m Machine) Own(path string) string { return m.h.Overlay(path) }

// Command returns a command that runs on the machine and can use the cluster.
func (m Machine) Command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := m.h.Command(ctx, args...)
	cmd.Env = m.c.Environ()
	return cmd
}

// NodePID returns the process ID of the machine's node.
func (m Machine) NodePID() int { return m.h.Node.PID }

// Inside calls f in the machine's network.
func (m Machine) Inside(f func() error) error { return m.h.Namespace.Inside(f) }

// Processes lists the machine's processes whose command line contains text.
func (m Machine) Processes(text string) ([]int, error) { return m.h.Namespace.Processes(text) }

// Signal sends them a signal.
func (m Machine) Signal(text string, s syscall.Signal) error { return m.h.Namespace.SignalAll(text, s) }

// Cables pulls both out, with "down", or puts them in, with "up".
func (m Machine) Cables(state string) error {
	return errors.Join(m.c.cable(m.h, privateBridge, state), m.c.cable(m.h, publicBridge, state))
}

// Start starts the node again when it has ended.
func (m Machine) Start() error {
	<-m.h.Node.Done
	return m.c.StartNode(m.h)
}

// Floating returns an address that no machine has by itself, by a number from 100 to 253.
func (m *Machines) Floating(number int) netip.Addr { return floating(public, number) }
