package master

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// says waits until status has a problem that begins and goes on like this.
func (c *cluster) says(severity, what, next string) {
	c.t.Helper()
	var last *wire.Status
	defer func() {
		if c.t.Failed() {
			c.t.Logf("health %q, problems %+v", last.Health, last.Problems)
		}
	}()
	eventually(c.t, "status says "+severity+": "+what+"; "+next, func() bool {
		last = c.status()
		for _, p := range last.Problems {
			if p.Severity == severity && strings.Contains(p.What, what) && strings.Contains(p.Next, next) {
				return true
			}
		}
		return false
	})
}

// well waits until there is nothing to say of chunkservers and disks.
func (c *cluster) well() {
	c.t.Helper()
	eventually(c.t, "all is well", func() bool {
		s := c.status()
		ok := s.Health == placement.StateOK && s.Redundant && len(s.Groups) == 16
		for _, n := range s.Nodes {
			ok = ok && n.State == "up"
		}
		for _, d := range s.Disks {
			ok = ok && d.State == placement.StateOK && d.Age >= 0 && d.Total > 0
		}
		return ok
	})
}

func (c *cluster) explain(q *wire.Explain) (*wire.Explanation, error) {
	l := masterconn.NewLeader(c.observer, c.addrs(), clock.Real, testLogger("why"))
	var r wire.ExplainReply
	if err := l.Call(c.ctx(), q, &r); err != nil {
		return nil, err
	}
	return r.Get()
}

// report makes a fake chunkserver say something of its first disk.
func (f *fakeServer) report(fn func(*wire.DiskInfo)) {
	f.snapshot(func() { fn(&f.disks[0]) })
}

func TestStatusSaysWhatIsWrongAndWhenItIsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *Config) { cfg.Replicas = 2 })
		c.startAll()
		s1, s2 := c.fakeServer("s1", 1, 1), c.fakeServer("s2", 1, 2)
		c.well()

		s2.report(func(d *wire.DiskInfo) { d.Free = 0 })
		c.says(placement.StateDegraded, "disk 2 (/disk2 on s2) is full", "ashlar why disk 2")
		if s := c.status(); s.Disks[1].State != "full" {
			t.Errorf("a full disk is %q", s.Disks[1].State)
		}
		s2.report(func(d *wire.DiskInfo) { d.Free = d.Total / 2 })
		c.well()

		s2.report(func(d *wire.DiskInfo) { d.Damaged = 3 })
		c.says(placement.StateDegraded, "disk 2 (/disk2 on s2) has 3 damaged blocks", "ashlar why disk 2")
		s2.report(func(d *wire.DiskInfo) { d.Repaired = 3 })
		c.well()

		// What no copy has whole says nothing of the disk that it was copied to: it is not
		// emptied for it.
		s2.report(func(d *wire.DiskInfo) { d.Damaged, d.Inherited = 103, 100 })
		c.says(placement.StateDegraded, "disk 2 (/disk2 on s2) has 100 blocks with no intact replica: reads of this data fail", "delete the affected files")
		s2.report(func(d *wire.DiskInfo) { d.Repaired = 101 })
		c.says(placement.StateDegraded, "has 2 blocks with no intact replica", "")
		if d := c.status().Disks[1]; d.State != placement.StateOK {
			t.Errorf("the disk is %s: %s", d.State, d.Drained)
		}
		s2.report(func(d *wire.DiskInfo) { d.Repaired = 103 })
		c.well()

		// Both are lost: nobody is the last to have written, so both are waited for.
		s1.stop()
		s2.stop()
		c.says(unavailable, "placement groups have no reachable replica", "these groups are waiting for node s")
		s := c.status()
		if s.Health != unavailable || s.Total != 0 {
			t.Errorf("health %q, %d bytes in reach", s.Health, s.Total)
		}
		for _, d := range s.Disks {
			if d.State != "offline" || d.Total == 0 || d.Age <= 0 {
				t.Errorf("a disk out of reach: %+v; want its last figures and their age", d)
			}
		}
		e, err := c.explain(&wire.Explain{Node: "s2"})
		if err != nil {
			t.Fatal(err)
		}
		if len(e.Groups) != 16 || e.Nodes[len(e.Nodes)-1].State != "down" || len(e.Groups[0].Moves) == 0 {
			t.Errorf("why node s2: %+v", e)
		}
		c.fakeServer("s1", 2, 1)
		c.fakeServer("s2", 2, 2)
		c.well()
	})
}

// Two nodes do not reach each other, and both reach the masters.
func TestStatusTellsOfNodesThatDoNotReachEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *Config) { cfg.Replicas = 2 })
		c.startAll()
		s1 := c.fakeServer("s1", 1, 1)
		c.fakeServer("s2", 1, 2)
		c.well()
		s1.deaf.Store(true)
		s1.ack(c.ctx())
		c.says(warning, "node s2 is up, but is unreachable from s1", "check the network, firewalls and MTU")
		c.says(atRisk, "placement groups have one replica left", "repair starts when the nodes can reach each other")
		s1.deaf.Store(false)
		s1.ack(c.ctx())
		c.well()
	})
}

// A master that can not write its log ends, and all fill up at the same pace.
func TestStatusTellsOfDataDirectoriesWithoutRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *Config) { cfg.Replicas = 2 })
		c.startAll()
		c.fakeServer("s1", 1, 1)
		s2 := c.fakeServer("s2", 1, 2)
		s2.snapshot(func() { s2.dataDir = 100 << 20 })
		c.says(warning, "node s2 has only 100 MiB free for its data directory", "free some space")
		s2.snapshot(func() { s2.dataDir = 1 << 30 })
		eventually(t, "nothing is said of it", func() bool {
			return !slices.ContainsFunc(c.status().Problems, func(p wire.Problem) bool { return strings.Contains(p.What, "data directory") })
		})
	})
}

