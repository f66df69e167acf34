package master

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestADamagedMasterRebuildsItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, nil)
		remove := func(name, pattern string) { c.ok(c.fs.RemoveAll(c.file(name, pattern))) }
		for _, damage := range []struct {
			name    string
			do      func(master string)
			rebuilt bool
		}{
			{"identity", func(m string) { c.flipBit(c.file(m, "MASTER"), 70) }, false},
			{"log-identity", func(m string) { c.flipBit(c.file(m, "log/IDENTITY"), 70) }, false},
			{"table", func(m string) { remove(m, "store/db-*/*.sst") }, true},
			{"manifest", func(m string) { c.flipBit(c.file(m, "store/db-*/MANIFEST-*"), 20) }, true},
			{"current", func(m string) { remove(m, "store/CURRENT") }, true},
			{"segment", func(m string) { c.flipBit(c.file(m, "log/log/*.wal"), 520) }, true},
			{"store", func(m string) { remove(m, "store") }, true},
			{"log", func(m string) { remove(m, "log") }, true},
			{"directory", func(m string) { remove(m, "") }, true},
		} {
			victim := "m1"
			c.ok(c.running[victim].Scrub()) // it flushes the store
			id, _ := c.running[victim].Member()
			c.down(victim)
			damage.do(victim)
			c.mkdir(damage.name)
			c.up(victim)
			if damage.rebuilt {
				c.awaitProblem(victim, wire.ProblemMasterRepaired, "")
			}
			c.awaitHealthy(victim)
			if now, _ := c.running[victim].Member(); now != id {
				t.Errorf("%s: member %d has become %d", damage.name, id, now)
			}
		}
		c.down("m2")
		c.mkdir("last") // m1 is needed for a majority
		c.wantDirs("first", "table", "directory", "last")
	})
}

// One store is damaged while its master is stopped, and the leader's while it
// runs. The logs are intact, so no vote is lost.
func TestTwoDamagedStoresAreRebuiltFromTheThird(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, nil)
		names := c.leaderFirst()
		leader, stopped := names[0], names[1]
		c.ok(c.running[stopped].Scrub()) // it flushes the store
		c.down(stopped)
		c.flipBit(c.file(stopped, "store/db-*/*.sst"), 30)
		c.flipBit(c.file(leader, "store/IDENTITY"), 30)
		if err := c.running[leader].Scrub(); !errors.Is(err, ashlar.Corrupt) {
			t.Fatalf("scrub: %v", err)
		}
		c.up(stopped)
		_ = c.running[stopped].Scrub() // unless the start has found the damage
		c.awaitProblem(stopped, wire.ProblemMasterRepaired, "checksum")
		c.awaitProblem(leader, wire.ProblemMasterRepaired, "IDENTITY")
		c.awaitHealthy(names...)
		c.ok(errors.Join(c.running[leader].Scrub(), c.running[stopped].Scrub()))
		c.wantDirs("first")
		var reply wire.StatusReply
		c.ok(c.conn.Leader().Call(c.ctx(), &wire.GetStatusPage{Limit: wire.StatusPageMax}, &reply))
		st, err := reply.Get()
		c.ok(err)
		if !slices.ContainsFunc(st.Problems, func(p wire.Problem) bool {
			return p.Kind == wire.ProblemMasterRepaired && strings.Contains(p.What, "checksum")
		}) {
			t.Errorf("status does not name the damage: %+v", st.Problems)
		}
	})
}

func TestADamagedOnlyMasterKeepsItsFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 1, nil)
		c.ok(c.running["m1"].Scrub())
		c.down("m1")
		table, current := c.file("m1", "store/db-*/*.sst"), c.file("m1", "store/CURRENT")
		c.ok(c.fs.Rename(current, current+".away"))
		c.up("m1")
		c.awaitProblem("m1", wire.ProblemMasterDamaged, restorePage)
		c.down("m1")
		if _, err := c.fs.Stat(table); err != nil {
			t.Fatal(err)
		}
		c.ok(c.fs.Rename(current+".away", current))
		c.up("m1")
		c.wantDirs("first")
	})
}

// The leader still counts the entries that the restored master had acknowledged.
func TestARestoredFollowerRebuildsItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, func(cfg *Config) { cfg.ConsensusTick = 50 * time.Millisecond })
		names := c.leaderFirst()
		restored, other := names[1], names[2]
		c.down(restored)
		restore := c.backup(restored)
		c.up(restored)
		c.awaitHealthy(restored)
		c.down(other)
		c.mkdir("acknowledged")
		c.up(other)
		c.awaitHealthy(other)
		c.down(restored)
		restore()
		c.up(restored)
		c.awaitHealthy(restored)
		c.down(names[0])
		c.mkdir("last")
		c.wantDirs("acknowledged", "last")
	})
}

// An entry is on the leader and on one follower. That follower is restored from
// a backup, and starts together with the follower that never had the entry. I-1
func TestARestoredMasterElectsNoLeaderThatLacksCommittedEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, nil)
		disk := c.diskNode("d1", 1)
		names := c.leaderFirst()
		c.down(names[2])
		c.mkdir("in the backup")
		c.down(names[1])
		restore := c.backup(names[1])
		c.up(names[1])
		c.mkdir("acknowledged")
		c.ok(disk.exchange(c.ctx()))
		c.down(names...)
		restore()
		c.up(names[1], names[2])
		c.awaitProblem(names[1], wire.ProblemMastersBehind, "disk /disk of node d1")
		c.wantNoLeader()
		c.up(names[0])
		c.wantDirs("acknowledged")
		c.awaitHealthy(names...)
	})
}

