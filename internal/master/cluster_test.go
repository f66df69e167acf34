package master

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/feature/trash"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/clock/clocktest"
	"github.com/ashlarfs/ashlar/internal/sys/socket/sockettest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var (
	testCluster = ashlar.ClusterID{0xC1}
	testSecret  = []byte("a secret of at least some length")
	root        = ashlar.Cred{}
)

func TestMain(m *testing.M) {
	clock.Real = clocktest.Bubble // every component defaults to this clock
	m.Run()
}

// cluster is masters in this process.
type cluster struct {
	t     testing.TB
	fs    vfs.FS
	dir   string
	peers []Peer
	nodes map[string]*testMaster
	tune  func(*Config)
	net   network
	racks map[string]string // of fake chunkservers, by name
	paths map[byte]string   // of the fake disks that share a directory

	observer *rpc.Client // shared by status queries, because a TLS handshake costs more than a query
}

// testMaster is one process's worth: server, client and master.
type testMaster struct {
	name   string
	server *rpc.Server
	client *rpc.Client
	master *Master
	served chan error
}

// newCluster returns n stopped masters with an in-memory disk and network. Call it in a bubble.
func newCluster(t *testing.T, n int, tune func(*Config)) *cluster {
	synctest.Wait() // panics outside a bubble
	return newClusterOn(t, new(sockettest.Network), vfs.NewMem(), "/masters", n, tune)
}

func newClusterOn(t testing.TB, s sockets, fsys vfs.FS, dir string, n int, tune func(*Config)) *cluster {
	c := &cluster{
		t: t, fs: fsys, dir: dir, nodes: map[string]*testMaster{}, tune: tune,
		net: network{sockets: s, off: map[string]bool{}, names: map[string]string{}, conns: map[net.Conn][2]string{}},
	}
	c.observer = c.clientRPC("observer")
	for i := range n {
		c.peers = append(c.peers, Peer{Name: fmt.Sprintf("m%d", i+1), Addr: c.net.Addr()})
	}
	t.Cleanup(func() {
		for name := range c.nodes {
			c.kill(name)
		}
	})
	return c
}

// startAll starts every master and waits until all have ended their start-up
// check. If the leader were killed earlier, the election could take until the
// dead threshold, which some tests set to hours.
func (c *cluster) startAll() {
	for _, p := range c.peers {
		c.start(p)
	}
	eventually(c.t, "every master is a current member", func() bool {
		for _, n := range c.nodes {
			node := n.master.node.Load()
			if node == nil {
				return false
			}
			select {
			case <-node.Current():
			default:
				return false
			}
		}
		return true
	})
}

func testLogger(name string) *slog.Logger {
	if os.Getenv("ASHLAR_TEST_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("of", name)
}

func (c *cluster) start(p Peer) *testMaster {
	c.t.Helper()
	c.net.mu.Lock()
	c.net.names[p.Addr] = p.Name
	c.net.mu.Unlock()
	id := rpc.Identity{Cluster: testCluster, Role: wire.RoleNode, Name: p.Name, Incarnation: 1, Secret: testSecret}
	n := &testMaster{
		name: p.Name, server: rpc.NewServer(id, rpc.ServerOptions{}), client: rpc.NewClient(id, rpc.ClientOptions{Dial: c.net.dialer(p.Name)}),
		served: make(chan error, 1),
	}
	cfg := Config{
		Name: p.Name, Addr: p.Addr, Cluster: testCluster, Secret: testSecret, FS: c.fs, Dir: filepath.Join(c.dir, p.Name),
		Masters: slices.Clone(c.peers), Server: n.server, RPC: n.client, Logger: testLogger(p.Name),
		Lease: 600 * time.Millisecond, Dead: 800 * time.Millisecond, Renew: 100 * time.Millisecond,
		ConsensusTick: 20 * time.Millisecond, Replicas: 1, Trash: trash.Config{Retention: -1},
	}
	if c.tune != nil {
		c.tune(&cfg)
	}
	m, err := newMaster(cfg, n.server)
	if err != nil {
		c.t.Fatal(err)
	}
	n.master = m
	n.server.HandleDeathNotices(m.liveness.verify)
	ln, err := c.net.Listen(p.Addr)
	if err != nil {
		c.t.Fatal(err)
	}
	go func() { n.served <- n.server.Serve(ln) }()
	c.nodes[p.Name] = n
	return n
}

// kill stops a master as a crash would.
func (c *cluster) kill(name string) {
	n := c.nodes[name]
	delete(c.nodes, name)
	n.end(c.t)
}

func (n *testMaster) end(t testing.TB) {
	n.server.Close()
	if err := n.master.Kill(); err != nil {
		t.Errorf("kill %s: %v", n.name, err)
	}
	n.client.Close()
	<-n.served
}

// wipe removes the directory of a stopped master.
func (c *cluster) wipe(name string) {
	c.t.Helper()
	if err := c.fs.RemoveAll(filepath.Join(c.dir, name)); err != nil {
		c.t.Fatal(err)
	}
}

// stop stops a master in order.
func (c *cluster) stop(name string) {
	c.t.Helper()
	n := c.nodes[name]
	delete(c.nodes, name)
	if err := n.master.Stop(c.ctx()); err != nil {
		c.t.Errorf("stop %s: %v", name, err)
	}
	n.server.Close()
	n.client.Close()
	<-n.served
}

// sockets is a sockettest.Network, or real TCP in a benchmark.
type sockets interface {
	Addr() string
	Listen(addr string) (net.Listener, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// network can cut masters off from each other; clients reach all of them.
type network struct {
	sockets
	mu    sync.Mutex
	off   map[string]bool   // by name
	names map[string]string // by address
	conns map[net.Conn][2]string
}

func (n *network) dialer(from string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := n.Dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		to := n.names[addr]
		if n.off[from] || n.off[to] {
			_ = conn.Close()
			return nil, errors.New("cut off")
		}
		n.conns[conn] = [2]string{from, to}
		return conn, nil
	}
}

// cut takes a master off the others' network, or brings it back.
func (n *network) cut(name string, off bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.off[name] = off
	for conn, ends := range n.conns {
		if off && (ends[0] == name || ends[1] == name) {
			_ = conn.Close()
			delete(n.conns, conn)
		}
	}
}

func (c *cluster) peer(name string) Peer {
	for _, p := range c.peers {
		if p.Name == name {
			return p
		}
	}
	c.t.Fatalf("no master %s", name)
	return Peer{}
}

func (c *cluster) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	c.t.Cleanup(cancel)
	return ctx
}

// eventually polls until ok, for up to a minute. In a test, it calls ok only when all other
// goroutines are blocked. The interval grows, so that a long wait costs little CPU time.
func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for began := time.Now(); time.Since(began) < time.Minute; {
		if _, benchmark := t.(*testing.B); !benchmark {
			synctest.Wait()
		}
		if ok() {
			return
		}
		<-time.After(5*time.Millisecond + min(time.Since(began)/10, 100*time.Millisecond))
	}
	t.Fatalf("not in time: %s", what)
}

