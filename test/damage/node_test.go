//go:build integration

package damage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/master"
	"github.com/ashlarfs/ashlar/internal/master/feature/trash"
	"github.com/ashlarfs/ashlar/internal/monitor/activity"
	"github.com/ashlarfs/ashlar/internal/node/enrol"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	dataDir = "/data"
	// repairAfter is how long the masters wait for a missing disk before they replace its replicas.
	repairAfter = 20 * time.Second
)

// virtualClock is the clock of the synctest bubble.
type virtualClock struct{ clock.Clock }

func (virtualClock) Now() clock.Time { return clock.Time(time.Now().UnixNano()) }

// mountedFS is a file system that stays mounted as long as its machine runs, even though the
// test copies it from one process to another.
type mountedFS struct{ *vfs.Mem }

func (mountedFS) Life(string) (string, error) { return "mounted", nil }

// refuse dials a node that rpc.Local does not know, which is one that does not run.
func refuse(context.Context, string) (net.Conn, error) {
	return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
}

// idleListener accepts no connections. All calls go through rpc.Local.
type idleListener struct {
	closed chan struct{}
	once   sync.Once
}

func (l *idleListener) Addr() net.Addr { return &net.TCPAddr{} }

func (l *idleListener) Accept() (net.Conn, error) {
	<-l.closed
	return nil, net.ErrClosed
}

func (l *idleListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// node is a machine with a master and a chunkserver, assembled like "ashlar serve" does.
type node struct {
	cluster *cluster
	name    string
	disks   []string
	fs      *vfs.Mem
	log     *slog.Logger
	// trustDir is a real directory for the node's certificates, which do not use package vfs.
	trustDir string

	running bool
	// The remaining fields are valid while the node runs.
	ring        *trust.KeyRing
	server      *rpc.Server
	client      *rpc.Client
	master      *master.Role
	chunkserver *chunkserver.Server
	cancel      context.CancelFunc
	tasks       sync.WaitGroup
}

func (n *node) addr() string { return n.name + ":9500" }

// delayedLeader holds back a chunkserver's registration until a given time.
type delayedLeader struct {
	*masterconn.Leader
	until time.Time
}

func (l delayedLeader) Call(ctx context.Context, req, reply wire.Message) error {
	if _, ok := req.(*wire.Register); ok {
		time.Sleep(time.Until(l.until))
	}
	return l.Leader.Call(ctx, req, reply)
}

// start starts the node. Its chunkserver registers with the masters after the delay.
func (n *node) start(delay time.Duration) (err error) {
	c, clk, fsys := n.cluster, virtualClock{clock.Real}, mountedFS{n.fs}
	if err := n.exportTrust(); err != nil {
		return err
	}
	trustFile := config.TrustFile(n.trustDir)
	if n.ring, err = enrol.Open(trustFile, clusterID, n.name, secret); err != nil {
		return err
	}
	id := rpc.Identity{
		Cluster: clusterID, Role: wire.RoleNode, Name: n.name, Incarnation: ashlar.Incarnation(rand.Uint64() | 1), Secret: secret, KeyRing: n.ring,
	}
	counters := new(meter.Node)
	n.server = rpc.NewServer(id, rpc.ServerOptions{Local: c.local, Addrs: []string{n.addr()}, Clock: clk, Logger: n.log})
	n.client = rpc.NewClient(id, rpc.ClientOptions{Local: c.local, Clock: clk, Logger: n.log, Dial: refuse})
	leader := masterconn.NewLeader(n.client, c.addrs(), clk, n.log)
	n.master, err = master.Start(master.Config{
		Replicas: 2,
		Name:     n.name, Addr: n.addr(), Cluster: clusterID, Secret: secret, KeyRing: n.ring, Dir: path.Join(dataDir, "master"), FS: fsys,
		Masters: c.peers(), Server: n.server, RPC: n.client, Clock: clk, Logger: n.log, RepairAfter: repairAfter,
		SnapshotThresholdBytes: c.logBytes, SegmentBytes: 256 * kib, NoProofOfDeath: true, Chunkserver: true, Trash: trash.Config{Retention: -1},
		Fatal: func(err error) { panic(fmt.Sprintf("the master of %s ended its process: %v", n.name, err)) },
	})
	if err != nil {
		return fmt.Errorf("master: %w", err)
	}
	conf := chunkserver.Config{
		Name: n.name, Addr: n.addr(), DataDir: path.Join(dataDir, "chunkserver"), Cluster: clusterID, Secret: secret, Ring: n.ring,
		BootID: c.bootID, Server: n.server, RPC: n.client, Leader: delayedLeader{leader, time.Now().Add(delay)},
		FS: fsys, Clock: clk, Logger: n.log, Meter: counters,
		Checkpoint: 4, // so that the small catalogs have tables
	}
	for _, dir := range n.disks {
		if err := n.fs.MkdirAll(dir); err != nil {
			return err
		}
		conf.Disks = append(conf.Disks, chunkserver.DiskConfig{Path: dir})
	}
	if n.chunkserver, err = chunkserver.Start(context.Background(), conf); err != nil {
		return fmt.Errorf("chunkserver: %w", err)
	}
	recorder := activity.NewRecorder(activity.Config{
		Meter: counters, FS: fsys, File: path.Join(dataDir, "history"), Cluster: clusterID, Clock: clk, Logger: n.log,
	})
	recorder.Handle(n.server)
	keeper := enrol.NewRenewer(enrol.RenewerConfig{
		File: trustFile, KeyRing: n.ring, Leader: leader, Logger: n.log,
		Hosts: func(context.Context) ([]string, error) { return []string{n.name}, nil },
	})
	ctx, cancel := context.WithCancel(context.Background())
	n.running, n.cancel = true, cancel
	ln := &idleListener{closed: make(chan struct{})}
	n.tasks.Go(func() { recorder.Run(ctx) })
	n.tasks.Go(func() { keeper.Run(ctx) })
	n.tasks.Go(func() { _ = n.server.Serve(ln) }) // it ends with an error when the node stops
	return nil
}

// stop shuts the node down cleanly.
func (n *node) stop() error {
	n.running = false
	n.cancel()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	handOver, cancelHandOver := context.WithTimeout(ctx, 2*time.Second)
	defer cancelHandOver()
	err := errors.Join(n.master.Stop(handOver), n.chunkserver.Stop(ctx))
	n.server.Close()
	n.client.Close()
	n.tasks.Wait()
	return errors.Join(err, n.importTrust())
}

// exportTrust copies the certificate files from the node's file system to trustDir.
func (n *node) exportTrust() error {
	if err := errors.Join(os.RemoveAll(n.trustDir), os.MkdirAll(n.trustDir, 0o755), n.fs.MkdirAll(dataDir)); err != nil {
		return err
	}
	names, err := n.fs.List(dataDir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if ok, _ := path.Match(config.TrustFile("")+"*", name); !ok {
			continue
		}
		f, err := n.fs.Open(path.Join(dataDir, name))
		if err != nil {
			return err
		}
		b, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<20))
		if err := errors.Join(err, f.Close(), os.WriteFile(filepath.Join(n.trustDir, name), b, 0o600)); err != nil {
			return err
		}
	}
	return nil
}

// importTrust copies every file of trustDir to the node's file system.
func (n *node) importTrust() error {
	entries, err := os.ReadDir(n.trustDir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		b, err := os.ReadFile(filepath.Join(n.trustDir, e.Name()))
		if err != nil {
			return err
		}
		if err := vfs.ReplaceFile(n.fs, path.Join(dataDir, e.Name()), b); err != nil {
			return err
		}
	}
	return nil
}
