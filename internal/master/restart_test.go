package master

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// killedTogether is a cluster whose master and two chunkservers, which hold all
// copies between them, ended at once; the master is back.
func killedTogether(t *testing.T, dead time.Duration) (c *cluster, addrs [2]string) {
	c = newCluster(t, 1, func(cfg *Config) { cfg.Replicas, cfg.Dead = 2, dead })
	c.startAll()
	s1, s2 := c.fakeServer("s1", 1, 1), c.fakeServer("s2", 1, 2)
	c.makeVolume(c.dial("client"))
	eventually(t, "all is redundant", func() bool { s := c.status(); return s.Redundant && len(s.Groups) == 16 })
	addrs = [2]string{s1.addr, s2.addr}
	c.kill("m1")
	s1.stop()
	s2.stop()
	c.start(c.peers[0])
	c.leader()
	return c, addrs
}

// inSync counts the groups in which a fake chunkserver is in-sync.
func inSync(f *fakeServer) (n int) {
	f.snapshot(func() {
		for _, g := range f.groups {
			if i := g.Index(f.reg.Disks[0]); i >= 0 && g.Members[i].State == ashlar.InSync {
				n++
			}
		}
	})
	return n
}

// All nodes are killed at once and one never comes back. What was acknowledged
// is on the other, which must not leave the in-sync sets for the sake of one
// that merely was not missed yet. I-5
func TestTheLastCopyStaysWhenAllWereKilledAndOneIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, addrs := killedTogether(t, 800*time.Millisecond)
		s1 := c.fakeServerAt("s1", addrs[0], 2, 1)
		eventually(t, "it serves every group", func() bool { return inSync(s1) == 16 })
	})
}

func TestNodesThatWereKilledTogetherDoNotWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, addrs := killedTogether(t, time.Hour)
		done := make(chan *fakeServer, 2)
		go func() { done <- c.fakeServerAt("s1", addrs[0], 2, 1) }()
		go func() { done <- c.fakeServerAt("s2", addrs[1], 2, 2) }()
		<-done
		<-done
		eventually(t, "all is redundant again", func() bool { return c.status().Redundant })
	})
}

// A member beside which another serves leaves the in-sync set at its restart,
// as ever, and does not wait.
func TestARestartBesideALiveMemberIsNotDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *Config) { cfg.Replicas, cfg.Dead = 2, time.Hour })
		c.startAll()
		s1, s2 := c.fakeServer("s1", 1, 1), c.fakeServer("s2", 1, 2)
		s2.autoAck = false
		eventually(t, "all is redundant", func() bool { s := c.status(); return s.Redundant && len(s.Groups) == 16 })
		s1.stop()
		s1 = c.fakeServerAt("s1", s1.addr, 2, 1)
		if n := inSync(s1); n != 0 {
			t.Fatalf("in-sync in %d groups at once", n)
		}
	})
}

// What was served by processes that ended together, as a gateway's images, goes to the next at
// once, too: their successors have their directories.
func TestSessionsOfProcessesThatWereKilledTogetherAreLostAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, addrs := killedTogether(t, time.Hour)
		lost := make(chan struct{})
		c.dialConfig(masterconn.Config{
			RPC: c.clientRPC("gateway"), Name: "gateway", Process: 1, OnExpired: sync.OnceFunc(func() { close(lost) }),
		})
		done := make(chan *fakeServer, 2)
		go func() { done <- c.fakeServerAt("s1", addrs[0], 2, 1) }()
		go func() { done <- c.fakeServerAt("s2", addrs[1], 2, 2) }()
		<-done
		<-done
		eventually(t, "it is lost", func() bool {
			select {
			case <-lost:
				return true
			default:
				return false
			}
		})
	})
}

// A disk is numbered anew while its node goes on. When it is put back to what it had been
// in between it is told which number it had reached.
func TestTheMastersHearOfADisksNumberWhileItsNodeGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *Config) { cfg.Replicas = 2 })
		c.startAll()
		s1 := c.fakeServer("s1", 1, 1)
		last := wire.Life{N: 5, Nonce: 3}
		s1.report(func(d *wire.DiskInfo) { d.Life = last })
		eventually(t, "its number is known", func() bool {
			v, err := c.leader().master.core.Load().Placement()
			return err == nil && v.Disks[1].Life == last
		})
		s1.stop()
		s1 = c.fakeServerAt("s1", s1.addr, 2, 1)
		if got := s1.reg.Lives; len(got) != 1 || got[0] != last {
			t.Errorf("it is told %+v, want %+v", got, last)
		}
	})
}

func TestTheLeaderReachesAChunkserverAsSoonAsItHasRegisteredAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDiskSite(t, diskLayout{pool: wire.SetPool{Replicas: 2}, nodes: 2, disks: 1})
		l, addr := s.leader().master.core.Load(), s.servers[0].addr
		call := func() error { return l.Call(s.ctx(), addr, &wire.Cut{}, &wire.Empty{}) }
		s.servers[0].stop()
		for range 20 {
			if call() == nil {
				t.Fatal("a stopped node responds")
			}
		}
		s.change(s.restart)
		if err := call(); err != nil {
			t.Fatal(err)
		}
	})
}

// The open counts of the disks do not show that these registrations are older. I-6
func TestADelayedRegistrationOfAnEarlierProcessIsRefused(t *testing.T) {
	for name, disk := range map[string]wire.DiskInfo{
		"no common disk":    {UUID: wire.UUID{9}, Owner: 1},
		"before a rollback": {UUID: wire.UUID{1}, Owner: 7},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, func(cfg *Config) { cfg.Dead = time.Hour })
				c.startAll()
				running := c.fakeServer("s1", 2, 1)
				id := rpc.Identity{Cluster: testCluster, Role: wire.RoleNode, Name: "s1", Incarnation: 7, Secret: testSecret}
				earlier := rpc.NewClient(id, rpc.ClientOptions{Dial: c.net.Dial})
				defer earlier.Close()
				q := &wire.Register{Name: "s1", UUID: wire.UUID{'s', '1'}, Addr: running.addr, Incarnation: 7, Process: 7, Disks: []wire.DiskInfo{disk}}
				if err := earlier.Call(c.ctx(), c.addrs()[0], q, new(wire.RegisterReply)); ashlar.KindOf(err) != ashlar.Busy {
					t.Fatalf("got %v, want a refusal", err)
				}
				running.stop()
				c.fakeServerAt("s1", running.addr, 7, disk.UUID[0]) // a real restart does not wait
			})
		})
	}
}
