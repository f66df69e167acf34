package master

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness/advice"
)

// machines is a layout with the masters that the manual recommends for it. The machines m1, m2 and
// so on each run a master and a fake chunkserver. Two machines get a third one without disks.
type machines struct {
	*roles
	*advice.Administrator
	layout  diskLayout
	servers map[string]*fakeServer
}

// onMachines runs a test on each layout with enough data nodes.
func onMachines(t *testing.T, nodesMin int, test func(*machines)) {
	for _, l := range diskLayouts {
		if l.nodes >= nodesMin {
			t.Run(l.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { test(newMachines(t, l)) })
			})
		}
	}
}

func newMachines(t *testing.T, l diskLayout) *machines {
	masters := l.nodes | 1
	c := newRoles(t, masters, func(cfg *Config) {
		cfg.Masters, cfg.Replicas = cfg.Masters[:masters], int(l.pool.Replicas)
		cfg.Lease, cfg.Dead, cfg.Renew, cfg.ConsensusTick = 6*time.Second, 8*time.Second, time.Second, 100*time.Millisecond
	})
	c.racks = map[string]string{}
	s := &machines{roles: c, Administrator: c.administrator(), layout: l, servers: map[string]*fakeServer{}}
	run := s.Run
	s.Run = func(args ...string) (string, error) {
		if len(args) == 3 && args[0] == "node" && args[1] == "add" { // the command looks up the address
			if _, err := admin.FindNode(admin.NodesOf(c.status(), nil), args[2]); err != nil {
				return "", err
			}
			args = append(args, c.peer(args[2]).Addr)
		}
		return run(args...)
	}
	c.setPool(wire.SetPool{WriteMin: l.pool.WriteMin, Domain: l.pool.Domain})
	for _, name := range c.names()[:l.nodes] {
		s.startChunkserver(name)
	}
	eventually(t, "the pool has groups", func() bool { return len(c.status().Groups) > 0 })
	s.healthy()
	return s
}

func (s *machines) healthy(tolerated ...string) {
	if len(s.peers) == 1 {
		tolerated = append(tolerated, wire.ProblemMastersCount)
	}
	s.Healthy(tolerated...)
}

// startChunkserver starts or restarts the chunkserver of a machine. It can also respond as a gateway.
func (s *machines) startChunkserver(name string) {
	addr, inc := s.net.Addr(), ashlar.Incarnation(1)
	if old := s.servers[name]; old != nil {
		old.stop()
		addr, inc = old.addr, old.inc+1
	}
	var disks []byte
	for d := range s.layout.disks {
		disks = append(disks, byte(slices.Index(s.names(), name)*s.layout.disks+d+1))
	}
	s.servers[name] = s.fakeServerAt(name, addr, inc, disks...)
	s.servers[name].handle((&wire.ListTargetSessions{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) {
		return &wire.TargetSessions{}, nil
	})
}

// install starts a new machine, which is no master yet. It returns the values for the placeholders of advice.
func (s *machines) install(name string, withDisks bool) []string {
	s.peers = append(s.peers, Peer{Name: name, Addr: s.net.Addr()})
	s.up(name)
	if withDisks {
		s.startChunkserver(name)
	}
	host, port, err := net.SplitHostPort(s.peer(name).Addr)
	s.ok(err)
	return []string{"NAME=" + name, "HOST=" + host, "PORT=" + port}
}

func (s *machines) powerOff(names ...string) {
	s.down(names...)
	for _, name := range names {
		if f := s.servers[name]; f != nil {
			f.stop()
		}
	}
}

func (s *machines) powerOn(names ...string) {
	s.up(names...)
	for _, name := range names {
		if s.servers[name] != nil {
			s.startChunkserver(name)
		}
	}
}

// changeMasters follows advice on the number of masters, with the values of install. The advice
// has placeholders only if the new machine has no disks.
func (s *machines) changeMasters(next string, values []string) {
	if command := "node add NAME HOST:PORT"; strings.Contains(next, command) {
		values = append([]string{command}, values...)
	}
	s.Follow(next, values...)
}
