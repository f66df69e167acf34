package devcluster

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ReadyTimeout is how long a cluster may take to be ready unless said
// otherwise.
const ReadyTimeout = time.Minute

// Options is what a user asks of Up. The zero value of each means what the
// directory says already, or its default.
type Options struct {
	Nodes    int
	BasePort int
	Replicas int
	Gateways int // nodes that serve iSCSI
	// Portals are addresses, host:port, at each of which one of the gateways serves;
	// the others have ports of the loopback.
	Portals []string
	// S3 makes every node a gateway with S3 ports, and creates a key and a bucket.
	S3      bool
	Console string // host:port of the first node's console
	Volume  string
	Mount   string
	// MountFailed, if set, makes the mount optional: if the volume cannot be mounted, Up calls it with
	// the reason and continues without a mount.
	MountFailed func(error)
	// Timeout is how long the cluster may take to be ready.
	Timeout time.Duration
}

// Up starts the cluster under c.Dir, making it first if needed, calls ready
// when all of it is usable, and stays until ctx ends; then it stops
// everything in order.
func (c *Cluster) Up(ctx context.Context, o Options, ready func(*State)) error {
	if err := os.MkdirAll(c.Dir, 0o755); err != nil {
		return err
	}
	lock, err := lockFile(filepath.Join(c.Dir, "up.lock"), false)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ashlar.E("dev up", ashlar.Busy, c.Dir, fmt.Errorf("another `ashlar dev up` is running in this directory; stop it with `ashlar dev down --dir %s`", c.Dir))
	}
	if err != nil {
		return fmt.Errorf("cannot lock %s: %w", c.Dir, err)
	}
	defer lock.Close()
	kept := ports{}
	defer kept.release()
	s, err := c.prepare(o, kept)
	if err != nil {
		return err
	}
	if err := c.notePID(); err != nil {
		return err
	}
	defer os.Remove(filepath.Join(c.Dir, "up.pid"))
	runErr := c.run(ctx, s, o, ready)
	sctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*stopTimeout)
	defer cancel()
	return errors.Join(runErr, c.stopAll(sctx))
}

func (c *Cluster) notePID() error {
	p := process{PID: os.Getpid()}
	p.Start, _, _ = procStat(p.PID)
	b, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return config.WriteFile(filepath.Join(c.Dir, "up.pid"), append(b, '\n'), 0o644)
}

// prepare makes or reads the state and writes every file. The addresses of all nodes are kept.
func (c *Cluster) prepare(o Options, kept ports) (s *State, err error) {
	err = locked(c.Dir, func() error {
		s, err = Load(c.Dir)
		if errors.Is(err, ashlar.NotExist) {
			s, err = newState(o, kept)
		}
		if err != nil {
			return err
		}
		if err := s.merge(c.Dir, o, kept); err != nil {
			return err
		}
		for _, n := range s.Nodes {
			_ = kept.keep(n.Addr) // or the node runs, or says who has its port
			_ = kept.keep(n.Console)
			for _, addr := range []string{n.Portal, n.S3, n.S3HTTPS} {
				if addr != "" {
					_ = kept.keep(addr)
				}
			}
		}
		return errors.Join(s.writeFiles(c.Dir), s.save(c.Dir))
	})
	return s, err
}

// newState makes a cluster that was not there.
func newState(o Options, kept ports) (*State, error) {
	n := o.Nodes
	if n == 0 {
		n = NodesDefault
	}
	if n < 1 || n > NodesMax {
		return nil, ashlar.E("dev up", ashlar.Invalid, "", fmt.Errorf("cannot start %d nodes: the number must be between 1 and %d", n, NodesMax))
	}
	replicas := o.Replicas
	if replicas < 0 || replicas > ashlar.ReplicasMax || replicas > n {
		return nil, ashlar.E("dev up", ashlar.Invalid, "", fmt.Errorf("cannot keep %d replicas on %d nodes: the number of replicas must be between 1 and %d, and each replica needs its own node", replicas, n, ashlar.ReplicasMax))
	}
	addrs, err := kept.choose(n, o.BasePort, nil)
	if err != nil {
		return nil, err
	}
	s := &State{Version: stateVersion, Cluster: newClusterID().String(), Replicas: replicas, Volume: VolumeDefault}
	for i, a := range addrs {
		s.Nodes = append(s.Nodes, Node{Name: nodeName(i), Addr: a, Master: i < voters(n)})
	}
	return s, nil
}

// newClusterID makes a random (version 4) UUID.
func newClusterID() ashlar.ClusterID {
	var id ashlar.ClusterID
	rand.Read(id[:]) // never fails
	id[6] = id[6]&0x0f | 0x40
	id[8] = id[8]&0x3f | 0x80
	return id
}

