package placement

import (
	"fmt"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// balanceWithReserves replaces disk 4 of four lightly used disks of 3 GiB with disk 5, and
// returns the view after rebalancing. Every disk has a reserve of 1 GiB, which it reports if
// reported says so. The groups have not been measured.
func balanceWithReserves(t *testing.T, newSize uint64, reported func(ashlar.DiskID) bool) *View {
	w := &grown{world: newWorld(), total: map[ashlar.DiskID]uint64{}, bytes: map[ashlar.PGID]uint64{}}
	if err := SetPool(&w.mem, &wire.SetPool{Name: DefaultPool, Replicas: 2}); err != nil {
		t.Fatal(err)
	}
	w.mem.Commit()
	join := func(d ashlar.DiskID, size uint64) {
		w.total[d] = size
		w.register(t, fmt.Sprint("n", d), d)
	}
	for d := range ashlar.DiskID(4) {
		join(d+1, 3*gib)
	}
	w.settle(t)
	for _, g := range w.view().Groups {
		w.bytes[g.ID] = 1 << 20
	}
	for _, m := range []*wire.SetDisk{{Disk: 4, Drain: true}, {Disk: 4, Remove: true}} {
		if err := SetDisk(&w.mem, w.now, m); err != nil {
			t.Fatal(err)
		}
		w.mem.Commit()
		w.settle(t)
	}
	join(5, newSize)
	for range 100 {
		w.now += int64(QuietTime)
		usage := w.measured().Usage
		_, err := Tick(&w.mem, &Facts{Now: w.now, Usage: func(d ashlar.DiskID) (Usage, bool) {
			u, ok := usage(d)
			if u.Free -= gib; reported(d) {
				u.Reserve = gib
			}
			return u, ok
		}})
		if err != nil {
			t.Fatal(err)
		}
		w.mem.Commit()
		for _, g := range w.view().Groups {
			if err := w.syncAll(g); err != nil {
				t.Fatal(err)
			}
		}
	}
	return w.view()
}

func TestANewDiskGetsReplicasAlthoughItsReserveIsLarge(t *testing.T) {
	for _, size := range []uint64{2 * gib, 3 * gib} {
		v := balanceWithReserves(t, size, func(ashlar.DiskID) bool { return true })
		share := 2 * len(v.Groups) * int(size/gib) / int(9+size/gib)
		if got := v.Slots(5); got < share*2/3 {
			t.Errorf("a new disk of %d GiB has %d replicas, but its share is %d", size/gib, got, share)
		}
	}
}

func TestAnUpgradedChunkserverDoesNotLookEmptierThanOlderOnes(t *testing.T) {
	before := balanceWithReserves(t, 3*gib, func(ashlar.DiskID) bool { return false })
	during := balanceWithReserves(t, 3*gib, func(d ashlar.DiskID) bool { return d == 1 })
	if during.Slots(1) != before.Slots(1) {
		t.Errorf("the upgraded chunkserver has %d replicas instead of %d", during.Slots(1), before.Slots(1))
	}
}

// Every group needs a replica on n1, so its disk is the fullest and must stay so.
func TestANewDiskGetsReplicasAlthoughTheFullestDiskCannotGiveAny(t *testing.T) {
	w := &grown{world: newWorld(), total: map[ashlar.DiskID]uint64{1: 100 * gib, 2: 100 * gib, 3: 100 * gib}}
	if err := SetPool(&w.mem, &wire.SetPool{Name: DefaultPool, Replicas: 2}); err != nil {
		t.Fatal(err)
	}
	w.mem.Commit()
	w.register(t, "n1", 1)
	w.register(t, "n2", 2)
	w.settle(t)
	w.register(t, "n2", 2, 3)
	w.settle(t)
	if v := w.view(); v.Slots(3) < v.Slots(2)-1 {
		t.Errorf("the disks of n2 have %d and %d replicas", v.Slots(2), v.Slots(3))
	}
}
