package master

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// roles is a cluster whose masters run as a node runs them, with recovery.
type roles struct {
	*cluster
	running map[string]*runningRole
	conn    *masterconn.Conn
	root    ashlar.Inode
}

type runningRole struct {
	*Role
	stop     func()
	firewall *firewall
}

// firewall is a listener that can reject new connections. Established connections keep working.
type firewall struct {
	net.Listener
	rejects atomic.Bool
}

func (f *firewall) Accept() (net.Conn, error) {
	for {
		conn, err := f.Listener.Accept()
		if err != nil || !f.rejects.Load() {
			return conn, err
		}
		_ = conn.Close()
	}
}

// newStoppedRoles returns a cluster of n masters that have never run.
func newStoppedRoles(t *testing.T, n int, tune func(*Config)) *roles {
	c := &roles{cluster: newCluster(t, n, tune), running: map[string]*runningRole{}}
	t.Cleanup(func() { c.down(c.names()...) })
	return c
}

// newRoles starts n masters and creates a volume with the directory "first".
func newRoles(t *testing.T, n int, tune func(*Config)) *roles {
	c := newStoppedRoles(t, n, tune)
	c.up(c.names()...)
	c.conn = c.dial("client")
	c.root = c.makeVolume(c.conn)
	c.mkdir("first")
	eventually(t, "every master has taken part", func() bool {
		var r wire.FindLeaderReply
		err := c.conn.Leader().Call(c.ctx(), &wire.FindLeader{}, &r)
		return err == nil && !slices.ContainsFunc(r.Masters, func(m wire.MasterAddr) bool { return !m.Started })
	})
	c.awaitHealthy(c.names()...)
	return c
}

func (c *roles) names() (out []string) {
	for _, p := range c.peers {
		out = append(out, p.Name)
	}
	return out
}

func (c *roles) up(names ...string) {
	c.t.Helper()
	for _, name := range names {
		p := c.peer(name)
		id := rpc.Identity{Cluster: testCluster, Role: wire.RoleNode, Name: name, Incarnation: 1, Secret: testSecret}
		server, client := rpc.NewServer(id, rpc.ServerOptions{}), rpc.NewClient(id, rpc.ClientOptions{Dial: c.net.Dial})
		cfg := Config{
			Name: name, Addr: p.Addr, Cluster: testCluster, Secret: testSecret, FS: c.fs, Dir: c.path(name),
			Masters: slices.Clone(c.peers), Server: server, RPC: client, Logger: testLogger(name),
			Lease: 600 * time.Millisecond, Dead: 800 * time.Millisecond, Renew: 100 * time.Millisecond,
			ConsensusTick: 20 * time.Millisecond, Replicas: 1,
		}
		if c.tune != nil {
			c.tune(&cfg)
		}
		r, err := Start(cfg)
		c.ok(err)
		ln, err := c.net.Listen(p.Addr)
		c.ok(err)
		served, wall := make(chan error, 1), &firewall{Listener: ln}
		go func() { served <- server.Serve(wall) }()
		c.running[name] = &runningRole{r, func() {
			server.Close()
			ended, cancel := context.WithCancel(context.Background())
			cancel() // leadership is not handed on
			c.ok(r.Stop(ended))
			client.Close()
			<-served
		}, wall}
	}
}

func (c *roles) down(names ...string) {
	for _, name := range names {
		if r := c.running[name]; r != nil {
			delete(c.running, name)
			r.stop()
		}
	}
}

func (c *roles) ok(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *roles) path(name string, elem ...string) string {
	return filepath.Join(c.dir, name, filepath.Join(elem...))
}

// file returns the last file of a master's directory that matches a pattern.
func (c *roles) file(name, pattern string) string {
	c.t.Helper()
	for _, file := range slices.Backward(c.tree(c.path(name))) {
		matches, err := filepath.Match(c.path(name, pattern), file)
		if c.ok(err); matches {
			return file
		}
	}
	c.t.Fatalf("%s has no %s", name, pattern)
	return ""
}

// tree returns a path and all paths below it, parents first.
func (c *roles) tree(path string) []string {
	paths := []string{path}
	names, _ := c.fs.List(path) // fails for a regular file
	for _, name := range names {
		paths = append(paths, c.tree(filepath.Join(path, name))...)
	}
	return paths
}

