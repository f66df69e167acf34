package tiering

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func expectRefusal(t *testing.T, err error, kind ashlar.Kind, text string) {
	t.Helper()
	if !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
		t.Errorf("the error is %v, want %v with %q", err, kind, text)
	}
}

func TestUnsafeTiersAreRefusedWithTheReason(t *testing.T) {
	w := newWorld(t, 1, 2, 4)
	w.addNode(1)
	for text, m := range map[string]wire.SetTier{
		"code 3+1 is not supported":                                 {Code: wire.Code{Data: 3, Parity: 1}},
		"needs 6 drives, of which at most 2 count in one node":      {Code: code42},
		"or use --code 2+1":                                         {Code: wire.Code{Data: 8, Parity: 2}},
		"with the labels hdd, of which at most 1 count in one node": {Code: code21, Labels: []string{"hdd"}},
		"at most 100 years":                                         {Code: code21, AfterMs: 1 << 62},
	} {
		m.Pool = "p"
		_, err := Set(w.v, &m)
		expectRefusal(t, err, ashlar.Invalid, text)
	}
}

func TestOldCodesStillConstrainThePool(t *testing.T) {
	w := newTierWorld(t, code42, 3, 2, 10)
	for node := range ashlar.NodeID(3) {
		w.addDisk(node+1, diskSize, "ssd")
	}
	w.setTier(code21)
	expectRefusal(t, w.setPool(wire.SetPool{Replicas: 2}), ashlar.Invalid, "code 4+2, which needs 3 replicas")
	expectRefusal(t, w.setPool(wire.SetPool{Relabel: true, Labels: []string{"ssd"}}), ashlar.Invalid, "code 4+2 needs 6 drives")
	_, err := Set(w.v, &wire.SetTier{Pool: "p", Code: code21, Labels: []string{"ssd"}})
	expectRefusal(t, err, ashlar.Invalid, "code 4+2 needs 6 drives")
	expectRefusal(t, placement.DeletePool(&w.tx, "p"), ashlar.Busy, "ashlar tier off p")
	clear(w.files)
	w.settle()
	w.must(w.setPool(wire.SetPool{Replicas: 2, Relabel: true, Labels: []string{"ssd"}}))
}

// setRacks puts the nodes into racks, in order.
func (w *world) setRacks(racks ...string) {
	for i, rack := range racks {
		w.editNode(ashlar.NodeID(i+1), func(n *placement.Node) { n.Rack = rack })
	}
}

func TestAnOutageDoesNotLetAnUnsafeFailureDomainPass(t *testing.T) {
	for text, test := range map[string]struct {
		code  wire.Code
		racks []string
		down  []ashlar.NodeID
	}{
		"code 8+2 needs 10 drives":      {wire.Code{Data: 8, Parity: 2}, []string{"a", "b", "c", "a", "b"}, []ashlar.NodeID{4, 5}},
		"3 replicas, but only 2 racks ": {code42, []string{"a", "b", "a"}, []ashlar.NodeID{3}},
	} {
		w := newTierWorld(t, test.code, len(test.racks), 2, 10)
		w.setRacks(test.racks...)
		for _, id := range test.down {
			w.setUp(id, false)
		}
		expectRefusal(t, w.setPool(wire.SetPool{Domain: ashlar.DomainRack}), ashlar.Invalid, text)
		w.must(w.setPool(wire.SetPool{Domain: ashlar.DomainDisk}))
	}
}

func TestADrainIsRefusedIfItsShardsCouldOnlyMoveWithinACrowdedRack(t *testing.T) {
	w := newTierWorld(t, code42, 3, 2, 10)
	w.must(w.setPool(wire.SetPool{Domain: ashlar.DomainRack}))
	w.addDisk(1, diskSize)
	w.addDisk(3, diskSize)
	w.setRacks("a", "a", "b")
	drain := func(id ashlar.DiskID) error {
		defer w.commit()
		return placement.SetDisk(&w.tx, w.now, &wire.SetDisk{Disk: id, Drain: true})
	}
	expectRefusal(t, drain(2), ashlar.Busy, "would have no other place: code 4+2")
	w.must(drain(6)) // rack b has only two shards, and a spare disk
}

func TestADrainIsRefusedIfItsShardsShareADriveAndNoOtherIsFree(t *testing.T) {
	w := newTierWorld(t, code42, 3, 2, 10)
	shared := []wire.SharedDisk{{Disk: 1, FileSystem: 1, Drive: 1}, {Disk: 2, FileSystem: 2, Drive: 1}}
	w.must(placement.SetDevices(&w.tx, 1, &wire.ReportDevices{Session: w.v.Nodes[1].Session, Shared: shared}))
	w.commit()
	drain := &wire.SetDisk{Disk: 2, Drain: true}
	expectRefusal(t, placement.SetDisk(&w.tx, w.now, drain), ashlar.Busy, "would have no other place: code 4+2")
	w.addDisk(1, diskSize)
	w.must(placement.SetDisk(&w.tx, w.now, drain))
}

