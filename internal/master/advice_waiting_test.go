package master

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/harness/advice"
)

func TestAdviceToWaitForARepairLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, servers := newPool(t, wire.SetPool{Replicas: 2}, 2, 1)
		a, s1 := c.administrator(), servers[0]
		s1.snapshot(func() { s1.autoAck = false }) // The replicas on s2 stay incomplete.
		servers[1].stop()
		c.fakeServerAt("s2", servers[1].addr, 2, 2)
		a.Problem(wire.ProblemGroupsOneCopy, "\nrepair is in progress;")
		s1.snapshot(func() { s1.toCopy = 1 << 30 })
		a.Problem(wire.ProblemGroupsOneCopy, `\nrepair is in progress: about \d+ MiB to copy`)
		a.Problem(wire.ProblemGroupsOneCopy, "MiB to copy, done in about")
		s1.snapshot(func() { s1.autoAck = true })
		s1.ack(c.ctx())
		a.Healthy(wire.ProblemMastersCount)
	})
}

func TestAdviceForAFailedLeaderLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, func(cfg *Config) { cfg.ConsensusTick = 200 * time.Millisecond }) // the leader must stay
		leader := c.leaderFirst()[0]
		c.running[leader].firewall.rejects.Store(true) // It fails for clients first, so that the problem lasts.
		a := c.administrator()
		a.Problem(wire.ProblemNoLeader, "if the leader has failed, another is elected within seconds")
		c.down(leader)
		a.Problem(wire.ProblemMasterDown, "master "+leader+" .*\nstart the node")
		c.up(leader)
		a.Healthy()
	})
}

func TestAdviceToStartTheMasterWithTheCurrentMetadataLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, func(cfg *Config) { cfg.Replicas = 2 })
		disk := c.diskNode("d1", 1)
		c.diskNode("d2", 2)
		names := c.leaderFirst()
		current, restored, absent := names[0], names[1], names[2]
		c.down(absent, restored)
		restore := c.backup(restored)
		c.up(restored)
		c.mkdir("acknowledged")
		c.ok(disk.exchange(c.ctx()))
		c.down(current, restored)
		restore()
		c.up(restored, absent)
		a := c.administrator()
		a.Problem(wire.ProblemMastersBehind, "\nstart a master that has the current metadata")
		c.up(current)
		c.wantDirs("acknowledged")
		a.Healthy(wire.ProblemMasterRepaired)
	})
}

// behindOldLeader returns an administrator whose status passes through a function, which makes it that
// of an earlier release.
func (c *cluster) behindOldLeader(old func(*wire.Status)) *advice.Administrator {
	a, conn := c.administrator(), c.adminConn()
	a.Status = func() (*report.Status, error) {
		st := c.status()
		old(st)
		return health.Complete(c.ctx(), conn, st).Status, nil
	}
	return a
}

func TestAdviceFromALeaderWithoutKindsLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newPool(t, wire.SetPool{Replicas: 2}, 2, 1)
		a := c.behindOldLeader(func(st *wire.Status) {
			for i, p := range st.Problems {
				if p.Kind == wire.ProblemRepairPaused {
					st.Problems[i] = wire.Problem{Severity: p.Severity, What: p.What, Next: p.Next}
				}
			}
		})
		c.setPool(wire.SetPool{Pause: true})
		a.Follow(a.Problem(wire.ProblemOther, "is paused").Next)
		a.Healthy(wire.ProblemMastersCount)
	})
}
