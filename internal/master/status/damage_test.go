package status

import (
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// threeDisks returns a report with a group on some of three disks. Disk 1 has a damaged block.
func threeDisks(members ...ashlar.DiskID) *builder {
	v := &placement.View{Disks: map[ashlar.DiskID]*placement.Disk{}, Nodes: map[ashlar.NodeID]*placement.Node{1: {ID: 1, Up: true}}, Groups: []*placement.Group{{}}}
	for id := ashlar.DiskID(1); id <= 3; id++ {
		v.Disks[id] = &placement.Disk{ID: id, Node: 1, Attached: true, UUID: wire.UUID{byte(id)}}
	}
	for _, id := range members {
		v.Groups[0].Members = append(v.Groups[0].Members, ashlar.Member{Disk: id, State: ashlar.InSync})
	}
	return newReport(&Facts{Placement: v, Disks: map[wire.UUID]Disk{{1}: {DiskInfo: wire.DiskInfo{Damaged: 3, Repaired: 2}}}})
}

func TestALossCountsTheDamageOfTheRemainingReplicas(t *testing.T) {
	damaged := func(r *builder, lost ashlar.DiskID) []uint32 {
		return r.damagedIfLost(r.v.Groups, func(id ashlar.DiskID) bool { return id == lost })
	}
	r := threeDisks(1, 2)
	for lost, want := range map[ashlar.DiskID][]uint32{1: nil, 2: {1}, 3: nil} {
		if got := damaged(r, lost); !slices.Equal(got, want) {
			t.Errorf("without disk %d: %v", lost, got)
		}
	}
	if got := damaged(threeDisks(1, 2, 3), 2); len(got) > 0 {
		t.Errorf("with an intact third replica: %v", got)
	}
	r = threeDisks(1)
	if r.v.Disks[3].Attached = false; len(damaged(r, 3)) != 1 {
		t.Error("an absent disk whose replicas were replaced does not count")
	}
}

func TestUnavailableShardsWaitForAnyAbsentDisk(t *testing.T) {
	r := threeDisks(1)
	r.v.Disks[3].Attached = false
	if next := r.unavailableShardsAdvice(nil); !strings.Contains(next, "waiting for disk 3; first try to bring their disks back") {
		t.Errorf("the advice is %q", next)
	}
}