// addGateways has at least n nodes serve iSCSI, and one at each of some portals.
func (s *State) addGateways(n int, portals []string, kept ports) error {
	portals = slices.DeleteFunc(slices.Clone(portals), func(p string) bool { return slices.Contains(s.Portals(), p) })
	if n = max(n, len(s.Portals())+len(portals)); n < 0 || n > len(s.Nodes) {
		return ashlar.E("dev up", ashlar.Invalid, "", fmt.Errorf("cannot run %d gateways on %d nodes: each gateway needs its own node", n, len(s.Nodes)))
	}
	for i := range s.Nodes {
		if len(s.Portals()) >= n {
			break
		}
		if s.Nodes[i].Portal != "" {
			continue
		}
		if len(portals) > 0 {
			s.Nodes[i].Portal, portals = portals[0], portals[1:]
			continue
		}
		p, err := kept.choose(1, 0, s.taken())
		if err != nil {
			return err
		}
		s.Nodes[i].Portal = p[0]
	}
	return nil
}

// taken returns the addresses that nodes have.
func (s *State) taken() map[string]bool {
	taken := map[string]bool{}
	for _, n := range s.Nodes {
		taken[n.Addr], taken[n.Portal], taken[n.Console] = true, true, true
		taken[n.S3], taken[n.S3HTTPS] = true, true
	}
	return taken
}

// addConsoles gives every node an address for its console: the first node first, unless that is "".
func (s *State) addConsoles(first string, kept ports) error {
	if a, err := netip.ParseAddrPort(first); first != "" && (err != nil || a.Port() == 0) {
		return ashlar.E("dev up", ashlar.Invalid, first, errors.New("--console needs an IP address and a port, such as 127.0.0.1:9425"))
	}
	for i := range s.Nodes {
		switch n := &s.Nodes[i]; {
		case i == 0 && first != "":
			n.Console = first
		case n.Console == "":
			addrs, err := kept.choose(1, 0, s.taken())
			if err != nil {
				return err
			}
			n.Console = addrs[0]
		}
	}
	return nil
}

// merge lays what is asked for now over what the directory says, refusing
// what cannot change by asking.
func (s *State) merge(dir string, o Options, kept ports) error {
	if o.Nodes != 0 && o.Nodes != len(s.Nodes) {
		return ashlar.E("dev up", ashlar.Invalid, dir, fmt.Errorf("the existing cluster has %d nodes; omit --nodes, and add nodes with `ashlar dev add --dir %s`", len(s.Nodes), dir))
	}
	if o.Replicas != 0 && o.Replicas != s.Replicas {
		return ashlar.E("dev up", ashlar.Invalid, dir, errors.New("the existing cluster was created with another number of replicas; omit --replicas, and change the number with `ashlar pool set`"))
	}
	if o.S3 {
		o.Gateways = max(o.Gateways, len(s.Nodes))
	}
	if err := s.addGateways(o.Gateways, o.Portals, kept); err != nil {
		return err
	}
	if o.S3 {
		if err := s.addS3(kept); err != nil {
			return err
		}
	}
	if o.BasePort != 0 && s.Nodes[0].Addr != loopback(o.BasePort) {
		return ashlar.E("dev up", ashlar.Invalid, dir, fmt.Errorf("the existing cluster already has its ports (%s); omit --base-port", s.Nodes[0].Addr))
	}
	if o.Volume != "" {
		if !config.ValidName(o.Volume) {
			return ashlar.E("dev up", ashlar.Invalid, o.Volume, errors.New(config.NameRule))
		}
		s.Volume = o.Volume
	}
	s.Mount = o.Mount
	return s.addConsoles(o.Console, kept)
}

// ending is a process that ended under Up.
type ending struct {
	name string
	err  error
}

// run starts everything, waits until it is usable and then until ctx ends.
func (c *Cluster) run(ctx context.Context, s *State, o Options, ready func(*State)) error {
	ended := make(chan ending, 2*NodesMax)
	for _, n := range s.Nodes {
		if err := c.startNode(n.Name, func(err error) { ended <- ending{n.Name, err} }); err != nil {
			return err
		}
	}
	if o.Timeout == 0 {
		o.Timeout = ReadyTimeout
	}
	rctx, cancel := context.WithTimeout(ctx, o.Timeout)
	err := c.becomeReady(rctx, s, o, ended)
	cancel()
	if err != nil {
		if ctx.Err() != nil {
			return nil // interrupted: a clean stop
		}
		return err
	}
	ready(s)
	for {
		select {
		case <-ctx.Done():
			return nil
		case e := <-ended:
			c.Logf("%s", c.describe(s, e))
		}
	}
}

// describe says in one line what it means that a process ended.
func (c *Cluster) describe(s *State, e ending) string {
	how := "ended"
	if e.err != nil {
		how = "ended: " + e.err.Error()
	}
	if e.name == "" {
		return fmt.Sprintf("the mount at %s %s; see %s", s.Mount, how, filepath.Join(c.Dir, "mount.log"))
	}
	return fmt.Sprintf("%s %s; start it again with `ashlar dev start --dir %s %s`", e.name, how, c.Dir, e.name)
}

