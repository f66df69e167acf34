package placement

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var siteSeeds = flag.Uint64("site-seeds", 0, "how many random histories run at 144 and at 1,000 disks")

// siteA has 12 nodes with 12 hard disks each, which are 80 % full.
func siteA(t *testing.T, replicas uint8) *largeSite {
	s := newLargeSite(t, 1, replicas, 12, 12, hardDisk)
	s.settle()
	s.fill(0.8, 0.1)
	s.settle()
	return s
}

// rebuild loses a disk, and checks from how many disks and how fast its data is copied.
func (s *largeSite) rebuild(id ashlar.DiskID) {
	s.t.Helper()
	s.step, s.moved = 10*time.Minute, 0
	clear(s.sources)
	s.loseDisk(id)
	began := s.now
	for s.view().Slots(id) > 0 && time.Duration(s.now-began) <= 4*time.Hour {
		s.tick()
	}
	took := time.Duration(s.now - began)
	s.t.Logf("%.1f TB were rebuilt from %d disks in %v", s.moved/1e12, len(s.sources), took)
	if len(s.sources) < 12 || took > 4*time.Hour {
		s.t.Error("want at least 12 disks and at most 4 hours")
	}
}

func TestALostHardDiskIsRebuiltFromManyWithinFourHours(t *testing.T) {
	t.Parallel()
	for _, replicas := range []uint8{2, 3} {
		s := siteA(t, replicas)
		if n := s.fewestPartners(); n < 48 {
			t.Errorf("with %d replicas, a disk has only %d partners", replicas, n)
		}
		s.addNodes(1, 1, hardDisk) // the replacement must not receive everything
		s.rebuild(7)
	}
}

func TestASiteOf144DisksIsDoubledWithinAWeek(t *testing.T) {
	t.Parallel()
	s := siteA(t, 2)
	s.step = 45 * time.Minute
	s.addNodes(12, 12, hardDisk)
	minimum, _ := s.imbalance()
	took := s.settle()
	_, spread := s.imbalance()
	t.Logf("%.0f TB were moved in %.1f days; the minimum is %.0f TB; the disks differ by %.3f", s.moved/1e12, took.Hours()/24, minimum/1e12, spread)
	if took > 7*24*time.Hour || s.moved > 1.2*minimum || spread > unevenUse {
		t.Error("want at most 7 days, 1.2 times the minimum and level disks")
	}
}

// Releases before 0.9.0 created 16 groups on each pair of disks.
func TestDisksWithOnePartnerSlowlyGetMore(t *testing.T) {
	t.Parallel()
	s := newLargeSite(t, 1, 2, 12, 4, 4e12)
	v := s.view()
	for i := range len(v.Disks) / 2 * GroupsPerDisk {
		c := edit(&Group{Group: ashlar.Group{ID: ashlar.PGID(must(issue(&s.tx, key.CounterGroup))), Pool: 1}}, s.now)
		first := ashlar.DiskID(1 + i/GroupsPerDisk)
		c.add(v.Disks[first+ashlar.DiskID(i%2*24)], ashlar.InSync)
		c.add(v.Disks[first+ashlar.DiskID(24-i%2*24)], ashlar.InSync)
		c.save(&s.tx)
	}
	s.commit(nil)
	s.fill(0.8, 0.1)
	for range 10 {
		before := s.moved
		if s.tick(); s.moved-before > 2*4e12/GroupsPerDisk {
			t.Fatalf("%.1f TB move at once", (s.moved-before)/1e12)
		}
	}
	s.settle()
	if _, spread := s.imbalance(); s.fewestPartners() < partnersWanted || spread > unevenUse {
		t.Errorf("a disk has %d partners, and the disks differ by %.3f", s.fewestPartners(), spread)
	}
}

func TestTwoNewDisksDoNotShareAllTheirGroups(t *testing.T) {
	t.Parallel()
	s := newLargeSite(t, 1, 2, 10, 2, hardDisk)
	s.settle()
	s.addNodes(2, 1, hardDisk)
	s.tick()
	shared := 0
	for _, g := range s.view().Groups {
		if g.Index(21) >= 0 && g.Index(22) >= 0 {
			shared++
		}
	}
	if shared > GroupsPerLargeDisk/6 {
		t.Errorf("the new disks share %d groups", shared)
	}
}

