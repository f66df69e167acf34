package master

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/harness/advice"
)

// diskLayout is a layout of docs/plan/replicas.md. spare says that the cluster can do without one disk.
type diskLayout struct {
	name         string
	pool         wire.SetPool
	nodes, disks int
	spare        bool
}

var diskLayouts = []diskLayout{
	{"one machine, two disks", wire.SetPool{Replicas: 2, Domain: ashlar.DomainDisk}, 1, 2, false},
	{"one machine, three disks", wire.SetPool{Replicas: 2, Domain: ashlar.DomainDisk}, 1, 3, true},
	{"two machines", wire.SetPool{Replicas: 2}, 2, 1, false},
	{"two machines, two disks each", wire.SetPool{Replicas: 2}, 2, 2, true},
	{"three machines, two replicas", wire.SetPool{Replicas: 2}, 3, 1, true},
	{"three machines, three replicas", wire.SetPool{Replicas: 3}, 3, 1, false},
	{"three racks", wire.SetPool{Replicas: 3, Domain: ashlar.DomainRack}, 3, 1, false},
	{"five machines", wire.SetPool{Replicas: 3}, 5, 1, true},
}

// diskSite is a cluster whose chunkserver s1 can add disks. The faults are on disk 1, the first of s1.
type diskSite struct {
	*cluster
	*advice.Administrator

	busy    chan struct{} // a lock for the following fields, under which time can pass
	servers []*fakeServer
	working []byte               // the disks of s1
	fault   func(*wire.DiskInfo) // changes the reports about disk 1
	sync    time.Duration        // of disk 1
	found   *wire.FoundDisk      // unless nil, what s1 finds in a directory
}

func newDiskSite(t *testing.T, l diskLayout) *diskSite {
	pool := l.pool
	if pool.Domain == ashlar.DomainRack {
		pool.Domain = ashlar.DomainNode
	}
	c, servers := newPool(t, pool, l.nodes, l.disks)
	s := &diskSite{cluster: c, Administrator: c.administrator(), busy: make(chan struct{}, 1), servers: servers, sync: time.Millisecond}
	for d := range l.disks {
		s.working = append(s.working, byte(d+1))
	}
	if l.pool.Domain == ashlar.DomainRack {
		for i, f := range servers {
			c.racks[f.name] = "rack of " + f.name
			f.stop()
			servers[i] = c.fakeServerAt(f.name, f.addr, 2, byte(i+1))
			s.healthy()
		}
		c.setPool(wire.SetPool{Domain: ashlar.DomainRack})
	}
	servers[0].handle((&wire.OpenDisk{}).Kind(), s.openDisk)
	return s
}

func (s *diskSite) healthy() { s.Healthy(wire.ProblemMastersCount, wire.ProblemPoolOneReplica) }

// restart registers s1 again. s.busy must be held.
func (s *diskSite) restart() {
	old := s.servers[0]
	old.stop()
	<-time.After(time.Millisecond) // virtual time; the leader's pending connections fail before the node registers again
	f := s.fakeServerAt(old.name, old.addr, old.inc+1, s.working...)
	f.handle((&wire.OpenDisk{}).Kind(), s.openDisk)
	if s.servers[0] = f; s.fault != nil && slices.Contains(s.working, 1) {
		f.snapshot(func() { s.fault(&f.disks[0]) })
	}
}

func (s *diskSite) openDisk(_ context.Context, r *rpc.Request) (wire.Message, error) {
	s.busy <- struct{}{}
	defer func() { <-s.busy }()
	found := wire.FoundDisk{UUID: wire.UUID{99}, Open: true}
	if s.found != nil {
		found = *s.found
		found.Open = r.Msg.(*wire.OpenDisk).Adopt == found.UUID
	}
	if found.Open {
		s.working = append(s.working, found.UUID[0])
		time.AfterFunc(time.Second, func() { s.change(s.restart) })
	}
	return &found, nil
}

func (s *diskSite) change(f func()) {
	s.busy <- struct{}{}
	defer func() { <-s.busy }()
	f()
}

func (s *diskSite) report(fault func(*wire.DiskInfo)) {
	s.change(func() {
		f := s.servers[0]
		s.fault = fault
		f.snapshot(func() { fault(&f.disks[0]) })
	})
}

func (s *diskSite) fail(reason string) {
	s.report(func(d *wire.DiskInfo) { d.Error = reason })
	s.change(func() { s.working = s.working[1:] })
}

func (s *diskSite) unmount() { s.change(func() { s.working = s.working[1:]; s.restart() }) }