// becomeReady waits until all disks are registered, groups are in-sync, there
// is a leader, the volume is there and the mount answers. A process that ends
// ends the wait.
func (c *Cluster) becomeReady(ctx context.Context, s *State, o Options, ended chan ending) error {
	a, err := c.Connect(c.ClientFile())
	if err != nil {
		return err
	}
	defer a.Close()
	wctx, cancel := context.WithCancel(ctx)
	watched := make(chan error, 1)
	go func() {
		defer cancel()
		select {
		case e := <-ended:
			watched <- c.diedEarly(s, e)
		case <-wctx.Done():
			watched <- nil
		}
	}()
	missing, err := c.stages(wctx, a, s, o, ended)
	cancel()
	if died := <-watched; died != nil {
		return died
	}
	if err != nil && ctx.Err() != nil {
		return ashlar.E("dev up", ashlar.Timeout, "", fmt.Errorf("the cluster was not ready in time while waiting for %s: %w; the logs are in %s/n*/log", missing, err, c.Dir))
	}
	return err
}

// stages does what is left to do in order and names what it was at.
func (c *Cluster) stages(ctx context.Context, a Admin, s *State, o Options, ended chan<- ending) (at string, err error) {
	members, err := readyNodes(ctx, a, s)
	if err != nil {
		return "the nodes", err
	}
	if err := a.EnsureVolume(ctx, s.Volume); err != nil {
		return "the volume " + s.Volume, err
	}
	for _, n := range members {
		if err := readyPortal(ctx, a, n.Name, n.Portal); err != nil {
			return "the iSCSI portal " + n.Portal, err
		}
	}
	if o.S3 {
		if at, err := c.readyS3(ctx, a, s, members); err != nil {
			return at, err
		}
	}
	if s.Mount == "" {
		return "", nil
	}
	at = "the mount at " + s.Mount
	err = c.mount(ctx, s, ended)
	if err == nil || o.MountFailed == nil || ctx.Err() != nil {
		return at, err
	}
	o.MountFailed(err)
	return at, c.forgetMount(s)
}

// readyPortal waits until a node's portal, if it has one, accepts connections. A drained gateway
// keeps its portal closed, and counts as ready.
func readyPortal(ctx context.Context, a Admin, name, portal string) error {
	var cause error
	err := wait(ctx, func() bool {
		if portal == "" || answers(portal) {
			return true
		}
		drained, err := a.GatewayDrained(ctx, name)
		if cause == nil || ctx.Err() == nil { // the timeout must not replace an earlier cause
			cause = err
		}
		return err == nil && drained
	})
	if err != nil && cause != nil {
		return fmt.Errorf("cannot check whether gateway %s is drained: %w (%w)", name, cause, err)
	}
	return err
}

// diedEarly is the error of a process that ended before all was ready.
func (c *Cluster) diedEarly(s *State, e ending) error {
	if e.name != "" {
		return c.endedEarly(e.name, e.err)
	}
	log := filepath.Join(c.Dir, "mount.log")
	return ashlar.E("dev up", ashlar.Other, "", fmt.Errorf("%s; last lines of its log:\n%s", c.describe(s, e), tail(log)))
}

// readyNodes waits until the masters see every disk and all replicas. It returns the nodes that have not been removed.
// The others cannot connect, because their certificates are revoked.
func readyNodes(ctx context.Context, a Admin, s *State) (members []Node, err error) {
	var lacks error
	err = wait(ctx, func() bool {
		var st *wire.Status
		var removed map[string]bool
		if st, lacks = a.Status(ctx); lacks == nil {
			removed, lacks = a.Removed(ctx)
		}
		if lacks != nil {
			return false
		}
		members = slices.DeleteFunc(slices.Clone(s.Nodes), func(n Node) bool { return removed[n.Name] })
		ok := countReadyNodes(st)
		var what []string
		if st.Leader == "" {
			what = append(what, "no leader")
		}
		up := 0
		for _, m := range st.Masters {
			if m.Alive && m.Match > 0 {
				up++
			}
		}
		if n := len(st.Masters); up < n { // not those of s: a master may have been removed
			what = append(what, fmt.Sprintf("%d of %d masters up", up, n))
		}
		if ok < len(members) {
			what = append(what, fmt.Sprintf("%d of %d nodes ready", ok, len(members)))
		}
		if len(st.Groups) == 0 {
			what = append(what, "no placement groups yet")
		} else if !st.Redundant {
			what = append(what, "replicas missing")
		}
		if len(what) > 0 {
			lacks = errors.New(strings.Join(what, ", "))
		}
		return lacks == nil
	})
	if err != nil && lacks != nil {
		return nil, fmt.Errorf("%w (%w)", lacks, err)
	}
	return members, err
}

// countReadyNodes counts the nodes that have a working disk, and the running nodes whose disks were all removed.
func countReadyNodes(st *wire.Status) (n int) {
	ready := map[string]bool{}
	for _, node := range st.Nodes {
		ready[node.Name] = node.Alive && !slices.ContainsFunc(st.Disks, func(d wire.DiskStatus) bool { return d.Node == node.Name })
	}
	for _, d := range st.Disks {
		ready[d.Node] = ready[d.Node] || slices.Contains([]string{"ok", "full", "draining", "drained"}, d.State)
	}
	for _, ok := range ready {
		if ok {
			n++
		}
	}
	return n
}
