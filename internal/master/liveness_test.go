package master

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/socket/sockettest"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// patient makes silence alone tell nothing for as long as a test lasts.
func patient(cfg *Config) { cfg.Dead = time.Hour }

// testWatchdog holds the death notice of a process.
type testWatchdog struct {
	c      *cluster
	notice wire.DeathNotice

	mu      sync.Mutex
	masters []string
}

func (c *cluster) watchdog(process ashlar.Incarnation) *testWatchdog {
	return &testWatchdog{c: c, notice: wire.DeathNotice{Process: process, Token: [32]byte{1, byte(process)}}}
}

func (w *testWatchdog) Digest() [32]byte { return w.notice.Digest() }

func (w *testWatchdog) SetMasters(addrs []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.masters = addrs
}

// send gives a notice to the masters that still run.
func (w *testWatchdog) send(notice wire.DeathNotice) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, addr := range w.masters {
		_ = rpc.SendDeathNotice(w.c.net.Dial, addr, &notice)
	}
}

// witnessed is a chunkserver that keeps liveness connections as a process does.
type witnessed struct {
	*fakeServer
	net    sockets
	client *rpc.Client
	w      *masterconn.Liveness
	dog    *testWatchdog

	mu    sync.Mutex
	conns []net.Conn
	off   bool // no more
}

func (c *cluster) witnessed(name string, inc ashlar.Incarnation, disk byte) *witnessed {
	c.t.Helper()
	s := &witnessed{fakeServer: c.fakeServer(name, inc, disk), net: &c.net, dog: c.watchdog(inc)}
	id := rpc.Identity{Cluster: testCluster, Role: wire.RoleNode, Name: name, Incarnation: inc, Secret: testSecret}
	s.client = rpc.NewClient(id, rpc.ClientOptions{Dial: s.dial})
	l := masterconn.NewLeader(s.client, c.addrs(), clock.Real, testLogger(name))
	s.w = masterconn.KeepLiveness(masterconn.LivenessConfig{RPC: s.client, Leader: l, Addr: s.addr, Watchdog: s.dog})
	c.t.Cleanup(s.end)
	<-s.w.Tried()
	return s
}

func (s *witnessed) dial(ctx context.Context, addr string) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.off {
		return nil, net.ErrClosed
	}
	c, err := s.net.Dial(ctx, addr)
	if err == nil {
		s.conns = append(s.conns, c)
	}
	return c, err
}

// reset breaks every liveness connection with a RST, and lets no other be made.
func (s *witnessed) reset(t *testing.T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.off = true
	for _, c := range s.conns {
		if err := sockettest.Reset(c); err != nil {
			t.Error(err)
		}
	}
}

// end closes the liveness connections, as the end of the process does.
func (s *witnessed) end() {
	s.w.Close()
	s.client.Close()
}

// die ends everything of the process.
func (s *witnessed) die() {
	s.fakeServer.stop()
	s.end()
	s.dog.send(s.dog.notice)
}

// standing counts a process's liveness connections.
func (w *livenessTable) standing(id ashlar.Incarnation) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p := w.by[id]; p != nil {
		return p.open
	}
	return 0
}

func (c *cluster) up(node ashlar.NodeID) bool {
	for _, n := range c.status().Nodes {
		if n.ID == uint32(node) {
			return n.Alive
		}
	}
	return false
}

func TestAProcessWhoseEndIsProvenIsLostAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, patient)
		c.startAll()
		c.leader()
		a, b := c.witnessed("aa", 101, 1), c.witnessed("bb", 102, 2)
		lost := map[ashlar.Incarnation]chan struct{}{101: make(chan struct{}), 102: make(chan struct{})}
		for process, ch := range lost { // a gateway's session is in the process of its node
			c.dialConfig(masterconn.Config{
				RPC: c.clientRPC("gateway"), Name: "gateway", Process: process,
				OnExpired: sync.OnceFunc(func() { close(ch) }), // its next session is lost, too
			})
		}
		a.die()
		eventually(t, "the session of its gateway is lost", func() bool {
			select {
			case <-lost[101]:
				return true
			default:
				return false
			}
		})
		select {
		case <-lost[102]:
			t.Error("another's session went with it")
		default:
		}
		eventually(c.t, "its node is down", func() bool { return !c.up(a.reg.Node) })
		if !c.up(b.reg.Node) {
			t.Error("another went with it")
		}
	})
}