// backup copies the directory of a stopped master and returns a function that restores it.
func (c *roles) backup(name string) (restore func()) {
	paths, saved := c.tree(c.path(name)), c.fs.(*vfs.Mem).KillClone()
	return func() {
		c.wipe(name)
		for _, path := range paths {
			info, err := saved.Stat(path)
			if c.ok(err); info.IsDir() {
				c.ok(c.fs.MkdirAll(path))
				continue
			}
			from, err := saved.Open(path)
			c.ok(err)
			to, err := c.fs.Create(path)
			c.ok(err)
			_, err = io.Copy(io.NewOffsetWriter(to, 0), io.NewSectionReader(from, 0, info.Size()))
			c.ok(errors.Join(err, from.Close(), to.Close()))
		}
	}
}

func (c *roles) flipBit(file string, off int64) {
	c.t.Helper()
	f, err := c.fs.Open(file)
	c.ok(err)
	defer f.Close()
	b := []byte{0}
	_, err = f.ReadAt(b, off)
	c.ok(err)
	_, err = f.WriteAt([]byte{b[0] ^ 1}, off)
	c.ok(err)
}

func (c *roles) mkdir(name string) ashlar.Inode {
	c.t.Helper()
	var e wire.Entry
	c.do(c.conn, &wire.Make{Parent: c.root, Name: name, Type: ashlar.TypeDir, Mode: 0o755}, &e)
	return e.Attr.Inode
}

// wantDirs looks directories up, in a new session.
func (c *roles) wantDirs(names ...string) {
	c.t.Helper()
	c.conn = c.dial("reader")
	for _, name := range names {
		c.do(c.conn, &wire.Lookup{Parent: c.root, Name: name}, &wire.Entry{})
	}
}

// leaderFirst returns the names of the running masters, the leader first.
func (c *roles) leaderFirst() []string {
	c.t.Helper()
	names, at := c.names(), -1
	eventually(c.t, "a leader", func() bool {
		at = slices.IndexFunc(names, func(n string) bool { return c.running[n] != nil && c.running[n].Leads() })
		return at >= 0
	})
	names[0], names[at] = names[at], names[0]
	return names
}

func (c *roles) state(name string) *wire.MasterState {
	st := new(wire.MasterState)
	_ = c.observer.Call(c.ctx(), c.peer(name).Addr, &wire.GetMasterState{}, st) // a stopped master has the zero state
	return st
}

func (c *roles) awaitHealthy(names ...string) {
	c.t.Helper()
	for _, name := range names {
		eventually(c.t, name+" is a current member", func() bool {
			st := c.state(name)
			return st.Current && !st.Damaged
		})
	}
}

// awaitProblem waits until a master reports a problem of a kind that mentions a text.
func (c *roles) awaitProblem(name, kind, text string) {
	c.t.Helper()
	eventually(c.t, fmt.Sprintf("%s reports %s with %q", name, kind, text), func() bool {
		return slices.ContainsFunc(c.state(name).Problems, func(p wire.Problem) bool {
			return p.Kind == kind && strings.Contains(p.What+" "+p.Next, text)
		})
	})
}

// wantNoLeader fails if any running master has ever led or followed a leader.
func (c *roles) wantNoLeader() {
	c.t.Helper()
	for name := range c.running {
		if c.state(name).Current {
			c.t.Fatalf("%s has a leader", name)
		}
	}
}

// diskNode is a registered chunkserver that records positions when the test tells it to.
type diskNode struct {
	*fakeServer
	position atomic.Pointer[wire.Position]
	away     atomic.Bool
}

func (c *roles) diskNode(name string, disk byte) *diskNode {
	d := &diskNode{fakeServer: c.fakeServer(name, 1, disk)}
	d.position.Store(&wire.Position{})
	d.handle((&wire.GetDiskPositions{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) {
		if d.away.Load() {
			return nil, ashlar.NotReady
		}
		return d.positions(), nil
	})
	c.ok(d.exchange(c.ctx()))
	c.mkdir(name) // a log stores the commit index with the next entry
	return d
}

func (d *diskNode) positions() *wire.DiskPositions {
	return &wire.DiskPositions{Node: d.name, Disks: []wire.DiskPosition{
		{UUID: d.disks[0].UUID, Path: "/disk", Position: *d.position.Load(), Used: true},
	}}
}

func (d *diskNode) exchange(ctx context.Context) error {
	var r wire.LeaderPositions
	err := d.leader.Call(ctx, &wire.ExchangePositions{DiskPositions: *d.positions()}, &r)
	if err == nil {
		d.position.Store(&r.Current)
	}
	return err
}
