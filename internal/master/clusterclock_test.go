package master

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/harness/advice"
)

const year = 365 * 24 * time.Hour

func TestTheClusterTimeIsTheTimeOfMostMasters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			own    time.Duration
			others []time.Duration
			want   time.Duration
		}{
			{year, nil, year},
			{year, []time.Duration{0, 0}, 0},
			{-year, []time.Duration{0, 0}, 0},
			{0, []time.Duration{year, 0}, 0},
			{0, []time.Duration{year, year}, year},
			{30 * time.Second, []time.Duration{0, 0}, 30 * time.Second},
			// Without a majority, the time continues.
			{year, []time.Duration{0}, 0},
			{-year, []time.Duration{0}, 0},
			{0, []time.Duration{-year}, 0},
			{year, []time.Duration{-year, 0}, 0},
		} {
			clk := clock.NewShifted(clock.Real)
			wall, now := clk.Wall(), clk.Now()
			cluster := clusterClock{reference: clockSample{wall: wall, at: now}}
			var fresh []*clockSample
			for i, off := range c.others {
				fresh = append(fresh, &clockSample{fmt.Sprint(i), wall + int64(off), now})
			}
			cluster.update(fresh, now)
			clk.Shift(c.own)
			if got := time.Duration(cluster.read(clk) - wall); (got - c.want).Abs() > 10*time.Second {
				t.Errorf("%+v: the cluster time is off by %v", c, got)
			}
		}
	})
}

// shiftedCluster starts three masters whose clocks can be set.
func shiftedCluster(t *testing.T) (*cluster, map[string]*clock.Shifted) {
	clocks := map[string]*clock.Shifted{}
	c := newCluster(t, 3, func(cfg *Config) {
		lasting(cfg)
		clocks[cfg.Name] = clock.NewShifted(clock.Real)
		cfg.Clock = clocks[cfg.Name]
	})
	c.startAll()
	eventually(t, "every master knows the other clocks", func() bool {
		return !slices.ContainsFunc(c.peers, func(p Peer) bool { return len(c.nodes[p.Name].master.clocks.others()) < 2 })
	})
	return c, clocks
}

func (c *cluster) mkdir(conn *masterconn.Conn, parent ashlar.Inode, name string) ashlar.Attr {
	c.t.Helper()
	var e wire.Entry
	c.do(conn, &wire.Make{Parent: parent, Name: name, Type: ashlar.TypeDir, Mode: 0o755}, &e)
	return e.Attr
}

func TestALeaderWithAWrongClockIsOutvotedAndNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, clocks := shiftedCluster(t)
		conn, leader := c.dial("desk:1"), c.leader()
		clocks[leader.name].Shift(year)
		dir := c.mkdir(conn, c.makeVolume(conn), "d")
		event := eventsOf(c.asker(), wire.EventVolume)[0]
		for what, at := range map[string]int64{"mtime": dir.Mtime, "event": event.Time, "operation time": leader.master.core.Load().OperationTime()} {
			if !clocksAgree(at, clock.Real.Wall()) {
				t.Errorf("the %s is %v", what, time.Unix(0, at))
			}
		}
		a := &advice.Administrator{T: t, Status: func() (*report.Status, error) { return c.status(), nil }}
		c.fakeServer("s1", 1, 1)
		a.Problem(wire.ProblemClockSkew, "node "+leader.name+" is 8760h0m.s ahead of the cluster time")
		clocks[leader.name].Shift(0)
		a.Healthy(wire.ProblemPoolOneReplica)
	})
}

// I-7
func TestTimestampsAreRightAgainAfterAllClocksWereAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, clocks := shiftedCluster(t)
		conn := c.dial("desk:1")
		root := c.makeVolume(conn)
		shift := func(d time.Duration) {
			for _, clk := range clocks {
				clk.Shift(d)
			}
			eventually(t, "the masters follow their clocks", func() bool {
				for _, n := range c.nodes {
					if !clocksAgree(n.master.clusterTime(), clock.Real.Wall()+int64(d)) {
						return false
					}
				}
				return true
			})
		}
		shift(year)
		c.mkdir(conn, root, "during")
		shift(0)
		first := c.leader()
		before := first.master.core.Load().OperationTime()
		c.stop(first.name)
		after := c.mkdir(conn, root, "after")
		var parent wire.Entry
		c.do(conn, &wire.GetAttr{Inode: root}, &parent)
		for _, at := range []int64{after.Mtime, after.Ctime, parent.Attr.Mtime, parent.Attr.Ctime} {
			if !clocksAgree(at, clock.Real.Wall()) {
				t.Errorf("a time is %v: %+v in %+v", time.Unix(0, at), after, parent.Attr)
			}
		}
		if now := c.leader().master.core.Load().OperationTime(); now < before {
			t.Errorf("the operation time went back by %v", time.Duration(before-now))
		}
	})
}