// slowDown makes disk 1 take d for a synced write. The other disks take a millisecond.
func (s *diskSite) slowDown(d time.Duration) {
	s.change(func() { s.sync = d })
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	s.t.Cleanup(func() { cancel(); done.Wait() })
	done.Go(func() {
		for tick := time.Tick(time.Second); ctx.Err() == nil; <-tick {
			var servers []*fakeServer
			s.change(func() { servers, d = slices.Clone(s.servers), s.sync })
			for _, f := range servers {
				m := &wire.ReportLatency{Session: f.reg.Session}
				for _, id := range f.reg.Disks {
					if m.Disks = append(m.Disks, wire.DiskLatency{Disk: id, Sync: time.Millisecond}); id == 1 {
						m.Disks[0].Sync = d
					}
				}
				call, cancel := context.WithTimeout(ctx, time.Second)
				_ = f.leader.Call(call, m, new(wire.PingTargets)) // the next report follows
				cancel()
			}
		}
	})
}

func (s *diskSite) predictFailure() {
	conn := s.adminConn()
	err := state.Change(s.ctx(), conn, wire.DrivesPrefix("s1")+s.status().Disks[0].UUID, func(drives *[]report.Drive) {
		*drives = []report.Drive{{SMART: report.SMARTFailing}}
	})
	if err != nil {
		s.t.Fatal(err)
	}
}

// diskProblems are the ways in which disk 1 needs to leave the cluster. dead says that it is out of service.
var diskProblems = []struct {
	kind  string
	dead  bool
	cause func(*diskSite)
}{
	{wire.ProblemDiskFailed, true, func(s *diskSite) { s.fail("smoke") }},
	{wire.ProblemDiskStalled, true, func(s *diskSite) { s.fail(wire.StalledPrefix + "no response") }},
	{wire.ProblemDiskOffline, true, (*diskSite).unmount},
	{wire.ProblemDiskSMART, false, (*diskSite).predictFailure},
	{wire.ProblemDiskSlow, false, func(s *diskSite) { s.slowDown(50 * time.Millisecond) }},
	{wire.ProblemDiskDamaged, false, func(s *diskSite) { s.report(func(d *wire.DiskInfo) { d.Damaged = 1 }) }},
	{wire.ProblemDiskDraining, false, func(s *diskSite) { s.report(func(d *wire.DiskInfo) { d.Damaged, d.Repaired = 40, 40 }) }},
}

func TestAdviceForABadDiskRestoresRedundancyOnEveryRecommendedLayout(t *testing.T) {
	for _, l := range diskLayouts {
		for _, p := range diskProblems {
			commands := []string{"disk replace"}
			if l.spare && p.dead {
				commands = []string{"disk replace", "disk drain"}
			} else if l.spare {
				commands = []string{"disk drain"}
			}
			for _, command := range commands {
				t.Run(fmt.Sprint(l.name, "/", p.kind, "/", command), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { followDiskAdvice(newDiskSite(t, l), l.spare, p.kind, command, p.cause) })
				})
			}
		}
	}
}

func followDiskAdvice(s *diskSite, spare bool, kind, command string, cause func(*diskSite)) {
	if spare { // otherwise the disk may be empty before the status is read
		s.setPool(wire.SetPool{Pause: true})
	}
	cause(s)
	next := s.Problem(kind, "disk 1 ").Next
	s.setPool(wire.SetPool{Resume: true})
	if strings.Contains(next, "no other disk can take its replicas") == spare || !spare && strings.Contains(next, "disk drain") {
		s.t.Fatalf("the advice does not suit the layout: %s", next)
	}
	if kind != wire.ProblemDiskDraining || !spare { // that drain has begun already
		s.Follow(next, command, "DIRECTORY=/new")
	}
	if command == "disk drain" {
		eventually(s.t, "the disk is empty", func() bool { return s.status().Disks[0].Groups == 0 })
		if kind == wire.ProblemDiskSlow || kind == wire.ProblemDiskDamaged || kind == wire.ProblemDiskDraining {
			kind = wire.ProblemDiskDrained
		}
		s.Follow(s.Problem(kind, "ashlar disk remove 1").Next, "disk remove")
	}
	eventually(s.t, "the disk has left the cluster", func() bool { return s.status().Disks[0].ID != 1 })
	s.healthy()
}

func TestAdviceForTheLastReplicaNamesNoDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDiskSite(t, diskLayout{pool: wire.SetPool{Replicas: 1}, nodes: 1, disks: 1})
		s.fail("smoke")
		next := s.Problem(wire.ProblemDiskFailed, "has the last up-to-date replica of some data.*restart the node.*ashlar disk add s1.*ashlar lost accept 1").Next
		s.Follow(next, "lost accept", "disk add", "DIRECTORY=/new")
		eventually(t, "the pool has new groups", func() bool { return len(s.status().Groups) > 0 })
		s.healthy()
	})
}

