package master

import (
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// keptMaster is a cluster of one whose role is kept, on a disk that fails syncs of the log
// while broken is set.
func keptMaster(t *testing.T, broken *atomic.Int32) (*cluster, *Role) {
	c := newCluster(t, 1, nil)
	p := c.peers[0]
	id := rpc.Identity{Cluster: testCluster, Role: wire.RoleNode, Name: p.Name, Incarnation: 1, Secret: testSecret}
	server, client := rpc.NewServer(id, rpc.ServerOptions{}), rpc.NewClient(id, rpc.ClientOptions{Dial: c.net.Dial})
	log := filepath.Join(c.dir, p.Name, LogDir)
	r, err := Start(Config{
		Name: p.Name, Addr: p.Addr, Cluster: testCluster, Secret: testSecret, Dir: filepath.Join(c.dir, p.Name),
		Server: server, RPC: client, Replicas: 1, Logger: testLogger(p.Name),
		FS: errfs.Wrap(c.fs, func(op errfs.Op) error {
			if op.Kind == errfs.Sync && strings.HasPrefix(op.Path, log) && broken.Load() != 0 {
				broken.Add(-1)
				return syscall.EIO
			}
			return nil
		}),
	})
	if err != nil {
		t.Fatal(err)
	}
	ln, err := c.net.Listen(p.Addr)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(ln) }()
	t.Cleanup(func() {
		if err := r.Stop(c.ctx()); err != nil {
			t.Error(err)
		}
		server.Close()
		client.Close()
		<-served
	})
	return c, r
}

// A sync of its log fails, and later ones would not: the master believes none of them and
// begins anew, in the same process, with what its disk has.
func TestAMasterWhoseLogCanNotSyncBeginsAnew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Int32
		c, r := keptMaster(t, &broken)
		conn := c.dial("client")
		dir := c.makeVolume(conn)
		before, incarnation := r.Member()
		broken.Store(2) // the start after it fails, too
		var e wire.Entry
		c.do(conn, &wire.Make{Parent: dir, Name: "d", Type: ashlar.TypeDir, Mode: 0o755}, &e)
		c.do(conn, &wire.Lookup{Parent: dir, Name: "d"}, &e)
		if after, now := r.Member(); after != before || now <= incarnation {
			t.Errorf("member %d, started %d times, is %d, started %d times", before, incarnation, after, now)
		}
	})
}

func TestANodeSaysWhyItIsNoMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Int32
		broken.Store(1 << 30)
		c, _ := keptMaster(t, &broken)
		conn := c.clientRPC("client")
		eventually(t, "it says that its disk fails", func() bool {
			err := conn.Call(c.ctx(), c.peers[0].Addr, &wire.FindLeader{}, &wire.FindLeaderReply{})
			return ashlar.KindOf(err) == ashlar.NotReady && strings.Contains(err.Error(), syscall.EIO.Error())
		})
		broken.Store(0)
		c.makeVolume(c.dial("client")) // as soon as the disk works
	})
}