// leader waits for a master that serves. If there is one, it returns at once, even under load.
func (c *cluster) leader() *testMaster {
	c.t.Helper()
	var out *testMaster
	found := func() bool {
		for _, n := range c.nodes {
			if n.master.Leads() && n.master.node.Load().LeaseValid() && n.master.initialised.Load() {
				out = n
				return true
			}
		}
		return false
	}
	if !found() {
		eventually(c.t, "a leader", found)
	}
	return out
}

func (c *cluster) addrs() []string {
	var out []string
	for _, p := range c.peers {
		out = append(out, p.Addr)
	}
	return out
}

func (c *cluster) clientRPC(name string) *rpc.Client {
	cl := rpc.NewClient(rpc.Identity{
		Cluster: testCluster, Role: wire.RoleClient, Name: name, Incarnation: 7, Secret: testSecret,
	}, rpc.ClientOptions{Dial: c.net.Dial})
	c.t.Cleanup(cl.Close)
	return cl
}

func (c *cluster) dial(name string) *masterconn.Conn {
	c.t.Helper()
	return c.dialConfig(masterconn.Config{RPC: c.clientRPC(name), Name: name})
}

// dialConfig opens a session with the cluster's masters, and closes it at the end of the test.
func (c *cluster) dialConfig(cfg masterconn.Config) *masterconn.Conn {
	c.t.Helper()
	cfg.Masters, cfg.Logger = c.addrs(), testLogger(cfg.Name)
	conn, err := masterconn.Dial(c.ctx(), cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = conn.Close(ctx, false) // the cluster may be gone
	})
	return conn
}

func (c *cluster) do(conn *masterconn.Conn, body, reply wire.Message) {
	c.t.Helper()
	if err := conn.Do(c.ctx(), root, body, reply); err != nil {
		c.t.Fatalf("%T: %v", body, err)
	}
}

func (c *cluster) makeVolume(conn *masterconn.Conn) ashlar.Inode {
	c.t.Helper()
	var v wire.VolumeReply
	c.do(conn, &wire.SetVolume{Name: "vol", Mode: 0o755}, &v)
	return v.Root
}

func TestThreeMastersElectServeAndSurviveTheLossOfTheirLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		conn := c.dial("client")
		dir := c.makeVolume(conn)
		var made, found wire.Entry
		c.do(conn, &wire.Make{Parent: dir, Name: "d", Type: ashlar.TypeDir, Mode: 0o755}, &made)
		c.do(conn, &wire.Lookup{Parent: dir, Name: "d"}, &found)
		if made.Attr.Inode != found.Attr.Inode {
			t.Fatalf("made %d, found %d", made.Attr.Inode, found.Attr.Inode)
		}
		c.kill(c.leader().name)
		c.do(conn, &wire.Make{Parent: dir, Name: "after", Type: ashlar.TypeDir, Mode: 0o755}, &made)
		c.do(conn, &wire.Lookup{Parent: dir, Name: "d"}, &found)
		c.do(conn, &wire.Lookup{Parent: dir, Name: "after"}, &found)
	})
}

// advance lets simulated time pass, and waits until the tasks are idle.
func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// change commits a transaction at the leader.
func (c *cluster) change(f func(meta.Tx, *meta.Env) error) {
	c.t.Helper()
	if err := c.leader().master.core.Load().Change(c.ctx(), func(tx meta.Tx, env *meta.Env) (string, error) { return "", f(tx, env) }); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) reapOrphans() {
	c.t.Helper()
	if err := c.leader().master.core.Load().reapOrphans(c.ctx()); err != nil {
		c.t.Fatal(err)
	}
}
