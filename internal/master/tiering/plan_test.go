package tiering

import (
	"maps"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// holders returns the disks with a role in any set, and how often they have it.
func (w *world) holders(role wire.HolderRole) map[ashlar.DiskID]int {
	out := map[ashlar.DiskID]int{}
	for _, s := range w.v.Sets {
		for _, h := range s.Holders {
			if h.Role == role {
				out[h.Disk]++
			}
		}
	}
	return out
}

func (w *world) setPool(m wire.SetPool) error {
	m.Name, m.Update = "p", true
	err := placement.SetPool(&w.tx, &m)
	w.commit()
	return err
}

func TestTheRebuildOfOneOf144DisksSpreadsOverManyDisks(t *testing.T) {
	w := newTierWorld(t, code42, 12, 12, 2000)
	counts := slices.Sorted(maps.Values(w.holders(wire.HolderComplete)))
	if len(counts) != 144 || counts[0] < 15 || counts[143] > 17 {
		t.Fatalf("the disks are members of %v sets", counts)
	}
	if st := w.health(); st.SurvivesDomains != 2 {
		t.Errorf("the sets survive the loss of %d nodes", st.SurvivesDomains)
	}
	positions, readers := w.v.Positions(7), map[ashlar.DiskID]bool{}
	for _, s := range w.v.Sets {
		for _, h := range s.Holders {
			if s.Holds(7) && h.Disk != 7 {
				readers[h.Disk] = true
			}
		}
	}
	w.fail(7)
	w.plan()
	if writers := w.holders(wire.HolderFilling); len(writers) != positions || len(readers) < 70 {
		t.Errorf("%d positions are rebuilt on %d disks from %d disks", positions, len(writers), len(readers))
	}
	byNode := map[ashlar.NodeID]int{}
	for id, n := range w.holders(wire.HolderFilling) {
		byNode[w.v.Disks[id].Node] += n
	}
	if len(byNode) < 11 || slices.Max(slices.Collect(maps.Values(byNode))) > 2 {
		t.Errorf("the nodes rebuild %v positions", byNode)
	}
	w.settle()
	w.checkStored()
}

func TestASmallPoolGetsEachDistinctSetOnce(t *testing.T) {
	for _, x := range []struct{ nodes, sets int }{{3, 1}, {4, 4}} {
		if w := newTierWorld(t, code21, x.nodes, 1, 0); len(w.v.Sets) != x.sets {
			t.Errorf("%d disks have %d sets, want %d", x.nodes, len(w.v.Sets), x.sets)
		}
	}
}

func TestALargerDiskJoinsMoreSets(t *testing.T) {
	w := newWorld(t, 1, 8, 2)
	large := w.addDisk(1, 2*diskSize)
	w.setTier(code21)
	w.settle()
	if small, n := w.v.Positions(5), w.v.Positions(large); n < small*3/2 {
		t.Errorf("the large disk is in %d sets, and a small one in %d", n, small)
	}
}

func TestDisksOnOneDriveNeverShareASet(t *testing.T) {
	w := newWorld(t, 1, 3, 3)
	shared := []wire.SharedDisk{{Disk: 1, FileSystem: 1, Drive: 1}, {Disk: 2, FileSystem: 2, Drive: 1}}
	w.must(placement.SetDevices(&w.tx, 1, &wire.ReportDevices{Session: w.v.Nodes[1].Session, Shared: shared}))
	w.commit()
	w.setTier(code42)
	w.settle()
	if len(w.v.Sets) == 0 || slices.ContainsFunc(w.v.Sets, func(s *placement.ShardSet) bool { return s.Holds(1) && s.Holds(2) }) {
		t.Errorf("the sets are %v", w.tierMap.Sets)
	}
}

func TestAMemberIsReplacedAfterRepairAfterAndReinstatedIfItReturns(t *testing.T) {
	w := newTierWorld(t, code21, 4, 1, 40)
	w.stalled = true
	w.setUp(4, false)
	if w.step(); len(w.holders(wire.HolderFilling)) > 0 || w.health().Sets.Degraded != 3 {
		t.Fatalf("before repair-after: %v", w.tierMap.Sets)
	}
	w.settle()
	if w.holders(wire.HolderSource)[4] != 3 || w.health().RebuildBytes == 0 {
		t.Fatalf("after repair-after: %v", w.tierMap.Sets)
	}
	w.setUp(4, true)
	w.settle()
	if w.checkStored(); w.holders(wire.HolderComplete)[4] != 3 || w.copied > 0 {
		t.Errorf("after the return, %d shards were copied: %v", w.copied, w.tierMap.Sets)
	}
}

func TestAPausedPoolMovesNothing(t *testing.T) {
	w := newTierWorld(t, code21, 4, 1, 40)
	w.must(w.setPool(wire.SetPool{Pause: true}))
	w.fail(4)
	if w.settle(); len(w.holders(wire.HolderFilling))+w.copied > 0 {
		t.Fatalf("while paused: %v", w.tierMap.Sets)
	}
	w.must(w.setPool(wire.SetPool{Resume: true}))
	w.settle()
	w.checkStored()
}

// draining returns a world in which disk 4 is about to replace disk 3 in the only set with data.
func draining(t *testing.T) (w *world, id wire.ShardSetID, member slot) {
	w = newTierWorld(t, code21, 3, 1, 10)
	s := w.v.Sets[0]
	w.addDisk(3, diskSize)
	w.editDisk(3, func(d *placement.Disk) { d.Drain = true })
	w.step()
	i := slices.IndexFunc(s.Holders, func(h placement.Holder) bool { return h.Disk == 3 })
	return w, s.ID, slot{4, s.ID, s.Holders[i].Position}
}

func TestOnlyACurrentAndFullCompletionReleasesASource(t *testing.T) {
	for name, x := range map[string]struct {
		before   func(w *world, member slot)
		releases bool
	}{
		"complete":          {func(*world, slot) {}, true},
		"an earlier epoch":  {func(w *world, s slot) { w.complete[s]-- }, false},
		"a later epoch":     {func(w *world, s slot) { w.complete[s]++ }, false},
		"missing bytes":     {func(w *world, s slot) { w.missing[s] = 1 }, false},
		"a restore":         {func(w *world, _ slot) { w.backup()() }, false},
		"a returned source": {func(w *world, _ slot) { w.editNode(3, func(n *placement.Node) { n.Session += 100 }) }, false},
	} {
		w, id, member := draining(t)
		w.complete[member] = w.v.Set(id).Epoch
		w.known[3] = w.tierMap
		x.before(w, member)
		w.report(3)
		if w.plan(); (w.holders(wire.HolderReleased)[3] > 0) != x.releases {
			t.Errorf("%s: the set is %+v", name, w.v.Set(id))
		}
	}
}

func TestAReleaseIsWithdrawnIfTheMemberFailsOrTheMetadataIsRestored(t *testing.T) {
	for name, event := range map[string]func(*world){"failure": func(w *world) { w.fail(4) }, "restore": func(w *world) { w.backup()() }} {
		w, id, _ := draining(t)
		w.step()
		if w.step(); w.holders(wire.HolderReleased)[3] != 1 {
			t.Fatalf("the set is %+v", w.v.Set(id))
		}
		event(w)
		if w.plan(); w.holders(wire.HolderSource)[3] != 1 {
			t.Errorf("after a %s, the set is %+v", name, w.v.Set(id))
		}
	}
}

func TestAnEmptyMemberIsNotCompleteWhileTheDisksWithTheDataAreAway(t *testing.T) {
	w := newTierWorld(t, wire.Code{Data: 1, Parity: 1}, 4, 1, 30)
	w.stalled = true
	w.fail(3)
	w.plan()
	w.fail(4)
	w.stalled = false
	w.settle()
	if st := w.health(); st.Sets.Unavailable != 1 || !slices.Equal(st.Unavailable.Absent, []ashlar.DiskID{3, 4}) {
		t.Errorf("the status is %+v", st)
	}
}

func TestSetsAreRecreatedAndStayUnsettledUntilEveryDiskHasReported(t *testing.T) {
	w := newWorld(t, 1, 4, 1)
	restore := w.backup()
	w.setTier(code21)
	w.settle()
	w.write(40)
	w.setUp(4, false)
	restore()
	if w.plan(); w.tierMap.Settled {
		t.Error("the map is settled before any report")
	}
	w.step()
	w.step()
	if m := w.tierMap; m.Settled || len(m.Sets) != 4 || !m.Sets[0].Unsettled || m.Policies[0].Mode != wire.TierKeep || w.health().State != "unconfigured" {
		t.Fatalf("without node 4, the map is %+v", m)
	}
	w.setUp(4, true)
	w.settle()
	if w.checkStored(); !w.tierMap.Settled || w.tierMap.Sets[0].Unsettled || w.copied > 0 {
		t.Errorf("%d shards were copied, and the map is %+v", w.copied, w.tierMap)
	}
}

func TestANewLeaderOrSessionNeedsNewReports(t *testing.T) {
	w := newTierWorld(t, code21, 4, 1, 10)
	expect := func(when string, settled, unsettledSets bool) {
		t.Helper()
		if w.plan(); w.tierMap.Settled != settled || w.tierMap.Sets[0].Unsettled != unsettledSets {
			t.Errorf("%s, the map is %+v", when, w.tierMap)
		}
	}
	w.setUp(2, true)
	expect("after a registration", false, true)
	w.report(2)
	expect("after its report", true, false)
	w.setUp(4, false)
	expect("after a node that has reported is down", true, false)
	w.newTerm()
	expect("under a new leader", false, true)
	w.step()
	expect("when only a node that is down has not reported", false, false)
}

func TestAddedDisksGetTheirShareAndRebalancingEnds(t *testing.T) {
	w := newWorld(t, 1, 3, 1)
	w.setTier(code21)
	for range 35 {
		w.step()
		w.write(20)
	}
	w.addNode(1)
	w.addNode(1)
	for range 20 {
		if w.step(); len(w.holders(wire.HolderSource)) > movesMin {
			t.Fatalf("too many moves at once: %v", w.tierMap.Sets)
		}
	}
	w.settle()
	w.checkStored()
	used := slices.Sorted(maps.Values(w.used()))
	if len(used) != 5 || used[4]-used[0] > diskSize/8 || w.copied > 1000 {
		t.Errorf("the disks use %v bytes after %d copies", used, w.copied)
	}
}

func TestSetsSpreadOverAddedFailureDomains(t *testing.T) {
	w := newTierWorld(t, code42, 3, 2, 50)
	if st := w.health(); st.SurvivesDomains != 1 || st.SurvivesDrives != 2 || st.RebuildsDomain {
		t.Errorf("three nodes have the status %+v", st)
	}
	for range 3 {
		w.addNode(2)
	}
	w.settle()
	if w.checkStored(); w.health().SurvivesDomains != 2 {
		t.Errorf("six nodes have the sets %v", w.tierMap.Sets)
	}
}

func TestShardsMoveApartWhenNodesJoinOneRack(t *testing.T) {
	w := newTierWorld(t, code21, 4, 1, 40)
	w.must(w.setPool(wire.SetPool{Domain: ashlar.DomainRack}))
	for _, id := range []ashlar.NodeID{1, 2} {
		w.editNode(id, func(n *placement.Node) { n.Rack = "r" })
	}
	if w.plan(); w.health().Unsafe.Sets != 2 || w.health().SurvivesDomains != 0 {
		t.Errorf("during the moves, the status is %+v", w.health())
	}
	w.settle()
	if w.checkStored(); slices.ContainsFunc(w.v.Sets, func(s *placement.ShardSet) bool { return s.Holds(1) && s.Holds(2) }) {
		t.Errorf("the sets are %v", w.tierMap.Sets)
	}
}

func TestShardsFollowTheTiersLabels(t *testing.T) {
	w := newTierWorld(t, code21, 3, 1, 10)
	for node := range ashlar.NodeID(3) {
		w.addDisk(node+1, diskSize, "hdd")
	}
	w.setTier(code21, "hdd")
	w.settle()
	if w.checkStored(); w.v.Positions(1)+w.v.Positions(2)+w.v.Positions(3) > 0 {
		t.Errorf("the sets are %v", w.tierMap.Sets)
	}
}

func TestASetOfAnOldCodeIsDeletedOnlyWhenItIsClosedAndEmpty(t *testing.T) {
	w := newTierWorld(t, code21, 3, 1, 10)
	old := w.v.Sets[0]
	w.setTier(wire.Code{Data: 1, Parity: 1})
	w.settle()
	if s := w.v.Set(old.ID); s == nil || s.Epoch <= old.Epoch || w.health().Sets != (report.ShardSetCounts{Open: 3, Closed: 1}) {
		t.Fatalf("with data, the sets are %v", w.tierMap.Sets)
	}
	clear(w.files)
	w.known[3] = &wire.TierMap{Sets: []wire.ShardSet{{ID: old.ID, Epoch: old.Epoch, Holders: []wire.ShardHolder{old.Holders[0].ShardHolder, old.Holders[1].ShardHolder, old.Holders[2].ShardHolder}}}}
	if w.step(); w.v.Set(old.ID) == nil {
		t.Fatal("the set was deleted, although a member did not know that it is closed")
	}
	if w.step(); w.v.Set(old.ID) != nil {
		t.Error("the empty set remains")
	}
}

func TestAFullDiskClosesItsSetsAndOthersTakeOver(t *testing.T) {
	w := newWorld(t, 1, 5, 2)
	w.addNode(0)
	small := w.addDisk(6, diskSize/100)
	w.setTier(code42)
	w.settle()
	for range 10 {
		w.step()
		w.write(20)
	}
	w.sizes[small] = max(1, w.used()[small])
	w.store(slot{small, 0, 0}, -1)
	if w.step(); w.health().Sets.Open == 0 {
		t.Errorf("the sets are %+v", w.health().Sets)
	}
	for _, s := range w.tierMap.Sets {
		if s.Weight > 0 && w.v.Set(s.ID).Holds(small) {
			t.Fatalf("a set on the full disk is open: %v", s)
		}
	}
}

func TestSmallChangesOfFreeSpaceKeepTheDigest(t *testing.T) {
	w := newTierWorld(t, code42, 6, 2, 20)
	before := w.tierMap.Digest
	w.write(5)
	if w.step() || w.tierMap.Digest != before {
		t.Error("five stripes have changed the sets or the map")
	}
}

func TestAPlanIsSkippedIfTheTierHasChanged(t *testing.T) {
	w := newWorld(t, 1, 3, 1)
	w.setTier(code21)
	plan := w.planner.Plan(w.cluster())
	if plan.Done() {
		t.Fatal("the plan creates no set")
	}
	w.tx.Delete(key.Tier(testPool))
	_, err := plan.Apply(&w.tx)
	w.must(err)
	if w.commit(); len(w.v.Sets) > 0 {
		t.Errorf("the plan has created %+v", w.v.Sets[0])
	}
}

func TestASetMayNameARemovedDiskOfALabeledTier(t *testing.T) {
	w := newWorld(t, 1, 4, 1)
	var last ashlar.DiskID
	for node := range ashlar.NodeID(4) {
		last = w.addDisk(node+1, diskSize, "hdd")
	}
	w.setTier(code21, "hdd")
	w.settle()
	w.write(10)
	w.fail(last)
	w.must(placement.SetDisk(&w.tx, w.now, &wire.SetDisk{Disk: last, Remove: true, Force: true}))
	w.commit()
	if st := w.health(); st.Sets.Unavailable > 0 {
		t.Errorf("the status is %+v", st)
	}
	w.settle()
	w.checkStored()
}

func TestARestoredSetIsAvailableOnTheSuccessorsOfItsMembers(t *testing.T) {
	w := newTierWorld(t, code21, 3, 1, 10)
	for node := range ashlar.NodeID(3) {
		w.addDisk(node+1, diskSize, "hdd")
	}
	restore := w.backup()
	w.setTier(code21, "hdd")
	w.settle()
	restore()
	for disk := range ashlar.DiskID(3) {
		w.fail(disk + 1)
	}
	w.settle()
	if w.checkStored(); w.health().Sets.Unavailable > 0 {
		t.Errorf("the status is %+v", w.health())
	}
}

func TestTheMapNamesThePoolsWhoseRetiredShardsRunningNodesWantRemoved(t *testing.T) {
	w := newTierWorld(t, code21, 3, 1, 10)
	w.reclaim = map[ashlar.NodeID][]uint32{1: {7, testPool}, 2: {testPool}, 3: {9}}
	w.step()
	w.setUp(3, false)
	if w.plan(); !slices.Equal(w.tierMap.ReclaimPools, []uint32{testPool, 7}) {
		t.Errorf("the map names the pools %v", w.tierMap.ReclaimPools)
	}
}
