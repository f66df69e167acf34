package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/harness/device"
)

const (
	nodes    = 3
	volume   = "main"
	bridge   = "ashlar0"
	network  = "10.98.0." // of the bridge; clients are at .254
	clientIP = network + "254"
	// readyTimeout is how long a start may take, repairTimeout how long until
	// everything is redundant after the last fault.
	readyTimeout  = 60 * time.Second
	repairTimeout = 90 * time.Second
	pprofPort     = "6060"
)

// node is a host and its current faults.
type node struct {
	*harness.Host
	number string   // the last part of its address and of the names of its interfaces
	proc   *process // the latest process
	lives  []*process
	relay  *relay // nil unless the link is slow

	disks   map[string]*device.Device // by role, with -disks
	down    int
	disk    []string // rules of internal/node/faults
	clock   []string
	logRead int64 // how far deaths were looked for
}

// process is a started process and the faults that it has suffered.
type process struct {
	*harness.Process
	paused   bool
	suffered bool      // it has had disk errors, so it may exit
	killed   time.Time // just before SIGKILL was sent, or zero

	first map[bool]look // its first idle state as a follower (false) and as the leader (true)
}

// start starts a command and appends its output to a file.
func start(c *exec.Cmd, log string) (*process, error) {
	p, err := harness.StartProcess(c, log)
	if err != nil {
		return nil, err
	}
	return &process{Process: p}, nil
}

// signal sends a signal unless the process has exited.
func (p *process) signal(s syscall.Signal) {
	if !p.Exited() {
		if s == syscall.SIGKILL && p.killed.IsZero() {
			p.killed = time.Now()
		}
		_ = p.Signal(s) // The process may exit meanwhile.
	}
}

// pause stops a process and returns what lets it go on; nil if it is gone or
// stopped already.
func (p *process) pause() (end func() error) {
	if p.paused || p.Exited() {
		return nil
	}
	p.paused = true
	p.signal(syscall.SIGSTOP)
	return func() error {
		p.paused = false
		p.signal(syscall.SIGCONT)
		return nil
	}
}

// cluster is the nodes, on a bridge, and a session of the driver.
type cluster struct {
	*harness.Cluster
	nodes   []*node
	admin   *session
	mount   *mount
	stopped bool
	lives   map[string]*process // by what they call themselves in logs
	proofs  int                 // deaths that masters took as proven
	rounds  int                 // that have begun
	owned   string              // begins the name of the lock that the "owner" has
}

// newCluster makes a cluster in a directory of the given name.
func newCluster(ctx context.Context, o *options, name string) (*cluster, error) {
	bin, err := filepath.Abs(o.bin)
	if err != nil {
		return nil, err
	}
	c := &cluster{Cluster: &harness.Cluster{Binary: bin, Dir: filepath.Join(o.dir, name)}, lives: map[string]*process{}, owned: imageLock}
	if err := c.build(o); err != nil {
		c.stop()
		return nil, err
	}
	for _, n := range c.nodes {
		if err := c.start(n); err != nil {
			c.stop()
			return nil, err
		}
	}
	err = c.begin(ctx)
	if err == nil && o.iscsi {
		err = c.makeDisk(ctx)
	}
	if err == nil && o.nfs {
		c.owned = addressLock + floating[0]
		err = c.makeExport(ctx)
	}
	if err != nil {
		logs := c.Logs()
		c.stop()
		return nil, fmt.Errorf("before any fault: %w\n%s", err, logs)
	}
	return c, nil
}

// build makes the network, the disks and the configurations.
func (c *cluster) build(o *options) error {
	if err := createBridge(); err != nil {
		return err
	}
	for range nodes {
		if _, err := c.addNode(); err != nil {
			return err
		}
	}
	if o.disks {
		if err := c.makeDisks(); err != nil {
			return err
		}
	}
	for _, n := range c.nodes {
		if err := c.writeRules(n); err != nil {
			return err
		}
	}
	return c.Configure(func(h *harness.Host, conf *config.Serve) {
		conf.Disks[0].Path = "chunks"
		conf.Gateway = &config.Gateway{Portals: []string{portal(h)}}
	})
}

// createBridge creates the bridge with a fixed hardware address. By default a bridge borrows the
// address of one of its ports, and ports leave the bridge when a link becomes slow.
func createBridge() error {
	if err := (harness.Bridge{Name: bridge}).Create("", clientIP+"/24"); err != nil {
		return err
	}
	return harness.ExecLines("ip link set " + bridge + " address 02:00:00:00:00:fe")
}

