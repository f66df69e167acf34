package master

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// track makes a chunkserver's promise for an incarnation.
func (c *cluster) track(name string, inc ashlar.Incarnation, unclean ...wire.UUID) error {
	id := rpc.Identity{Cluster: testCluster, Role: wire.RoleNode, Name: name, Incarnation: inc, Secret: testSecret}
	client := rpc.NewClient(id, rpc.ClientOptions{Dial: c.net.Dial})
	defer client.Close()
	m := &wire.TrackChanges{Node: wire.UUID{name[0], name[1]}, Incarnation: inc, Unclean: unclean}
	return masterconn.NewLeader(client, c.addrs(), clock.Real, testLogger(name)).Call(c.ctx(), m, nil)
}

func TestAConfirmedReplicaTakesOverBeforeAnUncleanOneRegisters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *Config) { cfg.Replicas = 2 })
		c.startAll()
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		s1, s2 := c.fakeServer("s1", 1, 1), c.fakeServer("s2", 1, 2)
		must(c.track("s1", 1))
		must(c.track("s2", 1))
		eventually(t, "all is redundant", func() bool { s := c.status(); return s.Redundant && len(s.Groups) == 16 })
		s1.stop()
		eventually(t, "s1 left the in-sync sets", func() bool {
			v, err := c.leader().master.core.Load().Placement()
			return err == nil && !v.Serves(1)
		})
		written := wire.ReportChange{Session: s2.reg.Session, Group: 1, Epoch: ashlar.Epoch(c.status().Groups[0].Epoch)}
		must(s2.leader.Call(c.ctx(), &written, nil))
		s2.stop()

		must(c.track("s1", 2))
		s1 = c.fakeServerAt("s1", s1.addr, 2, 1)
		promotions := &c.leader().master.core.Load().promotions
		var asked atomic.Int64
		s1.handle((&wire.CheckReplica{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) {
			if asked.Add(1); !promotions.unclean.hasSince(wire.UUID{2}, 0) { // s1 confirms once s2 is waiting
				return nil, ashlar.Stale
			}
			return &wire.Empty{}, nil
		})
		eventually(t, "s1 was asked twice about each group", func() bool { return asked.Load() >= 30 })
		if n := inSync(s1); n != 0 {
			t.Fatalf("s1 refused and is in-sync in %d groups", n)
		}

		must(c.track("s2", 2, wire.UUID{2}))
		for _, g := range c.status().Groups {
			if promoted := g.Members[0].Primary == (g.Members[0].Disk == 1); promoted == (g.ID == 1) {
				t.Errorf("when s2 may register, s1 leads pg %d: %v", g.ID, promoted)
			}
		}
	})
}
