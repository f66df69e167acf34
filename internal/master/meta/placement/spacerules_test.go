package placement

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// newFilled returns three nodes of 100 GiB, whose pool has two replicas of some data.
func newFilled(t *testing.T, data uint64) *grown {
	w := newGrown(t, 2, []uint64{100}, []uint64{100}, []uint64{100})
	groups := w.view().Groups
	for _, g := range groups {
		w.bytes[g.ID] = data / uint64(len(groups))
	}
	return w
}

func TestAdditionalReplicasStopBeforeTheyFillTheDisks(t *testing.T) {
	w := newFilled(t, 120*gib)
	if err := SetPool(&w.mem, &wire.SetPool{Name: DefaultPool, Update: true, Replicas: 3}); err != nil {
		t.Fatal(err)
	}
	w.mem.Commit()
	w.settle(t)
	for id := range ashlar.DiskID(3) {
		if u, _ := w.measured().Usage(id + 1); u.Free < u.Margin() || u.Free >= 20*gib {
			t.Errorf("disk %d has %d GiB free", id+1, u.Free/gib)
		}
	}
}
