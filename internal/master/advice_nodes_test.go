package master

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// onLayouts runs a test on each layout with enough nodes. spare says that the cluster can do without one node.
func onLayouts(t *testing.T, nodesMin int, test func(s *diskSite, spare bool)) {
	for _, l := range diskLayouts {
		if l.nodes >= nodesMin {
			t.Run(l.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { test(newDiskSite(t, l), l.nodes > int(l.pool.Replicas)) })
			})
		}
	}
}

func TestAdviceForALostNodeRestoresRedundancyOnEveryRecommendedLayout(t *testing.T) {
	onLayouts(t, 2, func(s *diskSite, spare bool) {
		s.servers[1].stop()
		if next := s.Problem(wire.ProblemNodeDown, "node s2 ").Next; strings.Contains(next, "re-replication of its data starts in") != spare {
			s.t.Errorf("the advice does not suit the layout: %s", next)
		}
		next := s.aDayLater().Problem(wire.ProblemNodeDown, "permanently lost").Next
		if strings.Contains(next, "add a replacement node") {
			s.fakeServer("s9", 1, 99)
		}
		_, removal, _ := strings.Cut(next, "permanently lost")
		s.Follow(removal)
		s.healthy()
	})
}

func TestAdviceForASlowNodeEmptiesItOnEveryRecommendedLayout(t *testing.T) {
	onLayouts(t, 3, func(s *diskSite, spare bool) { // two nodes have no link to compare with
		for _, f := range s.servers {
			f.reportSlowLink("s2")
		}
		next := s.Problem(wire.ProblemLinkSlow, "node s2 ").Next
		if strings.Contains(next, "add another node") == spare {
			s.t.Fatalf("the advice does not suit the layout: %s", next)
		}
		if !spare {
			s.fakeServer("s9", 1, 99).reportSlowLink("s2")
		}
		s.Follow(next)
		s.Healthy(wire.ProblemMastersCount, wire.ProblemDiskDrained)
	})
}

// nearlyFullFS reports little free space while full is set.
type nearlyFullFS struct {
	vfs.FS
	full atomic.Bool
}

func (f *nearlyFullFS) Usage(name string) (vfs.Usage, error) {
	u, err := f.FS.Usage(name)
	if f.full.Load() {
		u.Free = 100 << 20
	}
	return u, err
}

func TestAMasterWithoutAChunkserverReportsItsFullDataDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := new(nearlyFullFS)
		c := newCluster(t, 1, func(cfg *Config) { disk.FS, cfg.FS = cfg.FS, disk })
		c.startAll()
		disk.full.Store(true)
		c.administrator().Problem(wire.ProblemNodeSpace, "node m1 has only 100 MiB .*\nfree some space")
	})
}