func TestRetiredShardsOfAnOldCodeAreNoRisk(t *testing.T) {
	w := newTierWorld(t, code21, 6, 1, 10)
	w.setTier(code42)
	w.settle()
	survives := func() int { return w.health().SurvivesDrives }
	if survives() != 1 {
		t.Errorf("with live shards of 2+1, the tier survives %d drives", survives())
	}
	w.retired = true
	w.setUp(2, false)
	w.setUp(3, false)
	w.step()
	lost := w.cluster().Explain(&wire.Explain{LostNodes: []string{"n2", "n3"}})[0].Lost
	if h := w.health(); survives() != 2 || h.Unavailable.Sets > 0 || lost.Gone > 0 || h.Sets.Closed == 0 {
		t.Errorf("the health is %+v, and the loss %+v", h, lost)
	}
}

func TestATierIsRemovedOnlyIfItFitsAndAfterItsGroupsAreDone(t *testing.T) {
	w := newTierWorld(t, code21, 3, 1, 100)
	remove := func() (placement.Tier, error) { return w.cluster().Remove(&wire.RemoveTier{Pool: "p"}) }
	w.newTerm()
	_, err := remove()
	expectRefusal(t, err, ashlar.Busy, "have not reported")
	w.group = wire.GroupTier{ColdBytes: 2 * diskSize, StoredBytes: 300 * shardSize}
	w.step()
	_, err = remove()
	expectRefusal(t, err, ashlar.NoSpace, "delete data or add disks")

	w.group.ColdBytes = 200 * shardSize
	w.step()
	next, err := remove()
	w.must(err)
	Store(&w.tx, w.now, next)
	w.commit()
	clear(w.files)
	w.group.Done = w.v.Tiers[testPool].Revision + 1 // from another history
	if w.settle(); len(w.tierMap.Policies) != 1 || w.tierMap.Policies[0].Mode != wire.TierRecall {
		t.Fatalf("before the group is done, the map is %+v", w.tierMap)
	}
	w.group.Done--
	if w.settle(); w.v.HasTier(testPool) {
		t.Errorf("the map is still %+v", w.tierMap)
	}
}

func TestARemovalSaysThatItWaitsForTheShardsOfLostGroups(t *testing.T) {
	w := newTierWorld(t, code21, 3, 1, 10)
	next, err := w.cluster().Remove(&wire.RemoveTier{Pool: "p"})
	w.must(err)
	Store(&w.tx, w.now, next)
	w.commit()
	w.group.Done = w.v.Tiers[testPool].Revision
	w.settle()
	c := w.cluster()
	for _, c.LossRecorded = range []bool{false, true} {
		if h := c.Health()[0]; h.AwaitsForget != c.LossRecorded || (h.Paused != "") != c.LossRecorded {
			t.Errorf("with the record of a loss: %v, the health is %+v", c.LossRecorded, h)
		}
	}
}

func TestADiskLeavesOnlyWithoutItsShardsOrByForce(t *testing.T) {
	w := newTierWorld(t, code42, 3, 2, 10)
	set := func(m wire.SetDisk) error {
		defer w.commit()
		return placement.SetDisk(&w.tx, w.now, &m)
	}
	expectRefusal(t, set(wire.SetDisk{Disk: 6, Drain: true}), ashlar.Busy, "would have no other place: code 4+2")
	w.fail(6)
	expectRefusal(t, set(wire.SetDisk{Disk: 6, Remove: true}), ashlar.Busy, "1 shard set may still need")
	if why := w.cluster().Explain(&wire.Explain{Disk: 6, LostNodes: []string{"n2"}})[0]; why.Moves[0].Why != "room" || why.Lost.Unavailable != 1 {
		t.Errorf("the explanation is %+v, %+v", why, why.Lost)
	}
	w.fail(4)
	w.fail(5)
	if n := w.cluster().SetsNeeding(6); n != 1 {
		t.Errorf("%d sets need the disk", n)
	}
	w.must(set(wire.SetDisk{Disk: 6, Remove: true, Force: true}))
	if w.plan(); w.v.Positions(6) > 0 || w.v.Positions(5) != 1 {
		t.Errorf("the sets are %v", w.tierMap.Sets)
	}
}

func TestAnAutomaticDrainEndsIfTheShardsHaveNoOtherPlace(t *testing.T) {
	w := newTierWorld(t, code42, 3, 2, 10)
	w.editDisk(6, func(d *placement.Disk) { d.Drain, d.Why = true, "damage" })
	f := w.cluster().f
	f.Damaged = func(ashlar.DiskID) uint64 { return 0 }
	w.must(new(placement.Planner).Plan(w.v, f).Apply(&w.tx, w.now))
	if w.commit(); w.v.Draining(6) {
		t.Error("the disk is still draining")
	}
}

