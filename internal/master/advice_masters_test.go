package master

import (
	"context"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/harness/advice"
)

func TestAdviceAtAFirstStartLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedRoles(t, 3, nil)
		c.up("m1", "m2")
		a := c.administrator()
		absent := c.peer("m3").Addr
		a.Problem(wire.ProblemNoLeader, "the first start of a cluster needs all of them\nstart (m3|"+absent+");")
		a.Problem(wire.ProblemMasterWaiting, "master m1 .*\nstart the master at "+absent+"$")
		c.up("m3")
		a.Healthy()
	})
}

func TestAdviceForAnUnreachableLeaderLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, func(cfg *Config) { cfg.ConsensusTick = 200 * time.Millisecond }) // the leader must stay
		leader := c.leaderFirst()[0]
		c.running[leader].firewall.rejects.Store(true)
		a := c.administrator()
		a.Problem(wire.ProblemNoLeader, c.peer(leader).Addr+" as their leader, but it does not respond.*\n.*the network from this machine to it")
		c.running[leader].firewall.rejects.Store(false)
		a.Healthy()
	})
}

func TestAdviceForAMajorityOfStoppedMastersLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		c := newRoles(t, 3, func(cfg *Config) {
			cfg.FS = errfs.Wrap(cfg.FS, func(op errfs.Op) error {
				if op.Kind == errfs.Sync && cfg.Name != "m1" && full.Load() {
					return syscall.ENOSPC
				}
				return nil
			})
		})
		c.down("m2", "m3")
		full.Store(true)
		c.up("m2", "m3")
		a := c.administrator()
		a.Problem(wire.ProblemNoLeader, "1 of 3 masters respond, 2 are needed\nsee the problems that the masters report")
		a.Problem(wire.ProblemMasterStopped, "m2 has stopped: .*"+syscall.ENOSPC.Error()+".*\nthe master retries automatically: free some space.*kernel log")
		full.Store(false)
		a.Healthy()
	})
}

func TestAdviceForOneDamagedMasterOfThreeLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, nil)
		c.ok(c.running["m1"].Scrub()) // it flushes the store
		c.down(c.names()...)
		c.ok(c.fs.Remove(c.file("m1", "store/CURRENT")))
		c.up("m1")
		a := c.administrator()
		a.Problem(wire.ProblemMasterDamaged, "master m1 is damaged.*\nthe master rebuilds itself from another master")
		a.Problem(wire.ProblemNoLeader, "0 of 3 masters respond.*\nstart ")
		c.up("m2", "m3")
		a.Problem(wire.ProblemMasterRepaired, "master m1 .*\n.*when you restart the node")
		c.down("m1")
		c.up("m1")
		a.Healthy()
		c.wantDirs("first")
	})
}

func TestAdviceForAMasterThatWaitsForTheDisksLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 1, func(cfg *Config) { cfg.Replicas, cfg.Dead = 2, 6*time.Second })
		d1, d2 := c.diskNode("d1", 1), c.diskNode("d2", 2)
		c.down("m1")
		d1.away.Store(true)
		d2.away.Store(true)
		c.up("m1")
		a := c.administrator()
		a.Problem(wire.ProblemNoLeader, "1 of 1 masters respond, but they have no leader\nsee the problems that the masters report$")
		a.Problem(wire.ProblemMasterWaiting, "too few chunkservers.*\nstart d1, d2 with their disks mounted")
		d1.away.Store(false)
		d2.away.Store(false)
		a.Healthy(wire.ProblemMastersCount)
	})
}

// logReader returns an administrator who sees the problems that one master logs about itself. The
// status lacks them while the master is no member.
func (c *roles) logReader(name string) *advice.Administrator {
	return &advice.Administrator{T: c.t, Status: func() (*report.Status, error) {
		return &report.Status{Problems: c.state(name).Problems}, nil
	}}
}

func TestAdviceForANewAndForAMovedMasterLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 2, func(cfg *Config) { cfg.Masters = cfg.Masters[:2] })
		a, log := c.administrator(), c.logReader("m3")
		c.down("m1", "m2")
		c.peers = append(c.peers, Peer{Name: "m3", Addr: c.net.Addr()})
		c.up("m3")
		log.Problem(wire.ProblemMasterWaiting, "no master of the cluster responds\nstart the masters")
		c.up("m1", "m2")
		a.Problem(wire.ProblemMastersCount, "add a master to get an odd number: install and start each new node")
		a.Follow(log.Problem(wire.ProblemMasterWaiting, "it has not been added").Next)
		c.awaitHealthy("m3")
		a.Healthy()

		c.down("m3")
		c.wipe("m3")
		c.peers[2].Addr = c.net.Addr()
		c.up("m3")
		a.Problem(wire.ProblemMasterDown, "master m3")
		a.Follow(log.Problem(wire.ProblemMasterWaiting, "the cluster has a master with this name").Next)
		c.awaitHealthy("m3")
		a.Healthy()
	})
}

func TestAdviceForALostMasterWithoutDisksLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 4, nil)
		c.down("m4")
		a := c.administrator()
		a.Follow(c.aDayLater().Problem(wire.ProblemMasterDown, "master m4 .*\n.*permanently lost: ashlar node remove m4$").Next)
		a.Healthy()
	})
}

func TestAdviceForAMasterWhoseDisksAreOpeningLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var opened atomic.Bool
		c := newStoppedRoles(t, 1, func(cfg *Config) {
			cfg.Chunkserver = true
			cfg.Server.Handle((&wire.GetDiskPositions{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) {
				if !opened.Load() {
					return nil, ashlar.NotReady
				}
				return &wire.DiskPositions{}, nil
			})
		})
		c.up("m1")
		a := c.administrator()
		a.Problem(wire.ProblemMasterWaiting, "still opening the disks\nsee the log of this node")
		opened.Store(true)
		a.Healthy(wire.ProblemMastersCount)
	})
}

func TestAdviceForANewMasterThatCannotReachTheLeaderLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 2, func(cfg *Config) { cfg.Masters, cfg.ConsensusTick = cfg.Masters[:2], 200*time.Millisecond }) // the leader must stay
		wall := c.running[c.leaderFirst()[0]].firewall
		wall.rejects.Store(true)
		c.peers = append(c.peers, Peer{Name: "m3", Addr: c.net.Addr()})
		c.up("m3")
		a, log := c.administrator(), c.logReader("m3")
		log.Problem(wire.ProblemMasterWaiting, "the leader at .* does not respond\ncheck the network between the masters")
		wall.rejects.Store(false)
		a.Follow(log.Problem(wire.ProblemMasterWaiting, "it has not been added").Next)
		c.awaitHealthy("m3")
		a.Healthy()
	})
}

func TestAdviceForAMasterThatIsNewerThanARestoredMajorityLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, func(cfg *Config) { cfg.ConsensusTick = 200 * time.Millisecond }) // the leader must stay
		names := c.leaderFirst()
		newer, older := names[0], names[1:]
		var restores []func()
		for _, name := range older {
			c.down(name)
			restores = append(restores, c.backup(name))
			c.up(name)
			c.awaitHealthy(name)
		}
		c.mkdir("lost")
		c.ok(c.running[newer].Scrub()) // it flushes the store
		c.down(names...)
		for _, restore := range restores {
			restore()
		}
		c.up(older...)
		c.wantDirs("first")
		c.up(newer)
		a := c.administrator()
		a.Problem(wire.ProblemMastersBehind, "master "+newer+" has stopped.*\n.*stop its node, rename master/ in its data directory")
		c.down(newer)
		c.ok(c.fs.Rename(c.path(newer), c.path(newer)+".old"))
		c.up(newer)
		a.Problem(wire.ProblemMasterRepaired, "master "+newer+" .*\n.*when you restart the node")
		c.down(newer)
		c.up(newer)
		a.Healthy()
	})
}

func TestAdviceForAMasterWithAnIncompleteLogLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, nil)
		c.down("m2", "m3")
		c.running["m1"].now.Load().master.fail(consensus.ErrLogLost)
		c.down("m1") // it must remember the fault
		c.up("m1", "m2")
		a := c.administrator()
		a.Problem(wire.ProblemMasterWaiting, "master m1 is waiting: its log is incomplete.*\nstart m3$")
		c.up("m3")
		a.Healthy()
		c.awaitHealthy("m1")
		c.down(c.names()...)
		c.up("m1", "m2")
		c.mkdir("without m3")
	})
}
