package master

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// keepsDisk waits longer than the removal of a replaced disk takes, and checks that disk 1 is still known.
func (s *diskSite) keepsDisk(why string) {
	s.t.Helper()
	<-time.After(20 * time.Second)
	if d := s.status().Disks[0]; d.ID != 1 || d.Groups != 0 {
		s.t.Fatalf("although %s, the first disk is %+v", why, d)
	}
}

func (s *diskSite) replace() {
	s.t.Helper()
	if _, err := s.adminConn().ReplaceDisk(s.ctx(), 1, admin.NewDisk{Path: "/new"}); err != nil {
		s.t.Fatal(err)
	}
}

func (s *diskSite) reportUnreadable(f *fakeServer, awaits ...ashlar.DiskID) {
	s.t.Helper()
	m := &wire.ReportHealth{Session: f.reg.Session, Unreadable: []wire.UnreadableLayer{{Layer: 5, Blocks: 1, Awaits: awaits}}}
	if err := f.leader.Call(s.ctx(), m, nil); err != nil {
		s.t.Fatal(err)
	}
}

func TestAReplacedDiskStaysUntilItHasDeletedItsReplicas(t *testing.T) { // I-16
	synctest.Test(t, func(t *testing.T) {
		s := newDiskSite(t, diskLayout{pool: wire.SetPool{Replicas: 2}, nodes: 2, disks: 1})
		s.report(func(d *wire.DiskInfo) { d.Chunks = 1 })
		s.replace()
		s.keepsDisk("it keeps a replica as a source of repairs")
		s.report(func(d *wire.DiskInfo) { d.Chunks = 0 })
		s.healthy()
	})
}

// A block does not await a disk that has answered, even if only a salvage can use that disk's copy.
func TestAReplacedDiskThatGoesOfflineStaysWhileBlocksAreUnreadable(t *testing.T) { // I-16
	synctest.Test(t, func(t *testing.T) {
		s := newDiskSite(t, diskLayout{pool: wire.SetPool{Replicas: 2}, nodes: 2, disks: 1})
		s.report(func(d *wire.DiskInfo) { d.Chunks = 1 })
		s.reportUnreadable(s.servers[1])
		s.replace()
		eventually(t, "the disk is drained", func() bool { return s.status().Disks[0].Groups == 0 })
		s.unmount()
		s.keepsDisk("a block is unreadable")
	})
}

func TestAReplacedDiskStaysWhileAPrimaryCannotReportItsUnreadableBlocks(t *testing.T) { // I-16
	synctest.Test(t, func(t *testing.T) {
		s := newDiskSite(t, diskLayout{pool: wire.SetPool{Replicas: 2}, nodes: 2, disks: 1})
		s.unmount()
		s.reportUnreadable(s.servers[1], 1)
		s.replace()
		s.keepsDisk("a block awaits it")
		s.change(func() {
			for _, f := range s.servers {
				f.stop()
			}
		})
		<-time.After(3 * time.Minute) // their sessions end, and with them their reports
		s.keepsDisk("no primary is running")
		s.change(s.restart)
		s.fakeServerAt("s2", s.servers[1].addr, 2, 2)
		s.healthy()
	})
}

func TestAdviceForADiskWithoutSpaceMovesDataOffItOnEveryRecommendedLayout(t *testing.T) {
	for _, l := range diskLayouts {
		filling := wire.ProblemPoolFilling // the disk limits the whole pool
		if l.spare {
			filling = wire.ProblemDiskFilling
		}
		for kind, free := range map[string]uint64{wire.ProblemDiskFull: 0, filling: 5 << 30} {
			t.Run(fmt.Sprint(l.name, "/", kind), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { followSpaceAdvice(newDiskSite(t, l), kind, free) })
			})
		}
		for _, free := range []uint64{0, 5000} {
			t.Run(fmt.Sprint(l.name, "/", wire.ProblemDiskInodes, "/", free), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { followInodesAdvice(newDiskSite(t, l), free) })
			})
		}
	}
}

func followSpaceAdvice(s *diskSite, kind string, free uint64) {
	s.setPool(wire.SetPool{Pause: true}) // otherwise the disk may be empty before the status is read
	before := s.status().Disks[0].Groups
	s.report(func(d *wire.DiskInfo) { d.Free = free })
	s.Follow(s.Problem(kind, "").Next, "disk add", "NODE=s1", "DIRECTORY=/new")
	s.setPool(wire.SetPool{Resume: true})
	eventually(s.t, "replicas have moved from the disk to the new one", func() bool {
		disks := s.status().Disks
		return disks[0].Groups < before && disks[len(disks)-1].Groups > 0
	})
	s.report(func(d *wire.DiskInfo) { d.Free = 50 << 30 })
	s.healthy()
}

