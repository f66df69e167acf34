package placement

import (
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestAnAutomaticDrainEndsIfARepairNeedsTheDisk(t *testing.T) {
	for name, automatic := range map[string]bool{"automatic": true, "requested": false} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 3, 2)
			tick := func() {
				f := r.facts()
				f.Damaged = func(d ashlar.DiskID) uint64 { return map[ashlar.DiskID]uint64{3: DamagedMax}[d] }
				_, err := Tick(&r.mem, f)
				r.ok(err)
				r.ok(r.settle())
			}
			if tick(); !automatic {
				r.ok(SetDisk(&r.mem, r.now, &wire.SetDisk{Disk: 3, Drain: true}))
			}
			if r.stop(1); r.view().Slots(3) > 0 {
				t.Fatal("the damaged disk was not drained")
			}
			if tick(); !r.view().Disks[3].Drain {
				t.Fatal("the drain has ended before the node was given up")
			}
			r.now += int64(24 * time.Hour)
			tick()
			v := r.view()
			short := slices.ContainsFunc(v.Groups, func(g *Group) bool { return v.inSyncDomains(g) < 2 })
			if v.Disks[3].Drain == automatic || short == automatic {
				t.Errorf("draining: %v, a group lacks a replica: %v", v.Disks[3].Drain, short)
			}
		})
	}
}
