package chunkstore

import "testing"

func TestRecentlyWrittenExtentsNeedNoNewMarks(t *testing.T) {
	withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
		for round := range 3 {
			x.syncs.Store(0)
			for i := range uint32(100) {
				must(t, x.Write(Key{1, 6, i}, imageWrite(0, 1)))
			}
			if x.write(oldChunk, 3, 5); round > 0 && x.syncs.Load() > 0 {
				t.Errorf("round %d: %d syncs of marks", round, x.syncs.Load())
			}
			x.syncAndTick(syncTicks)
		}
		y := x.afterPowerLoss()
		y.wantSuspect(oldChunk, 1<<3, 1<<3)
		y.wantSuspect(Key{1, 6, 7}, 1, 1)
		x.maintain(true)
		if left := x.afterPowerLoss().Suspect(1); len(left) > 0 {
			t.Errorf("%d chunks are marked after the write-back time", len(left))
		}
	})
}

func TestKeptMarksAreBoundedAndEndAtADeletionOrACleanStop(t *testing.T) {
	withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
		for i := range uint32(recentExtentsMax + 10) {
			must(t, x.Write(Key{1, 6, i}, imageWrite(0, 1)))
		}
		x.syncAndTick(1)
		must(t, x.Delete(Key{1, 6, 0}))
		if x.syncAndTick(1); len(x.marks.chunks) != recentExtentsMax-1 {
			t.Errorf("%d marks, want %d", len(x.marks.chunks), recentExtentsMax-1)
		}
		must(t, x.Close())
		if left := openMarked(t, x.mem, "b").Suspect(1); len(left) > 0 {
			t.Errorf("%d chunks are suspect after a clean stop", len(left))
		}
	})
}

// Without that record, damage of the log's end would pass for a torn append.
func TestAKeptMarkDoesNotDelayTheRecordOfTheCatalogsLength(t *testing.T) {
	withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
		x.write(oldChunk, 0, 1)
		x.syncAndTick(2)
		bodies, _, err := x.marks.j.read()
		must(t, err)
		loaded, err := readMarks(bodies, false)
		must(t, err)
		if got, want := loaded.catalogFrame(x.catalog.id), x.catalog.log.synced.Load(); got != want {
			t.Errorf("the marks record frame %d, want %d", got, want)
		}
	})
}