// A clock that is wrong harms no data, but times of new files are wrong with it, and only
// status shows why.
func TestStatusTellsOfClocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wall := &wallClock{Clock: clock.Real}
		c := newCluster(t, 1, func(cfg *Config) { cfg.Replicas, cfg.Clock = 2, wall })
		c.startAll()
		c.fakeServer("s1", 1, 1)
		s2 := c.fakeServer("s2", 1, 2)
		c.well()
		s2.snapshot(func() { s2.ahead = -time.Hour })
		c.says(warning, "the clock of node s2 is 1h0m0s behind the cluster time", "lifecycle rules")
		s2.snapshot(func() { s2.ahead = 0 })
		eventually(t, "it is right again", func() bool {
			return !slices.ContainsFunc(c.status().Problems, func(p wire.Problem) bool { return strings.Contains(p.What, "clock") })
		})
		wall.off.Store(int64(time.Hour))
		c.says(warning, "the clock of node s1 is 1h0m0s behind the cluster time", "timedatectl")
		wall.off.Store(0)
		eventually(t, "no warning is left", func() bool {
			return !slices.ContainsFunc(c.status().Problems, func(p wire.Problem) bool { return strings.Contains(p.What, "clock") })
		})
	})
}

func TestADiskThatFailedOrIsNotAttachedIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *Config) { cfg.Replicas = 2 })
		c.startAll()
		s1, s2 := c.fakeServer("s1", 1, 1), c.fakeServer("s2", 1, 2)
		c.well()
		s2.report(func(d *wire.DiskInfo) { d.Error = wire.StalledPrefix + "no answer" })
		c.says(warning, "disk 2 (/disk2 on s2) stalled: no answer", "the disk returns to service when it responds again")
		if d := c.status().Disks[1]; d.State != "stalled" {
			t.Errorf("a disk that stalls is called %q", d.State)
		}
		s2.report(func(d *wire.DiskInfo) { d.Error = "smoke" })
		c.says(warning, "disk 2 (/disk2 on s2) failed: smoke", "ashlar disk replace 2")
		c.says(atRisk, "16 of 16 placement groups have one replica left", "for an example: ashlar why pg 1")
		s1.stop()
		c.says(warning, "node s1 has been down for", "ashlar why node s1")
		c.fakeServer("s1", 2, 3) // another disk was put in
		c.says(warning, "disk 1 (/disk1 on s1) is offline, although its node is up", "ashlar why disk 1")
		if s := c.status(); s.Disks[0].State != "offline" {
			t.Errorf("a disk that is not there is %+v", s.Disks[0])
		}
	})
}

func TestANodeNotHeardOfIsNotCalledUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *Config) { cfg.Replicas, cfg.Dead = 2, 2*time.Second })
		c.startAll()
		c.fakeServer("s1", 1, 1)
		s2 := c.fakeServer("s2", 1, 2)
		c.well()
		s2.cancel() // it renews no more, and its connection stands
		c.says(placement.StateDegraded, "node s2 has not reported for", "the node is marked down if it does not report for")
		c.says(placement.StateDegraded, ": its replicas may be unreachable", "the node is marked down if it does not report for")
		c.says(warning, "node s2 has been down for", "ashlar why node s2")
	})
}

func TestExplanationsArePagedAndRefuseWhatIsNotThere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *Config) { cfg.Replicas = 2 })
		c.startAll()
		c.fakeServer("s1", 1, 1)
		c.fakeServer("s2", 1, 2)
		c.well()
		e, err := c.explain(&wire.Explain{After: 10, LostNodes: []string{"s1", c.leader().name}})
		if err != nil {
			t.Fatal(err)
		}
		if len(e.Groups) != 6 || e.Groups[0].ID != 11 || e.More {
			t.Errorf("after 10: %d groups from %d, more %v", len(e.Groups), e.Groups[0].ID, e.More)
		}
		l := e.Lost
		if l.Groups != 16 || l.AtRisk != 16 || l.Homeless != 16 || l.Voters != 3 || l.Left != 2 || !l.Majority || l.HasLeader {
			t.Errorf("the loss of s1 and of the leader: %+v", l)
		}
		for _, q := range []*wire.Explain{{Disk: 9}, {Node: "s9"}, {Groups: []ashlar.PGID{99}}, {LostNodes: []string{"s9"}}, {LostDisks: []ashlar.DiskID{9}}} {
			if _, err := c.explain(q); !errors.Is(err, ashlar.NotExist) || !strings.Contains(err.Error(), "1") {
				t.Errorf("%+v: %v", q, err)
			}
		}
	})
}

func TestAClusterIsNotRedundantWhileADiskRestoresFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *Config) { cfg.Replicas = 2 })
		c.startAll()
		c.fakeServer("s1", 1, 1)
		s := c.fakeServer("s2", 1, 2)
		c.well()
		s.report(func(d *wire.DiskInfo) { d.Damaged = 3 })
		for text, disks := range map[string][]wire.UUID{"has 3 missing chunk files": {s.disks[0].UUID}, "has 3 damaged blocks": nil} {
			if err := s.leader.Call(t.Context(), &wire.ReportMissingFiles{Session: s.reg.Session, Disks: disks}, nil); err != nil {
				t.Fatal(err)
			}
			c.says(placement.StateDegraded, text, "")
			if got := c.status().Redundant; got != (disks == nil) {
				t.Errorf("a disk %s, and redundant is %v", text, got)
			}
		}
	})
}