// addNode adds a host and its link. See slow.go for a diagram of the interfaces.
func (c *cluster) addNode() (*node, error) {
	i := strconv.Itoa(len(c.nodes) + 1)
	h, err := c.AddHost(network + i)
	if err != nil {
		return nil, err
	}
	n := &node{Host: h, number: i}
	c.nodes = append(c.nodes, n)
	if err := (harness.Bridge{Name: bridge}).Connect("v"+i, h.Namespace, "eth0", h.IP+"/24"); err != nil {
		return nil, err
	}
	return n, harness.ExecLines("ip link set v"+i+" arp off",
		"ip link add w"+i+" type veth peer name x"+i, "ip link set w"+i+" arp off up", "ip link set x"+i+" arp off up")
}

// ashlar runs a command as the administrator.
func (c *cluster) ashlar(ctx context.Context, args ...string) error {
	_, err := c.Run(ctx, args...)
	return err
}

// start starts a node that is not running.
func (c *cluster) start(n *node) error {
	if err := c.StartNode(n.Host, "--pprof", net.JoinHostPort(n.IP, pprofPort)); err != nil {
		return err
	}
	n.proc = &process{Process: n.Node, suffered: len(n.disk) > 0}
	n.lives = append(n.lives, n.proc)
	return nil
}

// kill ends a node at once and waits until it is gone.
func (c *cluster) kill(n *node) {
	n.proc.signal(syscall.SIGKILL)
	<-n.proc.Done
}

// writeRules puts what is wrong with a node's disks and clock into force.
func (c *cluster) writeRules(n *node) error {
	text := strings.Join(append(append([]string{"# what is wrong now"}, n.disk...), n.clock...), "\n") + "\n"
	return config.WriteFile(n.File(harness.FaultsFile), []byte(text), 0o644)
}

// begin waits for the cluster and makes a volume.
func (c *cluster) begin(ctx context.Context) (err error) {
	dctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	if c.admin, err = open(dctx, c.ClientFile(), "chaos", slog.New(slog.DiscardHandler)); err != nil {
		return err
	}
	if err := c.whole(ctx, readyTimeout); err != nil {
		return err
	}
	policy := ashlar.Policy{ChunkSize: ashlar.ChunkSizeMin, StripeWidth: 4, StripeUnit: ashlar.ChunkSizeMin}
	if err := c.admin.do(dctx, &wire.SetVolume{Name: volume, Mode: 0o777, Policy: policy}, &wire.VolumeReply{}); err != nil {
		return err
	}
	m := &mount{cluster: c.Cluster, dir: filepath.Join(c.Dir, "mnt"), log: filepath.Join(c.Dir, "mnt.log")}
	c.mount = m
	if err := m.start(); err != nil {
		return err
	}
	return m.ready(ctx)
}

// stop ends everything and takes it down.
func (c *cluster) stop() {
	if c.stopped {
		return
	}
	c.stopped = true
	if c.mount != nil && c.mount.proc != nil {
		c.mount.proc.signal(syscall.SIGKILL)
		<-c.mount.proc.Done
		_ = syscall.Unmount(c.mount.dir, syscall.MNT_DETACH) // the namespace ends anyway
	}
	if c.admin != nil {
		c.admin.close()
	}
	for _, n := range c.nodes {
		if n.proc != nil {
			c.kill(n)
		}
		if n.relay != nil {
			_ = n.relay.close() // nobody is there any more
		}
		for _, d := range n.disks {
			if err := d.Close(); err != nil {
				fmt.Fprintln(os.Stderr, "chaos:", err)
			}
		}
		_ = harness.ExecLines("ip link del v"+n.number, "ip link del w"+n.number) // They may not exist.
	}
	c.Stop()
	_ = harness.ExecLines("ip link del " + bridge) // It may not exist.
}

func (c *cluster) status(ctx context.Context) (*wire.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	var r wire.StatusReply
	if err := c.admin.do(ctx, &wire.GetStatusPage{Limit: wire.StatusPageMax}, &r); err != nil {
		return nil, err
	}
	return r.Get()
}

// whole waits until every node is there and every copy in-sync.
func (c *cluster) whole(ctx context.Context, within time.Duration) error {
	return harness.Poll(ctx, within, func() error {
		s, err := c.status(ctx)
		if err != nil {
			return err
		}
		return c.CheckRecovered(s)
	})
}
