package chunkstore

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
)

// I-15
func TestAnUpToDateReplicaCountsOnlyForAnEarlierRebuildAndUntilARestore(t *testing.T) {
	withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
		must(t, errors.Join(x.SetHistory(1), x.Close(), x.mem.Remove(x.catalog.log.path())))
		x = openMarked(t, x.mem, "a")
		must(t, errors.Join(x.AddUpToDate(1, []ashlar.DiskID{7}, 5), x.AddUpToDate(1, []ashlar.DiskID{8}, 6)))
		if x = x.afterPowerLoss(); x.WasUpToDate(1, 7) || !x.WasUpToDate(1, 8) {
			t.Fatalf("up to date in the epoch of the rebuild: %v, and in the next: %v", x.WasUpToDate(1, 7), x.WasUpToDate(1, 8))
		}
		if must(t, x.SetHistory(2)); x.WasUpToDate(1, 8) || x.afterPowerLoss().WasUpToDate(1, 8) {
			t.Error("the record has outlived a restore of the metadata")
		}
	})
}

// I-15, I-16
func TestASecondRebuildKeepsAnUpToDateReplicaOnlyUntilTheRecoveryEnds(t *testing.T) {
	for lastInSync, want := range map[ashlar.Epoch]bool{0: false, 5: true, 6: false} {
		withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
			rebuild := func() {
				must(t, errors.Join(x.Close(), x.mem.Remove(x.catalog.log.path())))
				x = openMarked(t, x.mem, "a")
			}
			rebuild()
			must(t, x.AddUpToDate(1, []ashlar.DiskID{8}, 6))
			must(t, x.SetGroup(GroupRecord{Config: ashlar.Group{ID: 1, Epoch: 6}, Adopted: 6, LastInSync: lastInSync}))
			rebuild()
			rebuild() // before the primary has renewed the record
			if must(t, x.AddUpToDate(1, nil, 7)); x.WasUpToDate(1, 8) != want {
				t.Errorf("last in sync in epoch %d: up to date is %v", lastInSync, !want)
			}
		})
	}
}