func followInodesAdvice(s *diskSite, free uint64) {
	f := s.servers[0]
	m := &wire.ReportSpace{Session: f.reg.Session, Disks: []wire.DiskSpace{{UUID: wire.UUID{1}, Inodes: 1e6, FreeInodes: free}}}
	if err := f.leader.Call(s.ctx(), m, nil); err != nil {
		s.t.Fatal(err)
	}
	s.Follow(s.Problem(wire.ProblemDiskInodes, "disk 1 ").Next, "disk replace", "DIRECTORY=/new")
	eventually(s.t, "the disk is removed", func() bool { return s.status().Disks[0].ID != 1 })
	s.healthy()
}

func TestAnAbsentDiskStaysUntilAPoolWithFewerReplicasIsScrubbed(t *testing.T) { // I-16
	synctest.Test(t, func(t *testing.T) {
		s := newDiskSite(t, diskLayout{pool: wire.SetPool{Replicas: 2}, nodes: 2, disks: 1})
		s.unmount()
		s.setPool(wire.SetPool{Replicas: 1})
		s.keepsDisk("it was not removed")
		s.Problem(wire.ProblemDiskOffline, "do not erase the disk.*ashlar disk scrub DISK --wait")
		s.change(s.servers[0].stop)
		<-time.After(time.Minute)
		s.Problem(wire.ProblemNodeDown, "do not empty its disks")
		if err := s.adminConn().RemoveDisk(s.ctx(), 1, false); !errors.Is(err, ashlar.Busy) {
			t.Fatalf("the removal before the scrub returns %v", err)
		}
		primary := s.servers[1]
		for range s.status().Groups {
			var task wire.ScrubTask
			if err := primary.leader.Call(s.ctx(), &wire.NextScrub{Session: primary.reg.Session, Disk: 2}, &task); err != nil || task.Group == 0 {
				t.Fatalf("a group is not due for a scrub: %v", err)
			}
			if err := primary.leader.Call(s.ctx(), &wire.ReportScrub{Session: primary.reg.Session, Group: task.Group, Pass: task.Pass, Done: true, Verified: primary.reg.Disks}, nil); err != nil {
				t.Fatal(err)
			}
		}
		s.Problem(wire.ProblemNodeDown, "it holds no data")
		if err := s.adminConn().RemoveDisk(s.ctx(), 1, false); err != nil {
			t.Fatal(err)
		}
	})
}

func TestNoAdviceNamesTheDirectoryOrDeviceThatANewDiskUses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDiskSite(t, diskLayout{pool: wire.SetPool{Replicas: 2}, nodes: 2, disks: 1})
		s.change(func() { s.paths = map[byte]string{99: "/disk1"} })
		record := func(disk int, serial string) {
			err := state.Change(s.ctx(), s.adminConn(), wire.DrivesPrefix("s1")+s.status().Disks[disk].UUID, func(drives *[]report.Drive) {
				*drives = []report.Drive{{Device: "/dev/sdb", Serial: serial}}
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		advice := func(pattern string) string {
			next := s.Problem(wire.ProblemDiskFailed, pattern).Next
			if strings.Contains(next, "/disk1") || strings.Contains(next, "/dev/sdb") || strings.Contains(next, "mount its file system") {
				t.Errorf("the advice points at the new disk: %s", next)
			}
			return next
		}
		record(0, "OLD")
		s.setPool(wire.SetPool{Pause: true})
		s.fail("smoke")
		s.Follow(s.Problem(wire.ProblemDiskFailed, "file system at /disk1 .*/dev/sdb").Next, "disk replace")
		record(2, "NEW")
		advice("(?s)formerly /disk1.*disk 3 replaces it.*the disk is on a former drive .serial number OLD.$")
		if d := s.status().Disks; d[0].ReplacedBy != 3 || d[0].PathUsedBy != 3 || d[2].PathUsedBy != 0 {
			t.Errorf("the disks are %+v", d)
		}

		s.change(func() { // the new disk is too small
			s.servers[0].setFree(0)
			s.found = &wire.FoundDisk{UUID: wire.UUID{98}}
		})
		s.Follow(advice("disk 3 now uses its directory, so leave that mounted"), "disk replace", "DIRECTORY=/new")
		s.setPool(wire.SetPool{Resume: true})
		s.healthy()
	})
}
