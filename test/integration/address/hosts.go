// Package address runs a cluster on hosts that are network namespaces, each with one interface
// to the other nodes and one to clients, and looks who answers for floating addresses while
// nodes are killed, stopped and cut off.
package address

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/node/faults"
)

// Every host has number i in both networks; the client is clientNumber.
const (
	private, public, public6 = "10.99.0.", "198.51.100.", "2001:db8::"
	clientNumber             = 254
)

// host is a network namespace, and the node in it.
type host struct {
	name, ns, dir string
	cmd           *exec.Cmd
	gone          chan struct{}
}

// network is a switch for each of two networks, and hosts at both.
type network struct {
	dir, bin string
	hub      string // the namespace of the switches
	client   *host
	hosts    []*host
	masters  []config.Master
}

// commands runs lines of commands that must succeed.
func commands(lines ...string) error {
	for _, l := range lines {
		f := strings.Fields(l)
		if out, err := exec.Command(f[0], f[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", l, err, out)
		}
	}
	return nil
}

// namespaces begins the names of all namespaces; the process that made them follows.
const namespaces = "ashlar-address-"

// sweep takes away what tests left that were killed.
func sweep() error {
	left, err := filepath.Glob("/run/netns/" + namespaces + "*")
	for _, ns := range left {
		name := filepath.Base(ns)
		pid, _, _ := strings.Cut(strings.TrimPrefix(name, namespaces), "-")
		if _, gone := os.Stat("/proc/" + pid); gone == nil {
			continue
		}
		err = errors.Join(err, signalAll(name, "", syscall.SIGKILL), commands("ip netns del "+name))
	}
	return err
}

// newNetwork makes namespaces and configurations, all of which close takes away.
func newNetwork(dir, bin string, nodes int) (*network, error) {
	if err := sweep(); err != nil {
		return nil, err
	}
	unique := fmt.Sprintf("%s%d-", namespaces, os.Getpid())
	n := &network{dir: dir, bin: bin, hub: unique + "hub", client: &host{name: "client", ns: unique + "client", dir: filepath.Join(dir, "client")}}
	in := "ip -n " + n.hub + " link "
	err := commands("ip netns add "+n.hub, in+"add prv type bridge", in+"add pub type bridge", in+"set prv up", in+"set pub up")
	if err != nil {
		return n, err
	}
	if err := n.plug(n.client, clientNumber); err != nil {
		return n, err
	}
	for i := 1; i <= nodes; i++ {
		h := &host{name: fmt.Sprintf("n%d", i), ns: fmt.Sprintf("%s%d", unique, i), dir: filepath.Join(dir, fmt.Sprintf("n%d", i))}
		n.hosts = append(n.hosts, h)
		n.masters = append(n.masters, config.Master{Name: h.name, Addr: fmt.Sprintf("%s%d:%d", private, i, config.DefaultPort)})
		if err := n.plug(h, i); err != nil {
			return n, err
		}
	}
	return n, n.configure()
}

// plug makes a host: eth0 leads to clients, eth1 to the other nodes.
func (n *network) plug(h *host, number int) error {
	in := "ip -n " + h.ns + " "
	return commands("ip netns add "+h.ns,
		fmt.Sprintf("ip -n %s link add pub%d type veth peer name eth0 netns %s", n.hub, number, h.ns),
		fmt.Sprintf("ip -n %s link add prv%d type veth peer name eth1 netns %s", n.hub, number, h.ns),
		fmt.Sprintf("ip -n %s link set pub%d master pub up", n.hub, number),
		fmt.Sprintf("ip -n %s link set prv%d master prv up", n.hub, number),
		in+"link set lo up", in+"link set eth0 up", in+"link set eth1 up",
		fmt.Sprintf("%saddr add %s%d/24 dev eth0", in, public, number),
		fmt.Sprintf("%saddr add %s%d/64 dev eth0 nodad", in, public6, number),
		fmt.Sprintf("%saddr add %s%d/24 dev eth1", in, private, number))
}

// cable pulls out a host's cable to a network, pub or prv, or puts it in.
func (n *network) cable(h *host, network, state string) error {
	return commands(fmt.Sprintf("ip -n %s link set %s%s %s", n.hub, network, strings.TrimPrefix(h.name, "n"), state))
}

func (n *network) clientFile() string { return filepath.Join(n.dir, "client.toml") }

func (n *network) configure() error {
	id, err := ashlar.ParseClusterID("a1b2c3d4-0000-4000-8000-000000000001")
	if err != nil {
		return err
	}
	if err := config.WriteFile(filepath.Join(n.dir, "secret"), append(config.NewSecret(), '\n'), 0o600); err != nil {
		return err
	}
	for i, h := range n.hosts {
		if err := os.MkdirAll(filepath.Join(h.dir, "disk"), 0o755); err != nil {
			return err
		}
		text := config.ServeText(&config.Serve{
			Cluster: id, Name: h.name, Listen: n.masters[i].Addr, Advertise: n.masters[i].Addr, Data: "data", Master: true, Chunkserver: true,
			Gateway: &config.Gateway{}, Masters: n.masters, Disks: []config.Disk{{Path: "disk", Reserve: 64 << 20}}, Pool: config.Pool{Replicas: config.DefaultReplicas},
		}, "../secret")
		if err := config.WriteFile(filepath.Join(h.dir, "ashlar.toml"), text, 0o644); err != nil {
			return err
		}
	}
	return config.WriteFile(n.clientFile(), config.ClientText(id, n.masters, "secret", "main"), 0o644)
}

// start starts a node that does not run.
func (n *network) start(h *host) error {
	log, err := os.OpenFile(filepath.Join(h.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	// ip becomes the node: the process started is the one to kill.
	h.cmd = h.command(context.Background(), n.bin, "serve", "--config", filepath.Join(h.dir, "ashlar.toml"))
	h.cmd.Stdout, h.cmd.Stderr = log, log
	if _, err := os.Stat(h.rules()); err == nil {
		h.cmd.Env = append(os.Environ(), faults.Env+"="+h.rules())
	}
	h.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a thread that ends is not the end of this process
	if err := h.cmd.Start(); err != nil {
		return err
	}
	h.gone = make(chan struct{})
	go func(cmd *exec.Cmd, gone chan struct{}) {
		_ = cmd.Wait() // it is killed more often than not
		close(gone)
	}(h.cmd, h.gone)
	return nil
}

// rules names the file by which a node's disks fail, if it is there when the node starts.
func (h *host) rules() string { return filepath.Join(h.dir, "faults") }

// signal sends a signal to a node.
func (h *host) signal(s syscall.Signal) error { return h.cmd.Process.Signal(s) }

// close ends all nodes and takes everything away.
func (n *network) close() error {
	var errs []error
	for _, h := range append(n.hosts, n.client) {
		if h.cmd != nil {
			_ = h.cmd.Process.Kill() // it may have ended
			<-h.gone
		}
		errs = append(errs, signalAll(h.ns, "", syscall.SIGKILL), commands("ip netns del "+h.ns))
	}
	return errors.Join(append(errs, commands("ip netns del "+n.hub))...)
}

// inside calls f in the network namespace of a host: sockets that it opens stay there.
func (h *host) inside(f func() error) error {
	done := make(chan error)
	go func() { done <- h.enter(f) }()
	return <-done
}

// enter gives its thread back as it was. One that ends takes the processes with it that it has ever started
// with a Pdeathsig, such as virtual machines (prctl(2)).
func (h *host) enter(f func() error) error {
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
	ns, err := os.Open(filepath.Join("/run/netns", h.ns))
	if err != nil {
		return err
	}
	defer ns.Close()
	if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
		return err
	}
	return f()
}

// floating is an address that no host has by itself.
func floating(prefix string, number int) netip.Addr {
	return netip.MustParseAddr(fmt.Sprintf("%s%d", prefix, number))
}
