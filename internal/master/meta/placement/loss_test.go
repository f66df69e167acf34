package placement

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// planLoss plans the loss of disks. Every group continues with the replica on older, unless that is 0.
func (r *rig) planLoss(older ashlar.DiskID, disks ...ashlar.DiskID) *report.Loss {
	l := &report.Loss{Disks: disks}
	groups, err := r.view().LostGroups(l)
	r.ok(err)
	for _, g := range groups {
		l.Groups = append(l.Groups, report.LostGroup{ID: g.ID, Epoch: g.Epoch, Older: older})
	}
	return l
}

func TestALossGivesUpOnlyTheGroupsWithoutAnotherReplica(t *testing.T) {
	r := newRig(t, 4, 2)
	r.stop(1, 2)
	before, lost := len(r.view().Groups), r.unavailable()
	if l := r.planLoss(0, 1); len(l.Groups) > 0 {
		t.Fatalf("disk 2 may return, but %d groups are lost with disk 1", len(l.Groups))
	}
	l := r.planLoss(0, 1, 2)
	r.ok(r.view().CheckLoss(l))
	r.ok(r.view().AcceptLoss(&r.mem, r.now, l))
	if v := r.view(); lost == 0 || len(v.Groups) != before-lost || len(v.Disks) != 2 || r.unavailable() > 0 {
		t.Fatalf("%d of %d groups were lost; %d groups and %d disks remain", lost, before, len(v.Groups), len(v.Disks))
	}
}

func TestALossIsRefusedIfTheDiskReturnedMeanwhile(t *testing.T) {
	r := newRig(t, 2, 1)
	r.stop(1)
	l := r.planLoss(0, 1)
	r.start(1)
	if err := r.view().CheckLoss(l); !errors.Is(err, ashlar.Busy) {
		t.Fatalf("while the disk serves: %v", err)
	}
	r.stop(1)
	if err := r.view().CheckLoss(l); !errors.Is(err, ashlar.Conflict) {
		t.Fatalf("after the disk has served: %v", err)
	}
}

func TestOnlyOneOlderReplicaStaysInItsGroup(t *testing.T) {
	r := newRig(t, 3, 3)
	r.stop(1, 2)
	v := r.view()
	for _, g := range v.Groups {
		r.write(v, g)
	}
	r.stop(3)
	r.start(1)
	if _, err := r.view().LostGroups(&report.Loss{Disks: []ashlar.DiskID{3}}); !errors.Is(err, ashlar.Busy) {
		t.Fatalf("disk 2 has older replicas and is away: %v", err)
	}
	r.start(2)
	l := r.planLoss(2, 3)
	r.view().DropOldestReplicas(&r.mem, r.now, l)
	r.ok(r.view().CheckLoss(l))
	r.ok(r.view().AcceptLoss(&r.mem, r.now, l))
	for i, g := range r.view().Groups {
		if len(g.Members) != 1 || g.Members[0].Disk != 2 || g.Primary() != 0 || len(l.Groups[i].Dropped) != 1 {
			t.Fatalf("%+v after %+v", g, l.Groups[i])
		}
	}
}

func TestAcceptingADiskIsARecoveryOnlyIfAGroupDependsOnIt(t *testing.T) {
	r := newRig(t, 2, 2)
	accept := func(d ashlar.DiskID) (recovered bool) {
		r.ok(SetDisk(&r.mem, r.now, &wire.SetDisk{Disk: d, Accept: true}))
		_, recovered = r.mem.Get(key.Recovery(r.view().Groups[0].Pool))
		return recovered
	}
	if r.stop(1); accept(1) {
		t.Error("a recovery was recorded although disk 2 serves all groups")
	}
	if r.stop(2); !accept(2) {
		t.Error("no recovery was recorded")
	}
}