// movedUntilLevel ticks until the disks are level or nothing happens, and returns the bytes moved.
func (s *largeSite) movedUntilLevel() float64 {
	s.moved = 0
	for range 2000 {
		if _, spread := s.imbalance(); spread <= unevenUse || !s.tick() {
			break
		}
	}
	return s.moved
}

// history grows a site, loses disks and nodes, and changes the sizes of groups. After each event,
// rebalancing must end with level disks, and move at most 1.2 times the minimum.
func (s *largeSite) history(events, disks int, size float64) {
	s.t.Helper()
	s.settle()
	s.fill(0.3+0.4*s.rng.Float64(), s.rng.Float64())
	s.settle()
	for range events {
		v, what, lost, resized := s.view(), "", 0.0, false
		slack := 4.0 // groups; they are not split, which matters where there is little to move
		node, used := ashlar.NodeID(1+s.rng.IntN(len(v.Nodes))), s.used()
		disk := ashlar.DiskID(1 + s.rng.IntN(len(v.Disks)))
		switch event := s.rng.IntN(5); {
		case event == 0 && len(v.Nodes) > 8 && v.Nodes[node].Up:
			what = "a node is lost"
			for id, d := range v.Disks {
				if d.Node == node {
					lost += used[id]
				}
			}
			s.loseNodes(node)
		case event == 1 && len(v.Disks) > 8 && v.Serves(disk):
			what, lost = "a disk is lost", used[disk]
			s.loseDisk(disk)
		case event == 2:
			what, resized = "the sizes change", true
			s.fill(0.3+0.4*s.rng.Float64(), s.rng.Float64())
		default:
			nodes := 1 + s.rng.IntN(min(len(v.Nodes), 20))
			what, slack = fmt.Sprint(nodes, " nodes join"), 1
			s.addNodes(nodes, disks, size*pick(s.rng, 1, 1, 0.75, 1.5))
		}
		minimum, _ := s.imbalance()
		moved := s.movedUntilLevel()
		s.settle()
		if !resized { // new sizes can also call for swaps of partners, which have no minimum
			moved += s.moved
		}
		_, spread := s.imbalance()
		largest := 0.0
		for _, n := range s.bytes {
			largest = max(largest, n)
		}
		s.t.Logf("%s: %d disks, %d groups, moved %.2f of the minimum, spread %.3f", what, len(s.total), len(s.v.Groups), moved/(minimum+lost), spread)
		if moved > 1.2*(minimum+lost)+slack*largest || spread > max(unevenUse, 2*largest/size) {
			s.t.Errorf("%s: %.0f GB were moved, the minimum is %.0f GB, and the disks differ by %.3f", what, moved/1e9, (minimum+lost)/1e9, spread)
		}
	}
}

func TestRebalancingEndsAndMovesLittleMoreThanItMust(t *testing.T) {
	t.Parallel()
	for seed := range 8 + 20**siteSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 4))
			disks, size := 1+rng.IntN(3), pick(rng, 1e12, 1e12, hardDisk)
			newLargeSite(t, seed, uint8(2+rng.IntN(2)), 5+rng.IntN(3), disks, size).history(3, disks, size)
		})
	}
}

func TestThreeDisksComeToRestAfterGrowing(t *testing.T) {
	t.Parallel()
	for _, more := range [][2]int{{1, 1}, {2, 1}, {3, 1}, {6, 1}, {9, 1}, {9, 3}} {
		for _, part := range []float64{0.5, 0.7, 0.9} {
			s := newLargeSite(t, 1, 2, 3, 1, 1e12)
			s.settle()
			s.fill(part, 0)
			s.addNodes(more[0], more[1], 1e12)
			minimum, _ := s.imbalance()
			if s.settle(); s.moved > 1.2*minimum {
				t.Errorf("%d more disks at %.0f %%: %.2f times the minimum was moved", more[0]*more[1], 100*part, s.moved/minimum)
			}
		}
	}
}

