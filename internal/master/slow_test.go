package master

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/latency"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// reportSlowLink makes a fake chunkserver report long round trips on the links of the node slow.
func (f *fakeServer) reportSlowLink(slow string) {
	f.reportLinks(func(peer string) bool { return f.name == slow || peer == slow })
}

// reportLinks makes a fake chunkserver report its round trips. They are long if slow says so.
func (f *fakeServer) reportLinks(slow func(peer string) bool) {
	f.reportRoundTrips(40*time.Millisecond, slow)
}

func (f *fakeServer) reportRoundTrips(long time.Duration, slow func(peer string) bool) {
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	f.t.Cleanup(func() { cancel(); done.Wait() })
	done.Go(func() {
		var peers wire.PingTargets
		for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
			m := &wire.ReportLatency{Session: f.reg.Session}
			for _, p := range peers.Targets {
				trip := wire.RoundTrip{Node: p.Node, Time: time.Millisecond}
				if slow(p.Node) {
					trip.Time = long
				}
				m.Links = append(m.Links, trip)
			}
			_ = f.leader.Call(ctx, m, &peers) // the next report follows
		}
	})
}

func TestANodeWithASlowLinkStopsBeingPrimaryUnderEveryLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *Config) { cfg.Replicas, cfg.Lease, cfg.Dead = 2, time.Minute, 2*time.Minute })
		c.startAll()
		for i, name := range []string{"s1", "s2", "s3"} {
			c.fakeServer(name, 1, byte(i+1)).reportSlowLink("s2")
		}
		a := c.administrator()
		a.Problem(wire.ProblemLinkSlow, "node s2 has a slow network link: a round trip takes 40.0 ms, compared with 1.0 ms .*\n.*: ashlar node drain s2$")
		eventually(t, "s2 is the primary of no group", func() bool {
			return !slices.ContainsFunc(c.status().Groups, func(g wire.GroupStatus) bool {
				return slices.ContainsFunc(g.Members, func(m wire.MemberStatus) bool { return m.Primary && m.Node == "s2" })
			})
		})

		c.stop(c.leader().name)
		l, err := c.leader().master.leader()
		if err != nil {
			t.Fatal(err)
		}
		facts, err := l.statusFacts(c.ctx(), true)
		if err != nil {
			t.Fatal(err)
		}
		if got := facts.Latencies.Findings; len(got) != 1 || got[0].Node != "s2" {
			t.Fatalf("the new leader begins with the findings %+v", got)
		}

		c.do(c.dial("admin"), &wire.SetNode{Name: "s2", Drain: true}, nil)
		eventually(t, "the drained node is no longer reported as slow", func() bool {
			return !slices.ContainsFunc(c.status().Problems, func(p wire.Problem) bool { return p.Kind == wire.ProblemLinkSlow })
		})
		c.start(c.peers[slices.IndexFunc(c.peers, func(p Peer) bool { return c.nodes[p.Name] == nil })])
		a.Healthy(wire.ProblemDiskDrained)
	})
}

// stayUndrained waits longer than a drain for slowness would take to begin, and checks that none has.
func (s *diskSite) stayUndrained(why string) {
	s.t.Helper()
	<-time.After(latency.VerySlowTime + 10*time.Second)
	if d := s.status().Disks[0]; d.State != "ok" {
		s.t.Fatalf("the disk is %s, although %s", d.State, why)
	}
}

func TestAVerySlowDiskIsDrainedOnceAndWithoutLosingRedundancy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDiskSite(t, diskLayout{pool: wire.SetPool{Replicas: 2}, nodes: 3, disks: 1})
		s.slowDown(time.Second)
		<-time.After(latency.VerySlowTime / 2)
		s.change(func() { s.sync = 50 * time.Millisecond })
		<-time.After(5 * time.Second)
		s.change(func() { s.sync = time.Second })
		<-time.After(latency.VerySlowTime - 5*time.Second)
		if d := s.status().Disks[0]; d.State != "ok" {
			t.Fatalf("the disk is %s after two short episodes", d.State)
		}
		eventually(t, "the disk is drained", func() bool {
			st := s.status()
			if !st.Redundant {
				t.Fatalf("the drain has reduced the redundancy: %+v", st.Problems)
			}
			return st.Disks[0].State == "drained"
		})
		s.Follow(s.Problem(wire.ProblemDiskDrained, "because it was very slow: a synced write takes 1000.0 ms").Next, "disk undrain")
		s.stayUndrained("an administrator has undrained it")
	})
}

func TestAVerySlowDiskStaysWhileItIsNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDiskSite(t, diskLayout{pool: wire.SetPool{Replicas: 2}, nodes: 3, disks: 1})
		s.servers[2].setFree(10 << 30)
		s.slowDown(time.Second)
		s.stayUndrained("the other disks have little space")
		s.servers[2].setFree(90 << 30)
		s.Problem(wire.ProblemDiskDrained, "very slow")

		s.servers[2].snapshot(func() { s.servers[2].disks[0].Error = "smoke" })
		eventually(t, "the slow disk has taken over", func() bool { st := s.status(); return st.Redundant && st.Disks[0].Groups > 0 })
	})
}

func TestAVerySlowDiskReturnsWhenItsSpaceIsNeeded(t *testing.T) {
	for name, cause := range map[string]func(*diskSite){
		"the other disks fill up": func(s *diskSite) {
			for _, f := range s.servers[1:] {
				f.setFree(5 << 30)
			}
		},
		"a failed disk fits nowhere else": func(s *diskSite) {
			s.servers[1].setFree(0)
			s.Problem(wire.ProblemDiskFull, "on s2")
			s.servers[2].report(func(d *wire.DiskInfo) { d.Error = "smoke" })
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newDiskSite(t, diskLayout{pool: wire.SetPool{Replicas: 2}, nodes: 4, disks: 1})
				s.slowDown(time.Second)
				s.Problem(wire.ProblemDiskDrained, "very slow")
				cause(s)
				eventually(t, "the slow disk is in service", func() bool { st := s.status(); return st.Redundant && st.Disks[0].State == "ok" })
			})
		})
	}
}

func TestOnlyAVerySlowLinkMovesReplicasAndOnlyToASpareNode(t *testing.T) {
	for name, c := range map[string]struct {
		replicas  uint8
		roundTrip time.Duration
		drained   bool
	}{
		"very slow":     {2, 150 * time.Millisecond, true},
		"slow":          {2, 40 * time.Millisecond, false},
		"no spare node": {3, 150 * time.Millisecond, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newDiskSite(t, diskLayout{pool: wire.SetPool{Replicas: c.replicas}, nodes: 3, disks: 2})
				for _, f := range s.servers {
					f.reportRoundTrips(c.roundTrip, func(peer string) bool { return f.name == "s1" || peer == "s1" })
				}
				<-time.After(2*latency.VerySlowTime + time.Minute)
				for _, d := range s.status().Disks {
					if (d.State == "drained") != (c.drained && d.Node == "s1") {
						t.Errorf("disk %d on %s is %s", d.ID, d.Node, d.State)
					}
				}
			})
		})
	}
}
