package chunkstore

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-15, I-16
func TestARejoinedReplicaKeepsItsEpochOnlyWhileItsDataIsThatOld(t *testing.T) {
	record := func(epoch, lastInSync, adopted ashlar.Epoch) GroupRecord {
		return GroupRecord{Config: ashlar.Group{ID: 1, Epoch: epoch}, LastInSync: lastInSync, Adopted: adopted}
	}
	for name, c := range map[string]struct {
		event func(*Disk) error
		want  ashlar.Epoch
	}{
		"new epoch": {func(d *Disk) error { return d.SetGroup(record(10, 0, 10)) }, 6},
		"in sync":   {func(d *Disk) error { return d.SetGroup(record(10, 10, 10)) }, 10},
		"disowned":  {func(d *Disk) error { return d.Disown(wire.Life{N: 1}) }, 0},
		"deleted":   {func(d *Disk) error { return d.DeleteGroup(1) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
				must(t, x.SetGroup(record(6, 6, 0)))
				must(t, x.SetGroup(record(9, 0, 9)))
				must(t, c.event(x.Disk))
				x = x.afterPowerLoss().afterPowerLoss() // the second start reads the rewritten journal
				if got := SourceEpoch(x.Disk, 1); got != c.want {
					t.Errorf("the epoch is %d, want %d", got, c.want)
				}
			})
		})
	}
}