// space returns the capacity of a pool with three replicas and a 2+1 tier, whose hot data is all due for encoding.
func space(t *testing.T, shared bool, hot, cold uint64) (placement.Capacity, *world, *placement.Facts) {
	w := newWorld(t, 1, 3, 1)
	used := map[ashlar.DiskID]uint64{}
	for node := range ashlar.NodeID(3) {
		id := ashlar.DiskID(node + 1)
		w.editDisk(id, func(d *placement.Disk) { d.Labels = []string{"ssd"} })
		if used[id] = hot; !shared {
			id = w.addDisk(node+1, diskSize, "hdd")
		}
		used[id] += cold / 2
	}
	w.must(w.setPool(wire.SetPool{Relabel: true, Labels: []string{"ssd"}}))
	if shared {
		w.setTier(code21)
	} else {
		w.setTier(code21, "hdd")
	}
	w.group = wire.GroupTier{HotBytes: hot, BacklogBytes: hot, EncodableBytes: hot, ColdBytes: cold, StoredBytes: cold * 3 / 2}
	w.settle()
	f := w.cluster().f
	f.Usage = func(id ashlar.DiskID) (placement.Usage, bool) {
		return placement.Usage{Total: diskSize, Free: diskSize - used[id]}, true
	}
	return w.v.Capacities(f)[testPool], w, f
}

func TestTheCapacityIncludesTheTierAndStaysWhileDataIsEncoded(t *testing.T) {
	const data = 600 * shardSize
	for shared, total := range map[bool]uint64{true: 2 * diskSize, false: 3 * diskSize} {
		for _, cold := range []uint64{0, data / 3, data} {
			if c, _, _ := space(t, shared, data-cold, cold); c.Total != total || c.Free != total-data {
				t.Errorf("with shared disks %v and %d cold bytes, the capacity is %+v", shared, cold, c)
			}
		}
	}
}

// shortage returns the bytes that the trash must give up on all disks.
func (w *world) shortage(f *placement.Facts, c placement.Capacity) (bytes uint64) {
	for _, s := range w.v.Shortages(f, func(uint32) placement.Capacity { return c }, 0) {
		bytes += s.Bytes
	}
	return bytes
}

func TestABacklogNeitherPurgesTheTrashNorRefusesNewFiles(t *testing.T) {
	c, w, f := space(t, false, diskSize, 0)
	full := func() (short uint64, err error) {
		_, err = placement.NewTable(w.v, f).Choose(testPool, 1, 0)
		return w.shortage(f, c), err
	}
	if short, err := full(); short > 0 || err != nil {
		t.Errorf("while encoding, the shortage is %d and new files get %v", short, err)
	}
	w.group.BacklogBytes = 0
	w.step()
	f.Cold = w.cluster().f.Cold
	if short, _ := full(); short > 0 {
		t.Errorf("before the data is idle, the shortage is %d", short)
	}
	w.group = wire.GroupTier{}
	w.step()
	f.Cold = w.cluster().f.Cold
	if _, err := full(); err != nil {
		t.Errorf("before the primary has reported the data, new files get %v", err)
	}
	w.group = wire.GroupTier{HotBytes: diskSize, EncodableBytes: diskSize, Pause: wire.TierNoOpenSet}
	w.step()
	f.Cold = w.cluster().f.Cold
	if short, err := full(); short == 0 || !errors.Is(err, ashlar.NoSpace) {
		t.Errorf("while paused, the shortage is %d and new files get %v", short, err)
	}
}

func TestADownNodeDoesNotPurgeTheTrashOfALargeTier(t *testing.T) {
	_, w, _ := space(t, false, 0, 0)
	w.group.ColdBytes = 100 * diskSize
	w.setUp(3, false)
	w.step()
	f := w.cluster().f
	c := w.v.Capacities(f)[testPool]
	if short := w.shortage(f, c); short > 0 || c.Total-c.Free != w.group.ColdBytes {
		t.Errorf("the shortage is %d with the capacity %+v", short, c)
	}
}

func FuzzRecordsSurviveARoundTrip(f *testing.F) {
	f.Add(key.Encode(&placement.Tier{Pool: 1, Code: code21, Labels: []string{"hdd"}}))
	f.Add(key.Encode(&placement.ShardSet{ID: 1, Code: code21, Holders: []placement.Holder{newHolder(1, 2, wire.HolderSource)}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, r := range []key.Record{new(placement.Tier), new(placement.ShardSet)} {
			if key.Decode(b, r) == nil && !slices.Equal(key.Encode(r), b) {
				t.Errorf("%x decodes to %+v", b, r)
			}
		}
	})
}