func TestAdviceForADeadDiskNamesNoDrainIntoFullDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDiskSite(t, diskLayout{pool: wire.SetPool{Replicas: 2}, nodes: 3, disks: 1})
		s.servers[2].setFree(0)
		s.Problem(wire.ProblemDiskFull, "on s3")
		s.unmount()
		s.Follow(s.Problem(wire.ProblemDiskOffline, "no other disk can take its replicas; to replace the disk, mount an empty file system").Next, "disk replace")
		s.servers[2].setFree(90 << 30)
		s.healthy()
	})
}

func TestAReplacedDiskStaysWhileABlockWaitsForIt(t *testing.T) { // I-16
	synctest.Test(t, func(t *testing.T) {
		s := newDiskSite(t, diskLayout{pool: wire.SetPool{Replicas: 2}, nodes: 2, disks: 1})
		s2 := s.servers[1]
		report := func(layers ...wire.UnreadableLayer) {
			if err := s2.leader.Call(s.ctx(), &wire.ReportHealth{Session: s2.reg.Session, Unreadable: layers}, nil); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.adminConn().SetDiskLabels(s.ctx(), 1, []string{"ssd"}); err != nil {
			t.Fatal(err)
		}
		s.unmount()
		report(wire.UnreadableLayer{Layer: 5, Blocks: 1, Awaits: []ashlar.DiskID{1}})
		s.Follow(s.Problem(wire.ProblemDiskOffline, "disk 1 ").Next, "disk replace")
		<-time.After(30 * time.Second)
		if disks := s.status().Disks; disks[0].ID != 1 || disks[0].Groups != 0 || !slices.Equal(disks[2].Labels, []string{"ssd"}) {
			t.Fatalf("the disks are %+v", disks)
		}
		s.Problem(wire.ProblemDiskOffline, "disk 3 has replaced it, but.*ashlar disk remove 1")
		report()
		s.Problem(wire.ProblemDiskOffline, "disk 3 replaces it, and it is removed automatically")
		s.healthy()
	})
}

func TestARemovedDiskRegistersOnlyAfterItIsAddedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDiskSite(t, diskLayout{pool: wire.SetPool{Replicas: 2}, nodes: 2, disks: 2})
		conn, s1 := s.adminConn(), s.servers[0]
		if err := errors.Join(conn.DrainDisk(s.ctx(), 1), conn.WaitDiskDrained(s.ctx(), 1, nil)); err != nil {
			t.Fatal(err)
		}
		s.Follow(s.Problem(wire.ProblemDiskDrained, "to remove the disk: ashlar disk remove 1; to keep using it").Next, "disk remove")
		again := &wire.Register{Name: "s1", UUID: wire.UUID{'s', '1'}, Addr: s1.addr, Incarnation: 7, Disks: s1.disks}
		if err := s1.leader.Call(s.ctx(), again, new(wire.RegisterReply)); !errors.Is(err, ashlar.WrongCluster) {
			t.Fatalf("the registration of a removed disk: %v", err)
		}
		var retired wire.RetiredDisks
		if err := s1.leader.Call(s.ctx(), &wire.FindRetiredDisks{Disks: []wire.UUID{{1}, {2}, {50}}}, &retired); err != nil || !slices.Equal(retired.Disks, []wire.UUID{{1}}) {
			t.Fatalf("the removed disks are %v, %v", retired.Disks, err)
		}
		s.change(func() { s.working = s.working[1:] })
		for _, x := range []struct {
			found wire.FoundDisk
			want  string
		}{
			{wire.FoundDisk{UUID: wire.UUID{3}}, "of another node"},
			{wire.FoundDisk{UUID: wire.UUID{1}, HasChunks: true}, "no longer part of the cluster"},
			{wire.FoundDisk{UUID: wire.UUID{1}}, "<nil>"},
		} {
			s.change(func() { s.found = &x.found })
			if _, err := conn.AddDisk(s.ctx(), "s1", admin.NewDisk{Path: "/new"}); !strings.Contains(fmt.Sprint(err), x.want) {
				t.Errorf("%+v: %v", x.found, err)
			}
		}
		s.healthy()
	})
}

func TestADiskCanBeAddedRightAfterItsNodeRestarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDiskSite(t, diskLayout{pool: wire.SetPool{Replicas: 2}, nodes: 2, disks: 1})
		add := func() error {
			return s.servers[1].leader.Call(s.ctx(), &wire.AddDisk{Node: "s1", Path: "/new"}, new(wire.FoundDisk))
		}
		s.servers[0].stop()
		if err := add(); !errors.Is(err, ashlar.Busy) || !strings.Contains(err.Error(), "the node does not respond") {
			t.Fatalf("while the node is down: %v", err)
		}
		s.change(s.restart)
		if err := add(); err != nil {
			t.Errorf("after the restart: %v", err)
		}
		eventually(t, "the node has the new disk", func() bool { return len(s.status().Disks) == 3 })
	})
}
