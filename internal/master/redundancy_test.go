package master

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// growingSite is a cluster to which a test adds chunkservers one at a time.
type growingSite struct {
	*cluster
	conn    *admin.Conn
	servers []*fakeServer
}

// newGrowingSite starts a master with a setting pool.replicas, creates a volume, and adds some nodes.
func newGrowingSite(t *testing.T, replicas, nodes int) *growingSite {
	c := newCluster(t, 1, func(cfg *Config) { cfg.Replicas = replicas })
	c.startAll()
	c.makeVolume(c.dial("admin"))
	s := &growingSite{cluster: c, conn: c.adminConn()}
	for range nodes {
		s.addNode()
	}
	s.awaitRedundancy()
	return s
}

func (s *growingSite) addNode() *fakeServer {
	n := len(s.servers) + 1
	f := s.fakeServer(fmt.Sprint("s", n), 1, byte(n))
	f.snapshot(func() { f.groupBytes = 1 << 20 })
	s.servers = append(s.servers, f)
	return f
}

func (s *growingSite) awaitRedundancy() {
	s.t.Helper()
	eventually(s.t, "all replicas exist", func() bool { st := s.status(); return len(st.Groups) > 0 && st.Redundant })
}

func (s *growingSite) stopNode(i int) {
	s.servers[i].stop()
	s.administrator().Problem(wire.ProblemNodeDown, s.servers[i].name)
}

func (s *growingSite) want(pool string, replicas, writeMin int) {
	s.t.Helper()
	pools := s.status().Pools
	p := pools[slices.IndexFunc(pools, func(p report.PoolStatus) bool { return p.Name == pool })]
	if p.Replicas != replicas || p.WriteMin != writeMin {
		s.t.Fatalf("pool %s has %d replicas and write-min %d, want %d and %d", pool, p.Replicas, p.WriteMin, replicas, writeMin)
	}
}

func (s *growingSite) create(pool string, o admin.PoolOptions) {
	s.t.Helper()
	if err := s.conn.CreatePool(s.ctx(), pool, o); err != nil {
		s.t.Fatal(err)
	}
}

func (s *growingSite) update(o admin.PoolOptions) {
	s.t.Helper()
	if err := s.conn.UpdatePool(s.ctx(), "default", o); err != nil {
		s.t.Fatal(err)
	}
}

// forgetChoice leaves the pool default as a release before 0.16.0 has stored it.
func (s *growingSite) forgetChoice() {
	s.t.Helper()
	err := s.leader().master.core.Load().Change(s.ctx(), func(tx meta.Tx, _ *meta.Env) (string, error) {
		p, _, err := placement.FindPool(tx, "default")
		tx.Delete(key.PoolChoice(p.ID))
		key.StoreMark(tx, key.Placement(1))
		key.Store(tx, key.Pool(p.ID), p)
		return "as before 0.16.0", err
	})
	if err != nil {
		s.t.Fatal(err)
	}
}

func TestPoolsWithoutAChoiceGainReplicasAsNodesJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGrowingSite(t, 0, 1)
		s.want("default", 1, 1)
		s.addNode()
		s.awaitRedundancy()
		s.create("early", admin.PoolOptions{})
		s.want("default", 2, 1)
		s.want("early", 2, 1)
		for range 2 {
			s.addNode()
			s.awaitRedundancy() // the status must not call the pools redundant before they are raised
			s.want("default", 3, 2)
			s.want("early", 3, 2)
		}
		s.administrator().Healthy(wire.ProblemMastersCount)
	})
}

func TestAPoolCreatedDuringMaintenanceGetsTheSafeDefaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGrowingSite(t, 0, 3)
		s.stopNode(2)
		for _, x := range []struct {
			given              admin.PoolOptions
			replicas, writeMin int
		}{
			{admin.PoolOptions{}, 3, 2},
			{admin.PoolOptions{Domain: ashlar.DomainDisk}, 3, 2},
			{admin.PoolOptions{Replicas: 3}, 3, 2},
			{admin.PoolOptions{Replicas: 3, WriteMin: 1}, 3, 1},
			{admin.PoolOptions{Replicas: 2}, 2, 1},
			{admin.PoolOptions{Labels: []string{"none"}}, 2, 1},
		} {
			name := fmt.Sprint("p", len(s.status().Pools))
			s.create(name, x.given)
			s.want(name, x.replicas, x.writeMin)
		}
	})
}

func TestAnyFirstMasterCanHaveTheChosenReplicas(t *testing.T) {
	for _, chooser := range []string{"m1", "m2", "m3"} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3, func(cfg *Config) {
				if cfg.Replicas = 0; cfg.Name == chooser {
					cfg.Replicas = 4
				}
			})
			c.startAll()
			eventually(t, "the pool exists", func() bool { return len(c.status().Pools) > 0 })
			(&growingSite{cluster: c}).want("default", 4, 2)
		})
	}
}

func TestAnUpgradedPoolIsReportedButNotChanged(t *testing.T) {
	for _, x := range []struct {
		replicas uint8
		confirm  *admin.PoolOptions
	}{{2, nil}, {3, nil}, {2, &admin.PoolOptions{Replicas: 2}}, {3, &admin.PoolOptions{WriteMin: 1}}} {
		synctest.Test(t, func(t *testing.T) {
			s := newGrowingSite(t, int(x.replicas), 3)
			s.update(admin.PoolOptions{WriteMin: 1, Force: true})
			s.forgetChoice()
			s.addNode()
			a := s.administrator()
			problem := a.Problem(wire.ProblemPoolExposed, "can lose acknowledged writes\n.*to keep every write on two nodes: ashlar pool set default .*--write-min 2")
			time.Sleep(time.Minute) //nolint:forbidigo // in the bubble
			s.want("default", int(x.replicas), 1)
			if x.confirm != nil {
				s.update(*x.confirm)
				a.Healthy(wire.ProblemMastersCount)
				s.want("default", int(x.replicas), 1)
				return
			}
			a.Follow(problem.Next)
			a.Healthy(wire.ProblemMastersCount)
			s.want("default", 3, 2)
		})
	}
}