func TestDisksBecomeLevelWhileNewGroupsAreNotMeasured(t *testing.T) {
	t.Parallel()
	s := newLargeSite(t, 1, 2, 3, 1, 1e12)
	s.settle()
	s.fill(0.8, 0.3)
	s.unmeasured = true
	for range 9 {
		s.addNodes(1, 1, 1e12)
		s.tick()
		s.tick()
		s.tick()
	}
	took := s.settle()
	if _, spread := s.imbalance(); spread > 2*unevenUse || took > 2*time.Minute {
		t.Errorf("the disks differ by %.3f after %v", spread, took)
	}
}

func TestPoolsOnOverlappingDisksComeToRest(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		s := newLargeSite(t, seed, 2, 5, 2, 1e12)
		for id := range ashlar.DiskID(6) {
			s.commit(SetDisk(&s.tx, s.now, &wire.SetDisk{Disk: id + 1, Relabel: true, Labels: []string{"ssd"}}))
		}
		s.commit(SetPool(&s.tx, &wire.SetPool{Name: "fast", Replicas: 2, Labels: []string{"ssd"}}))
		s.settle()
		s.fill(0.5, 1)
		s.addNodes(2, 2, 1e12)
		s.settle()
	}
}

func TestLargeSitesUnderRandomGrowthAndLosses(t *testing.T) {
	if *siteSeeds == 0 {
		t.Skip("takes minutes: make test-long STAGE=placement-sites")
	}
	for seed := range *siteSeeds {
		for _, site := range [][2]int{{12, 12}, {100, 10}} {
			t.Run(fmt.Sprintf("%dx%d/%d", site[0], site[1], seed), func(t *testing.T) {
				s := newLargeSite(t, seed, uint8(2+seed%2), site[0], site[1], hardDisk)
				s.history(4, site[1], hardDisk)
				t.Logf("planning: %s; a batch in the evaluator: %s; each loss in the evaluator: %v", percentiles(s.plans), percentiles(s.batches), s.losses)
			})
		}
	}
}

func percentiles(times []time.Duration) string {
	slices.Sort(times)
	n := len(times)
	return fmt.Sprintf("median %v, 99th percentile %v, longest %v", times[n/2], times[n*99/100], times[n-1])
}

func TestADegradedGroupDoesNotStopMovesOnOtherDisks(t *testing.T) {
	t.Parallel()
	s := newLargeSite(t, 1, 2, 4, 12, 1e12)
	s.settle()
	s.fill(0.8, 0)
	s.commit(NodesDown(&s.tx, s.now, []ExpiredSession{{4, 4}})) // and is not replaced yet
	s.addNodes(4, 12, 1e12)
	s.step = time.Second
	s.tick()
	s.tick()
	in, out := map[ashlar.DiskID]int{}, map[ashlar.DiskID]int{}
	for _, g := range s.view().Groups {
		for i, m := range g.Members {
			if m.State == ashlar.Syncing {
				in[m.Disk]++
			} else if g.Slots[i].Leave {
				out[m.Disk]++
			}
			if in[m.Disk] > 1 || out[m.Disk] > 1 {
				t.Fatalf("disk %d takes part in several moves", m.Disk)
			}
		}
	}
	if len(out) < 30 {
		t.Errorf("only %d of 36 disks give up a replica", len(out))
	}
}

func TestTheEvaluatorsWorkForATickDoesNotGrowWithTheSite(t *testing.T) {
	t.Parallel()
	var keys []int
	for _, nodes := range []int{10, 100} {
		s := newLargeSite(t, 1, 2, nodes, 10, 4e12)
		s.settle()
		s.loseNodes(1)
		s.mostKeys = 0
		s.tick()
		if s.view().replicas[1] > 0 || s.lookups > 8*len(s.total) {
			t.Errorf("%d nodes: %d replicas are left on the lost node, after %d look-ups", nodes, s.v.replicas[1], s.lookups)
		}
		keys = append(keys, s.mostKeys)
		if whole := must(Load(&s.tx)); !reflect.DeepEqual(whole.Groups, s.v.Groups) || !maps.Equal(whole.primaries, nonZero(s.v.primaries)) {
			t.Error("the updated view differs from the state")
		}
	}
	if keys[1] > keys[0]*3/2 || keys[1] > 16*planBatch {
		t.Errorf("one change reads and writes %d keys at 100 disks, and %d at 1,000", keys[0], keys[1])
	}
}