func TestRestoredMastersWaitForTheDisksAndRefuseToServe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 1, nil)
		down, late := c.diskNode("d1", 1), c.diskNode("d2", 2)
		c.down("m1")
		restore := c.backup("m1")
		c.up("m1")
		c.mkdir("lost")
		c.ok(late.exchange(c.ctx()))
		c.down("m1")
		restore()
		down.away.Store(true)
		late.away.Store(true)
		c.up("m1")
		c.awaitProblem("m1", wire.ProblemMasterWaiting, "start d1, d2")
		c.wantNoLeader()
		late.away.Store(false)
		c.awaitProblem("m1", wire.ProblemMastersBehind, restorePage)
		c.wantNoLeader()
	})
}

// The only disk that has seen the lost entries returns after the restored master has begun to serve.
func TestALateDiskStopsRestoredMastersAndNoInodeIsReused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 1, nil)
		c.diskNode("d1", 1)
		late := c.diskNode("d2", 2)
		c.down("m1")
		restore := c.backup("m1")
		c.up("m1")
		lost := c.mkdir("lost")
		c.ok(late.exchange(c.ctx()))
		c.down("m1")
		restore()
		late.away.Store(true)
		c.up("m1")
		c.wantDirs("first")
		for _, name := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} { // the log grows past the lost one
			if c.mkdir(name) == lost {
				t.Errorf("inode %d was issued twice", lost)
			}
		}
		q := &wire.ExchangePositions{DiskPositions: *late.positions()}
		if err := late.client.Call(c.ctx(), c.peer("m1").Addr, q, &wire.LeaderPositions{}); !errors.Is(err, ashlar.Fenced) {
			t.Fatalf("a position of the lost history: %v", err)
		}
		c.awaitProblem("m1", wire.ProblemMastersBehind, "node d2")
		if c.running["m1"].Leads() {
			t.Error("it still serves")
		}
	})
}

// A restore goes unnoticed if no disk has recorded the lost entries. I-12
func TestANewTermSkipsSessionsAndFenceRevisions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, lasting)
		issue := func() (id, fence uint64) {
			l := c.leader().master.core.Load()
			err := l.Change(c.ctx(), func(tx meta.Tx, _ *meta.Env) (_ string, err error) {
				if err := l.beginTerm(tx); err != nil {
					return "", err
				}
				if id, err = key.Next(tx, 0, key.CounterSession); err == nil {
					fence, err = key.Next(tx, 0, key.CounterFence)
				}
				return "numbers issued", err
			})
			if err != nil {
				t.Fatal(err)
			}
			return id, fence
		}
		c.startAll()
		id, fence := issue()
		c.kill("m1")
		c.startAll()
		const lost = 10_000 // numbers that the first term may have issued after a backup
		if nextID, nextFence := issue(); nextID <= id+lost || nextFence <= fence+lost {
			t.Errorf("session %d and fence %d follow session %d and fence %d", nextID, nextFence, id, fence)
		}
	})
}

func TestEmptyMastersFoundNoSecondCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, nil)
		c.down(c.names()...)
		restore2 := c.backup("m2")
		c.wipe("m2")
		c.wipe("m3")
		c.up("m2", "m3")
		for _, name := range []string{"m2", "m3"} {
			c.awaitProblem(name, wire.ProblemMasterWaiting, "start the master at "+c.peer("m1").Addr)
		}
		c.up("m1")
		c.awaitProblem("m3", wire.ProblemMasterWaiting, "no leader")
		c.wantNoLeader()
		c.down("m2")
		restore2()
		c.up("m2")
		c.wantDirs("first")
		c.awaitHealthy("m3")
	})
}

func TestAnEmptyMasterFoundsNoClusterOverUsedDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 1, nil)
		disk := c.diskNode("d1", 1)
		c.down("m1")
		c.wipe("m1")
		c.tune = func(cfg *Config) { cfg.recovery = newRecovery(); cfg.recovery.addContact(disk.addr, false) }
		c.up("m1")
		c.awaitProblem("m1", wire.ProblemMasterWaiting, "disk /disk of node d1 belongs to an existing cluster")
		c.wantNoLeader()
	})
}

func TestAnEmptyMasterWaitsForANodeThatDoesNotReportItsDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 1, nil)
		disk := c.diskNode("d1", 1)
		c.down("m1")
		c.wipe("m1")
		disk.away.Store(true)
		c.tune = func(cfg *Config) { cfg.recovery = newRecovery(); cfg.recovery.addContact(disk.addr, false) }
		c.up("m1")
		c.awaitProblem("m1", wire.ProblemMasterWaiting, "the node at "+disk.addr+" does not report")
		disk.away.Store(false)
		c.awaitProblem("m1", wire.ProblemMasterWaiting, "belongs to an existing cluster")
		c.wantNoLeader()

		disk.stop() // The advice for a node that is gone is a restart.
		c.down("m1")
		c.tune = nil
		c.up("m1")
		c.awaitHealthy("m1")
	})
}