// An attacker on the network can forge the end of a connection and a refusal, and can send any
// notice that it has seen. The process lives, so it must keep its leases (I-6).
func TestNothingThatTheNetworkCanForgeProvesADeath(t *testing.T) {
	for name, forge := range map[string]func(t *testing.T, s, other *witnessed){
		"a reset":    func(t *testing.T, s, _ *witnessed) { s.reset(t) },
		"a FIN":      func(_ *testing.T, s, _ *witnessed) { s.end() },
		"no token":   func(_ *testing.T, s, _ *witnessed) { s.end(); s.dog.send(wire.DeathNotice{Process: 101}) },
		"the digest": func(_ *testing.T, s, _ *witnessed) { s.dog.send(wire.DeathNotice{Process: 101, Token: s.dog.Digest()}) },
		"another's token": func(_ *testing.T, s, o *witnessed) {
			s.dog.send(wire.DeathNotice{Process: 101, Token: o.dog.notice.Token})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, patient)
				c.startAll()
				c.leader()
				s, control := c.witnessed("aa", 101, 1), c.witnessed("bb", 102, 2)
				s.server.Close() // its address refuses connections
				forge(t, s, control)
				clock.Sleep(t.Context(), clock.Real, 10*time.Second)
				control.die()
				eventually(c.t, "the other is down", func() bool { return !c.up(control.reg.Node) })
				if !c.up(s.reg.Node) {
					t.Fatal("it was taken for dead")
				}
			})
		})
	}
}

func TestADeathIsProvenAfterTheConnectionWasReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, patient)
		c.startAll()
		c.leader()
		s := c.witnessed("aa", 101, 1)
		s.reset(t)
		eventually(t, "the connection has ended", func() bool { return c.nodes["m1"].master.liveness.standing(101) == 0 })
		s.die()
		eventually(t, "the node is down", func() bool { return !c.up(s.reg.Node) })
	})
}

func TestProofOfDeathCanBeSwitchedOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *Config) { cfg.Dead, cfg.NoProofOfDeath = time.Hour, true })
		c.startAll()
		c.leader()
		c.witnessed("aa", 101, 1).die()
		synctest.Wait()
		if c.nodes["m1"].master.liveness.isDead(101) {
			t.Fatal("the notice was accepted")
		}
	})
}

func TestALeaderWhoseEndIsProvenIsFollowedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *Config) { cfg.ElectionTicks, cfg.Dead = 1000, time.Hour }) // 20 seconds
		c.startAll()
		c.leader()
		lead := c.leader().name
		n := c.nodes[lead]
		dog := c.processOf(n, 900)
		eventually(c.t, "the others have its witness", func() bool {
			for name, o := range c.nodes {
				if name != lead && o.master.liveness.standing(900) == 0 {
					return false
				}
			}
			return true
		})
		eventually(c.t, "the others follow it", func() bool {
			for _, o := range c.nodes {
				if addr, _ := o.master.leaderAddr(); addr != c.peer(lead).Addr {
					return false
				}
			}
			return true
		})
		before := time.Now()
		c.kill(lead)
		dog.send(dog.notice)
		c.leader()
		if took := time.Since(before); took > 10*time.Second {
			t.Fatalf("took %v", took)
		}
	})
}

// processOf keeps liveness connections for the process that a master is.
func (c *cluster) processOf(n *testMaster, inc ashlar.Incarnation) *testWatchdog {
	dog := c.watchdog(inc)
	id := rpc.Identity{Cluster: testCluster, Role: wire.RoleNode, Name: n.name, Incarnation: inc, Secret: testSecret}
	client := rpc.NewClient(id, rpc.ClientOptions{Dial: c.net.Dial})
	l := masterconn.NewLeader(client, c.addrs(), clock.Real, testLogger(n.name))
	w := masterconn.KeepLiveness(masterconn.LivenessConfig{
		RPC: client, Leader: l, Addr: c.peer(n.name).Addr, Member: n.master.Member, Watchdog: dog,
	})
	c.t.Cleanup(func() { w.Close(); client.Close() })
	<-w.Tried()
	return dog
}
