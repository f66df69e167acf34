package master

import (
	"encoding/json"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// newPool starts a cluster with one master, whose default pool has the given settings. Its fake
// chunkservers s1, s2 and so on are in one rack, and each has the same number of disks.
func newPool(t *testing.T, pool wire.SetPool, nodes, disks int) (c *cluster, servers []*fakeServer) {
	c = newCluster(t, 1, func(cfg *Config) {
		cfg.Replicas, cfg.Lease, cfg.Dead = int(pool.Replicas), time.Minute, 2*time.Minute
	})
	c.startAll()
	c.racks = map[string]string{}
	c.makeVolume(c.dial("admin"))
	pool.Replicas = 0 // only the configuration can confirm them before the disks exist
	c.setPool(pool)
	for n := range nodes {
		name := fmt.Sprint("s", n+1)
		var ids []byte
		for d := range disks {
			ids = append(ids, byte(n*disks+d+1))
		}
		c.racks[name] = "r1"
		servers = append(servers, c.fakeServer(name, 1, ids...))
	}
	eventually(t, "the pool has all its replicas", func() bool {
		s := c.status()
		return len(s.Groups) > 0 && s.Redundant
	})
	return c, servers
}

func (c *cluster) setPool(m wire.SetPool) {
	m.Name, m.Update = "default", true
	c.do(c.dial("admin"), &wire.ChangePool{SetPool: m, Force: true}, nil)
}

// overcommitPool makes a change for which the pool has too few failure domains, as the loss of hardware would.
func (c *cluster) overcommitPool(m wire.SetPool) {
	m.Name, m.Update = "default", true
	c.do(c.dial("admin"), &wire.ChangePool{SetPool: m, Force: true, Provisional: true}, nil)
}

func TestAdviceForAPoolWithOneReplicaLeadsToAHealthyCluster(t *testing.T) {
	for _, x := range []struct {
		domain       ashlar.Domain
		nodes, disks int
		flags        string
	}{
		{ashlar.DomainNode, 1, 2, "--replicas 2 --domain disk"},
		{ashlar.DomainRack, 2, 1, "--replicas 2 --domain node"},
	} {
		t.Run(x.flags, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, _ := newPool(t, wire.SetPool{Replicas: 1, Domain: x.domain}, x.nodes, x.disks)
				a := c.administrator()
				a.Follow(a.Problem(wire.ProblemPoolOneReplica, "to keep two replicas( on different disks)?: .*"+x.flags+"$").Next)
				a.Healthy(wire.ProblemMastersCount)
			})
		})
	}
}

func TestAdviceForTooFewFailureDomainsLeadsToAHealthyCluster(t *testing.T) {
	for _, x := range []struct {
		replicas, writeMin uint8
		nodes              int
		flags              string
	}{
		{2, 1, 1, "--domain disk"},
		{3, 1, 2, "--replicas 2"},
		{3, 3, 2, "--replicas 2"},
	} {
		t.Run(x.flags, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, _ := newPool(t, wire.SetPool{Replicas: x.replicas, WriteMin: x.writeMin, Domain: ashlar.DomainDisk}, x.nodes, 2)
				c.overcommitPool(wire.SetPool{Domain: ashlar.DomainNode})
				a := c.administrator()
				a.Follow(a.Problem(wire.ProblemDomainShared, "cannot be moved apart, because .*accept less protection: ashlar pool set default "+x.flags+" --force$").Next)
				a.Healthy(wire.ProblemMastersCount)
			})
		})
	}
}

func TestAdviceForAFullFailureDomainLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, servers := newPool(t, wire.SetPool{Replicas: 2, Domain: ashlar.DomainDisk}, 1, 2)
		a := c.administrator()
		c.setPool(wire.SetPool{Pause: true})
		s1, s2 := servers[0], c.fakeServer("s2", 1, 3)
		s2.setFree(0)
		a.Problem(wire.ProblemDiskFull, "on s2")
		c.setPool(wire.SetPool{Domain: ashlar.DomainNode, Resume: true})
		a.Problem(wire.ProblemDomainShared, "the disks of the other nodes are full or unreachable; delete data")
		a.Problem(wire.ProblemGroupsOneCopy, "repair is waiting for a disk with free space in another failure domain")

		s1.snapshot(func() { s1.autoAck = false }) // The new replicas stay incomplete.
		s2.setFree(90 << 30)
		a.Problem(wire.ProblemDomainShared, "no action is needed: the replicas are being moved apart")
		s1.snapshot(func() { s1.autoAck = true })
		s1.ack(c.ctx())
		a.Healthy(wire.ProblemMastersCount)
	})
}

func TestAdviceForFailingDrivesLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newPool(t, wire.SetPool{Replicas: 2}, 3, 1)
		a, conn, disk := c.administrator(), c.adminConn(), c.status().Disks[2]
		record := func(drives ...report.Drive) {
			d, err := state.Find(c.ctx(), conn, wire.DrivesPrefix(disk.Node)+disk.UUID)
			if err == nil {
				d.Value, err = json.Marshal(drives)
			}
			if err == nil {
				err = conn.PutDocuments(c.ctx(), d)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		good, failing := report.Drive{}, report.Drive{SMART: report.SMARTFailing}
		record(good, failing)
		a.Problem(wire.ProblemDiskSMART, "part of a redundant array, replace it there")
		record(good, good)
		a.Healthy(wire.ProblemMastersCount)

		record(good, failing)
		a.Follow(a.Problem(wire.ProblemDiskSMART, "otherwise move the data off the disk").Next, "disk drain")
		a.Follow(a.Problem(wire.ProblemDiskSMART, "the disk holds no data").Next)
		a.Healthy(wire.ProblemMastersCount)

		c.setPool(wire.SetPool{Pause: true}) // The new disk stays empty, but it is in service.
		c.fakeServer("s4", 1, 4)
		disk = c.status().Disks[2]
		record(failing)
		a.Follow(a.Problem(wire.ProblemDiskSMART, "on s4").Next)
		a.Healthy(wire.ProblemMastersCount, wire.ProblemRepairPaused)
	})
}

func TestAdviceForASlowNodeThatCannotBeDrainedLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, servers := newPool(t, wire.SetPool{Replicas: 3}, 3, 1)
		for _, f := range servers {
			f.reportSlowLink("s2")
		}
		a := c.administrator()
		problem := a.Problem(wire.ProblemLinkSlow, "node s2 .*\nreads avoid the node where possible.*check the node's cable.*add another node that can take its replicas")
		c.fakeServer("s4", 1, 4).reportSlowLink("s2")
		a.Follow(problem.Next)
		a.Healthy(wire.ProblemMastersCount, wire.ProblemDiskDrained)
	})
}

func TestAdviceForASlowLeaderLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *Config) {
			cfg.Replicas, cfg.Lease, cfg.Dead, cfg.ConsensusTick = 2, time.Minute, 2*time.Minute, 200*time.Millisecond // the leader must stay
		})
		c.startAll()
		leader := c.leader().name
		for i, name := range []string{"s1", "s2", "s3"} {
			c.fakeServer(name, 1, byte(i+1)).reportSlowLink(leader)
		}
		a := c.administrator()
		a.Problem(wire.ProblemLinkSlow, "node "+leader+" .*\n.*restart it to have another master take over")
		c.stop(leader)
		c.leader()
		c.start(c.peer(leader))
		a.Healthy()
	})
}

func TestAdviceForASlowLinkBetweenTwoNodesLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, servers := newPool(t, wire.SetPool{Replicas: 2}, 4, 1)
		var repaired atomic.Bool
		for _, f := range servers {
			f.reportLinks(func(peer string) bool {
				return !repaired.Load() && (f.name == "s1" && peer == "s2" || f.name == "s2" && peer == "s1")
			})
		}
		a := c.administrator()
		a.Problem(wire.ProblemLinkSlow, "between nodes s1 and s2 .*\n.*check the switches and routes")
		repaired.Store(true)
		a.Healthy(wire.ProblemMastersCount)
	})
}

func TestAdviceForDisksOnOneDriveLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, servers := newPool(t, wire.SetPool{Replicas: 2, Domain: ashlar.DomainDisk}, 1, 2)
		a := c.administrator()
		share := func(s *fakeServer) {
			first, second := s.reg.Disks[0], s.reg.Disks[1]
			m := &wire.ReportDevices{Session: s.reg.Session, Shared: []wire.SharedDisk{
				{Disk: first, FileSystem: first, Drive: first}, {Disk: second, FileSystem: first, Drive: first},
			}}
			if err := s.leader.Call(c.ctx(), m, nil); err != nil {
				t.Fatal(err)
			}
		}
		share(servers[0])
		problem := a.Problem(wire.ProblemDomainShared, `the drive of disk 1 on s1\)\n.*needs 2 drives and has 1.*add a disk on another drive`)
		if st := c.status(); st.Health != atRisk || st.Total != st.Disks[0].Total {
			t.Errorf("the health is %s, and the raw capacity is %d", st.Health, st.Total)
		}
		a.Follow(problem.Next)
		a.Healthy(wire.ProblemMastersCount, wire.ProblemPoolOneReplica)

		c.overcommitPool(wire.SetPool{Replicas: 2})
		a.Problem(wire.ProblemDomainShared, "\n.*add a disk on another drive")
		servers[0].stop()
		share(c.fakeServerAt("s1", servers[0].addr, 2, 1, 2, 3))
		a.Healthy(wire.ProblemMastersCount)
	})
}
