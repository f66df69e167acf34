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

// A truncation labels its chunks with the next epoch. Restored masters may never repeat it on the other replicas.
func TestAMetadataRestoreMakesTheChunksOfTheLastTruncationSuspect(t *testing.T) {
	withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
		truncated, written := Key{1, 7, 0}, Key{1, 8, 0}
		must(t, errors.Join(x.SetHistory(1), x.SetGroup(GroupRecord{Config: ashlar.Group{ID: 1, Epoch: 6}, LastInSync: 6})))
		x.write(truncated, 0, 6)
		x.write(written, 0, 6)
		must(t, errors.Join(x.Truncate(truncated, 100, 7), x.SetHistory(2)))
		if !x.IsSuspect(truncated) || x.IsSuspect(written) {
			t.Errorf("suspect: the truncated chunk %v, the written one %v", x.IsSuspect(truncated), x.IsSuspect(written))
		}
	})
}
