package placement

import (
	"fmt"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestReconciliationChoosesTheReplicasThatWereInSyncLast(t *testing.T) {
	const skip = 1000
	config := func(epoch ashlar.Epoch, inSync ...ashlar.DiskID) ashlar.Group {
		g := ashlar.Group{ID: 1, Pool: 1, Epoch: epoch}
		for _, d := range inSync {
			g.Members = append(g.Members, ashlar.Member{Disk: d, Node: 1, State: ashlar.InSync})
		}
		return g
	}
	type disks = map[ashlar.DiskID]wire.Replica
	for name, c := range map[string]struct {
		found disks // the records say that disks 1 and 2 are in sync in epoch 5
		want  string
	}{
		"nothing has changed": {disks{1: {Config: config(5, 1, 2), LastInSync: 5}, 2: {Config: config(5, 1, 2), LastInSync: 5}},
			"epoch 1005, in sync [1 2], missing 0, unavailable false, outdated false"},
		"one replica went on alone": {disks{1: {Config: config(5, 1, 2), LastInSync: 5}, 2: {Config: config(6, 2), LastInSync: 6}},
			"epoch 1006, in sync [2], missing 0, unavailable false, outdated false"},
		"one replica began its recovery": {disks{1: {Config: config(5, 1, 2), LastInSync: 5}, 2: {Config: config(7, 2), LastInSync: 5, Unverified: true}},
			"epoch 1007, in sync [2], missing 0, unavailable false, outdated false"},
		"the group moved to a new disk": {disks{7: {Config: config(9, 7), LastInSync: 9}},
			"epoch 1009, in sync [7], missing 0, unavailable false, outdated false"},
		"the last in-sync replica is missing": {disks{1: {Config: config(8, 2), LastInSync: 6}},
			"epoch 1008, in sync [1], missing 1, unavailable false, outdated true"},
		"all replicas are missing": {nil, "epoch 1005, in sync [1 2], missing 2, unavailable true, outdated false"},
	} {
		w := &grown{world: newWorld()}
		w.register(t, "n1", 1, 2)
		putPool(&w.mem, &Pool{ID: 1, Name: "p", Replicas: 2})
		key.Store(&w.mem, key.Group(1), &Group{Group: config(5, 1, 2), Slots: make([]Slot, 2)})
		node := &wire.NodeContents{Name: "n1"}
		for id, replica := range c.found {
			d := wire.DiskContents{Replicas: []wire.Replica{replica}}
			copy(d.UUID[:], fmt.Sprint("disk ", id))
			node.Disks = append(node.Disks, d)
		}
		r, err := Reconcile(&w.mem, w.now, []*wire.NodeContents{node}, 2, skip)
		if err != nil {
			t.Fatal(err)
		}
		w.mem.Commit()
		g := w.view().Group(1)
		var inSync []ashlar.DiskID
		for _, m := range g.Members {
			if m.State == ashlar.InSync {
				inSync = append(inSync, m.Disk)
			}
		}
		slices.Sort(inSync)
		got := fmt.Sprintf("epoch %d, in sync %v, missing %d, unavailable %v, outdated %v", g.Epoch, inSync, len(r.Missing), r.Groups[0].Unavailable, r.Groups[0].Outdated)
		if got != c.want || w.node("n1").Up {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestReconciliationKeepsTheReplicasThatAPoolHasGained(t *testing.T) {
	const groups = 40
	for name, c := range map[string]struct {
		withThird int // groups
		third     ashlar.MemberState
		inSync    ashlar.Epoch // when the third replica last was
		want      uint8
	}{
		"all groups have a third replica":   {groups, ashlar.InSync, 6, 3},
		"the third disk has just restarted": {groups, ashlar.Syncing, 5, 3},
		"a quarter has a third replica":     {groups / 4, ashlar.InSync, 6, 3},
		"two groups have just moved":        {2, ashlar.InSync, 6, 2},
		"all groups have begun to move":     {groups, ashlar.Syncing, 0, 2},
	} {
		w := &grown{world: newWorld()}
		w.register(t, "n1", 1, 2, 3)
		putPool(&w.mem, &Pool{ID: 1, Name: "p", Replicas: 2})
		node := &wire.NodeContents{Name: "n1", Disks: make([]wire.DiskContents, 3)}
		for id := range ashlar.PGID(groups) {
			g := ashlar.Group{ID: id + 1, Pool: 1, Epoch: 4, Members: []ashlar.Member{{Disk: 1, State: ashlar.InSync}, {Disk: 2, State: ashlar.InSync}}}
			key.Store(&w.mem, key.Group(g.ID), &Group{Group: g, Slots: make([]Slot, 2)})
			if g.Epoch = 6; int(id) < c.withThird {
				g.Members = append(g.Members, ashlar.Member{Disk: 3, State: c.third})
			}
			for i := range g.Members {
				d := &node.Disks[i]
				copy(d.UUID[:], fmt.Sprint("disk ", i+1))
				d.Replicas = append(d.Replicas, wire.Replica{Config: g, LastInSync: []ashlar.Epoch{6, 6, c.inSync}[i]})
			}
		}
		if _, err := Reconcile(&w.mem, w.now, []*wire.NodeContents{node}, groups+1, 1000); err != nil {
			t.Fatal(err)
		}
		w.mem.Commit()
		if v := w.view(); v.Pool(1).Replicas != c.want || len(v.Group(1).Members) < int(c.want) {
			t.Errorf("%s: the pool has %d replicas and pg 1 has %d, want %d", name, v.Pool(1).Replicas, len(v.Group(1).Members), c.want)
		}
	}
}

func TestANewDiskDoesNotGetTheNumberOfAnotherThatSharesAllItsGroups(t *testing.T) {
	w := &grown{world: newWorld()}
	w.register(t, "n1", 1)
	putPool(&w.mem, &Pool{ID: 1, Name: "p", Replicas: 2})
	replica := func(id ashlar.PGID, disks ...ashlar.DiskID) wire.Replica {
		r := wire.Replica{Config: ashlar.Group{ID: id, Pool: 1, Epoch: 1}, LastInSync: 1}
		for _, d := range disks {
			r.Config.Members = append(r.Config.Members, ashlar.Member{Disk: d, State: ashlar.InSync})
		}
		return r
	}
	node := &wire.NodeContents{Name: "n1", Disks: []wire.DiskContents{
		{DiskInfo: wire.DiskInfo{UUID: wire.UUID{6}}, Replicas: []wire.Replica{replica(1, 5, 6)}},
		{DiskInfo: wire.DiskInfo{UUID: wire.UUID{5}}, Replicas: []wire.Replica{replica(1, 5, 6), replica(2, 5)}},
	}}
	if r, err := Reconcile(&w.mem, w.now, []*wire.NodeContents{node}, 1, 1000); err != nil || len(r.Missing) > 0 {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestAReplicaThatLagsAfterARestoreIsNeitherInSyncNorUpToDate(t *testing.T) {
	w := &grown{world: newWorld()}
	w.register(t, "n1", 1, 2)
	putPool(&w.mem, &Pool{ID: 1, Name: "p", Replicas: 2})
	members := []ashlar.Member{{Disk: 1, Node: 1, State: ashlar.InSync}, {Disk: 2, Node: 1, State: ashlar.InSync}}
	putGroup(&w.mem, &Group{Group: ashlar.Group{ID: 1, Pool: 1, Epoch: 5, Members: members}, Slots: make([]Slot, 2)})
	w.mem.Commit()
	v := w.view()
	KeepInSync(&w.mem, v, w.now, 1, []wire.UUID{v.Disks[2].UUID})
	w.mem.Commit()
	if g := w.view().Group(1); g.Members[0].State != ashlar.Offline || g.Members[1].State != ashlar.InSync {
		t.Errorf("the members are %v", g.Members)
	}
	if _, recorded := w.mem.Get(key.UpToDate(1)); recorded {
		t.Error("the replica counts as up to date")
	}
}