func TestTwoReplicasOnTwoNodesAreNoDecisionForThreeNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGrowingSite(t, 0, 2)
		s.update(admin.PoolOptions{Replicas: 2})
		s.administrator().Healthy(wire.ProblemMastersCount)
		s.addNode()
		s.administrator().Problem(wire.ProblemPoolExposed, "has only 2 replicas")
		s.want("default", 2, 1)
	})
}

func TestAWriteMinThatWasLoweredInAnOutageIsReportedAfterwards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGrowingSite(t, 0, 3)
		a := s.administrator()
		s.stopNode(1)
		s.stopNode(2)
		a.Follow(a.Problem(wire.ProblemGroupsReadOnly, "or lower write-min").Next, "pool set")
		for i, f := range s.servers[1:] {
			s.fakeServerAt(f.name, f.addr, 2, byte(i+2))
		}
		a.Follow(a.Problem(wire.ProblemPoolExposed, "has only write-min 1").Next)
		a.Healthy(wire.ProblemMastersCount)
		s.want("default", 3, 2)
	})
}

func TestAPoolIsNotRaisedOntoADiskThatItWouldFill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGrowingSite(t, 0, 2)
		for _, f := range s.servers {
			f.snapshot(func() { f.groupBytes = 10 << 30 })
		}
		time.Sleep(time.Second) //nolint:forbidigo // in the bubble
		small := s.addNode()
		s.administrator().Problem(wire.ProblemPoolExposed, "check that the disks have space for a third replica")
		s.want("default", 2, 1)
		small.snapshot(func() { small.disks[0].Total, small.disks[0].Free = 1<<40, 1<<40 })
		eventually(t, "the pool is raised", func() bool { return s.status().Pools[0].Replicas == 3 })
	})
}

func TestWriteMinFollowsTheReplicasWithoutStoppingWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGrowingSite(t, 1, 3)
		a := s.administrator()
		s.setPool(wire.SetPool{Pause: true})
		a.Follow(a.Problem(wire.ProblemPoolOneReplica, "to keep three replicas").Next)
		time.Sleep(time.Minute) //nolint:forbidigo // in the bubble
		s.want("default", 3, 1)
		s.setPool(wire.SetPool{Resume: true})
		a.Healthy(wire.ProblemMastersCount)
		s.want("default", 3, 2)

		s.update(admin.PoolOptions{Replicas: 2, Force: true})
		s.want("default", 2, 1)
		a.Healthy(wire.ProblemMastersCount)
		s.update(admin.PoolOptions{Replicas: 3})
		s.want("default", 3, 2)
	})
}

func TestAPoolGetsNoMoreReplicasThanFailureDomains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGrowingSite(t, 0, 1)
		s.create("auto", admin.PoolOptions{})
		s.want("auto", 1, 1)
		s.create("early", admin.PoolOptions{Replicas: 4, Labels: []string{"ssd"}}) // its disks are yet to come
		s.addNode()
		s.awaitRedundancy()
		s.want("auto", 2, 1)
		if err := s.conn.SetDiskLabels(s.ctx(), 1, []string{"ssd"}); err != nil {
			t.Fatal(err)
		}
		for i, err := range []error{
			s.conn.UpdatePool(s.ctx(), "default", admin.PoolOptions{Replicas: 3, Force: true}),
			s.conn.UpdatePool(s.ctx(), "default", admin.PoolOptions{Labels: []string{"ssd"}}),
			s.conn.UpdatePool(s.ctx(), "early", admin.PoolOptions{Replicas: 5}),
			s.conn.CreatePool(s.ctx(), "new", admin.PoolOptions{Replicas: 3}),
			s.conn.CreatePool(s.ctx(), "new", admin.PoolOptions{WriteMin: 3}),
		} {
			if !errors.Is(err, ashlar.Invalid) || !strings.Contains(err.Error(), "nodes, but the pool's disks span only") {
				t.Errorf("change %d returned %v", i, err)
			}
		}
		s.want("default", 2, 1)
		if err := s.conn.UpdatePool(s.ctx(), "early", admin.PoolOptions{Replicas: 3, RepairAfter: time.Hour}); err != nil {
			t.Errorf("a pool that lacks failure domains cannot be improved: %v", err)
		}
	})
}

func TestLessRedundancyNeedsForceOnlyInAPoolThatIsUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGrowingSite(t, 0, 3)
		for effect, o := range map[string]admin.PoolOptions{
			"replicas from 3 to 1":     {Replicas: 1},
			"replicas from 3 to 2":     {Replicas: 2, WriteMin: 2},
			"write-min from 2 to 1":    {WriteMin: 1},
			"domain from node to disk": {Domain: ashlar.DomainDisk},
		} {
			if err := s.conn.UpdatePool(s.ctx(), "default", o); !errors.Is(err, ashlar.Busy) || !strings.Contains(err.Error(), effect) {
				t.Errorf("lowering the %s returned %v", effect, err)
			}
			s.want("default", 3, 2)
			unused := fmt.Sprint("p", len(s.status().Pools))
			s.create(unused, admin.PoolOptions{})
			if err := s.conn.UpdatePool(s.ctx(), unused, o); err != nil {
				t.Error(err)
			}
		}
	})
}