func nonZero(m map[ashlar.DiskID]int) map[ashlar.DiskID]int {
	m = maps.Clone(m)
	maps.DeleteFunc(m, func(_ ashlar.DiskID, n int) bool { return n == 0 })
	return m
}

// A rack is lost, and the pool is deleted. Both change more groups than one log entry can hold.
func TestEveryChangeOfALargeSiteFitsALogEntry(t *testing.T) {
	t.Parallel()
	s := newLargeSite(t, 1, 2, 50, 10, hardDisk)
	s.tick()
	var rack []ashlar.NodeID
	for id := range ashlar.NodeID(25) {
		rack = append(rack, id+1)
	}
	s.loseNodes(rack...)
	s.now -= int64(RepairAfterDefault)
	s.tick()
	for _, g := range s.view().Groups {
		if _, up := s.v.Primary(g); !up && otherInSync(g, -1, s.v.serving) {
			t.Fatalf("pg %d still waits for a primary that is down", g.ID)
		}
	}
	ScheduleScrubs(&s.tx.Mem, s.now, must(s.v.Unscheduled(&s.tx.Mem)))
	s.commit(DeletePool(&s.tx, DefaultPool))
	if s.mostWritten > 400<<10 {
		t.Errorf("a change has %d bytes", s.mostWritten)
	}
	ScheduleScrubs(&s.tx, s.now, must(s.view().Unscheduled(&s.tx)))
	if left := must(s.v.Unscheduled(&s.tx)); len(left) > 0 {
		t.Errorf("%d scrub records are left", len(left))
	}
}

func TestEveryPoolGetsGroupsWithinTheLimits(t *testing.T) {
	t.Parallel()
	s := newLargeSite(t, 1, 2, 3, 60, hardDisk)
	for i := range 19 {
		s.commit(SetPool(&s.tx, &wire.SetPool{Name: fmt.Sprint("p", i), Replicas: 2}))
	}
	s.tick()
	for _, p := range s.view().Pools {
		if n := s.groupsOf(p.ID); n < groupsMin || p.ID == 2 && n < 500 {
			t.Errorf("pool %d has %d groups", p.ID, n)
		}
	}
	for node, n := range s.v.replicas {
		if n > nodeReplicasNew+100 {
			t.Errorf("node %d has %d replicas", node, n)
		}
	}
}

func TestAnOutdatedPlanChangesNothing(t *testing.T) {
	t.Parallel()
	for name, event := range map[string]func(*largeSite){
		"another leader made the same changes": func(s *largeSite) { s.step = time.Second; s.tick() },
		"the new disk failed":                  func(s *largeSite) { s.loseDisk(4) },
		"the pools were deleted": func(s *largeSite) {
			s.commit(errors.Join(DeletePool(&s.tx, DefaultPool), DeletePool(&s.tx, "second")))
		},
	} {
		s := newLargeSite(t, 1, 3, 3, 1, 1e12)
		s.settle()
		s.fill(0.5, 0)
		s.addNodes(1, 1, 1e12)
		s.loseNodes(1)
		s.commit(SetPool(&s.tx, &wire.SetPool{Name: "second", Replicas: 3}))
		plan := new(Planner).Plan(s.view(), &Facts{Now: s.now + int64(time.Second)})
		if event(s); plan.Done() {
			t.Fatal("the plan is empty")
		}
		for !plan.Done() {
			if err := plan.Apply(&s.tx, s.now); err != nil || len(s.tx.Batch()) > 0 {
				t.Fatalf("%s: %d keys were written: %v", name, len(s.tx.Batch()), err)
			}
		}
	}
}
