package harness

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/node/faults"
	"github.com/ashlarfs/ashlar/report"
)

// FaultsFile is the name of the file in a host's directory that holds fault injection rules. A
// node follows the rules if the file exists when the node starts.
const FaultsFile = "faults"

// Host is a simulated machine: a network namespace and a directory.
type Host struct {
	Name      string
	Dir       string
	IP        string // the address of its node
	Namespace Namespace
	Node      *Process // the latest node process, nil before the first start

	// PrivatePIDs gives each command its own PID and mount namespaces. Only SIGKILL then reaches the program.
	PrivatePIDs bool
}

// NewHost creates a host without network links.
func NewHost(name, dir, ip string) (*Host, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	ns, err := NewNamespace()
	if err != nil {
		return nil, err
	}
	return &Host{Name: name, Dir: dir, IP: ip, Namespace: ns}, nil
}

// Addr returns the address and port of the host's node.
func (h *Host) Addr() string { return net.JoinHostPort(h.IP, strconv.Itoa(config.DefaultPort)) }

// File returns the path of a file in the host's directory.
func (h *Host) File(name string) string { return filepath.Join(h.Dir, name) }

// Overlay returns the path of the file or directory that replaces an absolute path, such as
// /var/log, for the host's commands. The replaced path must not contain a hyphen.
func (h *Host) Overlay(path string) string {
	return filepath.Join(h.File("own"), strings.ReplaceAll(path[1:], "/", "-"))
}

// Command returns a command that runs on the host and sees the host's overlays.
func (h *Host) Command(ctx context.Context, args ...string) *exec.Cmd {
	const script = `for f in "$0"/*; do [ ! -e "$f" ] || mount -n --bind "$f" "/$(echo "${f##*/}" | tr - /)" || exit; done; exec "$@"`
	args = append([]string{"sh", "-c", script, h.File("own")}, args...)
	if h.PrivatePIDs {
		args = append([]string{"unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--propagation", "slave"}, args...)
	}
	return h.Namespace.Command(ctx, args...)
}

// Remove kills all processes of the host and deletes its namespace. The directory stays.
func (h *Host) Remove() {
	h.Node.Stop(syscall.SIGKILL)
	h.Namespace.Remove()
}

// AddHost adds the host for the next node. Connect it with a Bridge.
func (c *Cluster) AddHost(ip string) (*Host, error) {
	name := fmt.Sprintf("n%d", len(c.Hosts)+1)
	h, err := NewHost(name, filepath.Join(c.Dir, name), ip)
	if err == nil {
		c.Hosts = append(c.Hosts, h)
	}
	return h, err
}

// Configure writes the secret, the client file and the configuration of every host. Each node is a
// master and a chunkserver with one disk. If adjust is not nil, it can change that.
func (c *Cluster) Configure(adjust func(*Host, *config.Serve)) error {
	var id ashlar.ClusterID
	_, _ = rand.Read(id[:])                         // It never fails.
	id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80 // a version 4 UUID
	if err := config.WriteFile(filepath.Join(c.Dir, "secret"), append(config.NewSecret(), '\n'), 0o600); err != nil {
		return err
	}
	var masters []config.Master
	for _, h := range c.Hosts {
		masters = append(masters, config.Master{Name: h.Name, Addr: h.Addr()})
	}
	for _, h := range c.Hosts {
		conf := &config.Serve{
			Cluster: id, Name: h.Name, Listen: h.Addr(), Advertise: h.Addr(), Data: "data", Master: true, Chunkserver: true, Masters: masters,
			Disks: []config.Disk{{Path: "disk", Reserve: 64 << 20}}, KeepSecret: true, // the client file has only the secret
		}
		if adjust != nil {
			adjust(h, conf)
		}
		for _, disk := range conf.Disks {
			if err := os.MkdirAll(h.File(disk.Path), 0o755); err != nil {
				return err
			}
		}
		if err := config.WriteFile(h.File("ashlar.toml"), config.ServeText(conf, "../secret"), 0o644); err != nil {
			return err
		}
	}
	return config.WriteFile(c.ClientFile(), config.ClientText(id, masters, "secret", "main"), 0o644)
}

// TwoReplicas is an argument for Configure. Benchmarks use it, because the compared systems have two replicas.
func TwoReplicas(_ *Host, conf *config.Serve) { conf.Pool.Replicas = 2 }

// StartNode starts the node of a host. The flags are those of `ashlar serve`.
func (c *Cluster) StartNode(h *Host, flags ...string) error {
	cmd := h.Command(context.Background(), append([]string{c.Binary, "serve", "--config", h.File("ashlar.toml")}, flags...)...)
	if _, err := os.Stat(h.File(FaultsFile)); err == nil {
		cmd.Env = append(os.Environ(), faults.Env+"="+h.File(FaultsFile))
	}
	p, err := StartProcess(cmd, h.File("log"))
	if err == nil {
		h.Node = p
	}
	return err
}

// StartNodes starts the nodes of all hosts, and waits until CheckRecovered succeeds.
func (c *Cluster) StartNodes(ctx context.Context) error {
	for _, h := range c.Hosts {
		if err := c.StartNode(h); err != nil {
			return err
		}
	}
	err := Poll(ctx, HangTimeout, func() error {
		status, err := c.Status(ctx)
		if err != nil {
			return err
		}
		return c.CheckRecovered(&status)
	})
	if err != nil {
		return fmt.Errorf("%w\n%s", err, c.Logs())
	}
	return nil
}

// CheckRecovered returns an error unless the status shows every host as a live master and a live
// chunkserver, and every replica as in sync.
func (c *Cluster) CheckRecovered(s *report.Status) error {
	chunkservers, masters := 0, 0
	for _, n := range s.Nodes {
		if n.Alive {
			chunkservers++
		}
	}
	for _, m := range s.Masters {
		if m.Alive {
			masters++
		}
	}
	if chunkservers < len(c.Hosts) || masters < len(c.Hosts) || !s.Redundant || len(s.Groups) == 0 {
		return fmt.Errorf("%d chunkservers and %d masters of %d, %d groups, redundant: %v, %s: %v",
			chunkservers, masters, len(c.Hosts), len(s.Groups), s.Redundant, s.Health, s.Problems)
	}
	return nil
}
