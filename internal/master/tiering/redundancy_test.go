package tiering

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

func (w *world) ifLost(id ashlar.DiskID) report.ShardLossWhy {
	return *w.cluster().Explain(&wire.Explain{LostDisks: []ashlar.DiskID{id}})[0].Lost
}

func TestEveryJudgmentKnowsOfMissingShards(t *testing.T) {
	w := newTierWorld(t, code21, 3, 1, 10)
	s := w.v.Sets[0]
	w.stalled = true
	delete(w.files[slot{s.Holders[0].Disk, s.ID, 0}], 0)
	w.step()
	lacking, other := s.Holders[0].Disk, s.Holders[1].Disk
	if c := w.cluster(); w.ifLost(other).Gone != 1 || w.ifLost(lacking).Gone != 0 || c.SetsNeeding(other) != 1 || c.SetsNeeding(lacking) != 0 {
		t.Errorf("without an intact disk: %+v; without the incomplete one: %+v", w.ifLost(other), w.ifLost(lacking))
	}
	if h := w.health(); h.LastShards != 1 || h.TooFewShards != 0 || len(w.cluster().Unavailable()) > 0 {
		t.Errorf("the health is %+v", h)
	}
	w.fail(other)
	if h := w.health(); h.TooFewShards != 1 || len(w.cluster().Unavailable()) != 1 {
		t.Errorf("after a failure, the health is %+v", h)
	}
}

func TestABlockedRebuildNeedsTheAbsentDisk(t *testing.T) {
	w := newTierWorld(t, code21, 3, 1, 10)
	spare := w.addDisk(3, diskSize)
	w.fail(3)
	w.stalled = true
	w.step()
	w.step()
	if n := w.cluster().SetsNeeding(3); n != 0 {
		t.Fatalf("%d sets need the disk", n)
	}
	w.edit = func(h *wire.Holding) {
		if h.Disk == spare && h.MissingBytes > 0 {
			h.Blocked = 1
		}
	}
	if w.step(); w.cluster().SetsNeeding(3) != 1 || w.ifLost(3).Gone != 1 {
		t.Errorf("without the disk: %+v", w.ifLost(3))
	}
}

func TestASetIsUncheckedUntilItsMembersHaveCompared(t *testing.T) {
	w := newTierWorld(t, code21, 3, 1, 10)
	w.setUp(2, true)
	w.report(2)
	before := w.health().Unchecked
	if w.settle(); !before || w.health().Unchecked {
		t.Errorf("after a restart: %v, and after the comparison: %v", before, w.health().Unchecked)
	}
}

func TestShardsBeyondRepairBeginOneNewEpoch(t *testing.T) {
	w := newTierWorld(t, code21, 3, 1, 10)
	w.edit = func(h *wire.Holding) { h.Damaged, h.Repaired = 1, 1 }
	repaired := w.step()
	w.edit = func(h *wire.Holding) { h.Damaged, h.Repaired = 2, 1 }
	if lost, again := w.step(), w.step(); repaired || !lost || again {
		t.Errorf("new epochs after a repair: %v, after a loss: %v, and later: %v", repaired, lost, again)
	}
}

func TestShardsThatNoGroupUsesAreNoRisk(t *testing.T) {
	w := newWorld(t, 1, 3, 1)
	w.codes[9] = code21
	w.store(slot{1, 9, 0}, 0)
	for stripes, want := range []int{0, 1} {
		w.group.Stripes = uint64(stripes)
		w.step()
		if w.step(); w.health().Unavailable.Sets != want {
			t.Errorf("with %d referenced stripes, the health is %+v", stripes, w.health())
		}
	}
}

func TestLessRedundancyNeedsForce(t *testing.T) {
	w := newTierWorld(t, code42, 6, 2, 10)
	for text, code := range map[string]wire.Code{"drives that the pool's idle data can lose at once would drop from 2 to 1": code21, "nodes": {Data: 8, Parity: 2}} {
		_, err := w.cluster().Change(&wire.SetTier{Pool: "p", Code: code}, false)
		expectRefusal(t, err, ashlar.Invalid, text)
		_, err = w.cluster().Change(&wire.SetTier{Pool: "p", Code: code}, true)
		w.must(err)
	}
	_, err := w.cluster().Change(&wire.SetTier{Pool: "p", Code: wire.Code{Data: 1, Parity: 2}}, false)
	w.must(err)
}

func TestAFirstTierNeedsForceIfItWeakensExistingData(t *testing.T) {
	w := newWorld(t, 1, 3, 1)
	c, m := w.cluster(), &wire.SetTier{Pool: "p", Code: code21}
	_, err := c.Change(m, false)
	w.must(err)
	c.f.Size = func(ashlar.PGID) (uint64, bool) { return shardSize, true }
	_, err = c.Change(m, false)
	expectRefusal(t, err, ashlar.Invalid, "from 2 to 1")
}

// withFree returns the cluster as if other data left each disk only some shards' worth of space.
func (w *world) withFree(shards uint64) *Cluster {
	c := w.cluster()
	c.f.Usage = func(ashlar.DiskID) (placement.Usage, bool) {
		return placement.Usage{Total: diskSize, Free: shards * shardSize}, true
	}
	return c
}

func TestChangesMustFitBesideTheOtherDataOfTheDisks(t *testing.T) {
	w := newTierWorld(t, code21, 3, 1, 200)
	for node := range ashlar.NodeID(3) {
		w.addDisk(node+1, diskSize, "hdd")
	}
	w.group = wire.GroupTier{ColdBytes: 400 * shardSize, StoredBytes: 600 * shardSize}
	w.report(1)
	w.report(2)
	w.report(3)
	set := func(code wire.Code, labels ...string) func(*Cluster) (placement.Tier, error) {
		return func(c *Cluster) (placement.Tier, error) {
			return c.Change(&wire.SetTier{Pool: "p", Code: code, Labels: labels}, false)
		}
	}
	for name, test := range map[string]struct {
		change       func(*Cluster) (placement.Tier, error)
		refused, fit uint64 // free shards on each disk, whose margin is 100
	}{
		"code":   {set(wire.Code{Data: 1, Parity: 2}), 190, 210},
		"labels": {set(code21, "hdd"), 290, 310},
		"off":    {func(c *Cluster) (placement.Tier, error) { return c.Remove(&wire.RemoveTier{Pool: "p"}) }, 190, 210},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := test.change(w.withFree(test.refused))
			expectRefusal(t, err, ashlar.NoSpace, "space for only")
			if _, err = test.change(w.withFree(test.fit)); err != nil {
				t.Error(err)
			}
		})
	}
	_, err := set(code42)(w.withFree(0)) // it needs no more space
	w.must(err)
}

func TestAFlushMustFitTheTier(t *testing.T) {
	_, w, _ := space(t, false, 600*shardSize, 0)
	_, err := w.withFree(290).Flush(&wire.FlushTier{Pool: "p"})
	expectRefusal(t, err, ashlar.NoSpace, "the flush would encode 600")
	_, err = w.withFree(310).Flush(&wire.FlushTier{Pool: "p"})
	w.must(err)
}

func TestAMoveForLabelsLeavesTheMarginOfADisk(t *testing.T) {
	w := newTierWorld(t, code21, 3, 1, 950)
	for node := range ashlar.NodeID(3) {
		w.addDisk(node+1, diskSize, "hdd")
	}
	w.setTier(code21, "hdd")
	if w.settle(); w.copied > 0 {
		t.Errorf("%d shards were copied", w.copied)
	}
}
