package chunkstore

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
)

// I-15, I-16
func TestASyncedEpochSurvivesPowerLossesButNoMetadataRestore(t *testing.T) {
	withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
		must(t, errors.Join(x.SetHistory(1), x.SetGroup(GroupRecord{Config: ashlar.Group{ID: 1, Epoch: 6}}), SetSyncedEpoch(x.Disk, 1, 6)))
		x = x.afterPowerLoss().afterPowerLoss() // the second start reads the rewritten journal
		if e := SyncedEpoch(x.Disk, 1); e != 6 || !x.Unverified(1) {
			t.Fatalf("the synced epoch is %d, and unverified is %v", e, x.Unverified(1))
		}
		if must(t, x.SetHistory(2)); SyncedEpoch(x.Disk, 1) != 0 {
			t.Error("the record has outlived a restore of the metadata")
		}
	})
}
