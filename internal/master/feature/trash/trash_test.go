package trash

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader/leadertest"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// withDeletedFiles returns a Purger for an empty pool with three files that were deleted in 1970, and a function that counts the entries.
func withDeletedFiles(t *testing.T) (*Purger, *leadertest.Leader, func() int) {
	l := leadertest.New(t)
	l.Env.TrashRetention = int64(RetentionDefault)
	v := l.Do(&wire.SetVolume{Name: "v"}).(*wire.VolumeReply)
	for _, name := range []string{"a", "b", "c"} {
		l.Do(&wire.Make{Parent: v.Root, Name: name, Type: ashlar.TypeFile})
		l.Do(&wire.Remove{Parent: v.Root, Name: name})
	}
	k := New(l, Config{}, func(uint32) placement.Capacity { return placement.Capacity{Total: 1 << 40, Free: 1 << 40, Disks: 1} })
	return k, l, func() int { return len(l.Do(&wire.ListTrash{Volume: v.ID}).(*wire.TrashPage).Entries) }
}

func TestRetentionEndsByTheTrashClockAlone(t *testing.T) {
	k, l, entries := withDeletedFiles(t)
	l.Env.Now = time.Now().UnixNano()
	if _, err := k.step(t.Context()); err != nil || entries() != 3 {
		t.Fatalf("after a jump of the time of day, %d entries are left: %v", entries(), err)
	}
	l.MustChange(func(tx meta.Tx) error {
		namespace.SetTrashClock(tx, int64(RetentionDefault+time.Hour))
		return nil
	})
	if _, err := k.step(t.Context()); err != nil || entries() != 0 {
		t.Errorf("after the retention, %d entries are left: %v", entries(), err)
	}
}

func TestAnEarlyPurgeStopsWhenItsReasonHasPassed(t *testing.T) {
	k, l, entries := withDeletedFiles(t)
	v, err := l.Placement()
	if err != nil {
		t.Fatal(err)
	}
	for _, why := range []purgeReason{overLimit(2), k.shortOfSpace(v, newMeter(l, v, needs{{}: {bytes: 1}}))} {
		if _, err := k.purgeOldest(t.Context(), 3, why); err != nil || entries() != 2 {
			t.Errorf("%s: %d entries are left, want 2: %v", why.text, entries(), err)
		}
	}
}

func TestAShortageWaitsForTheEncodingAndForEarlierPurges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, _, _ := withDeletedFiles(t)
		var fs placement.FileSystemID
		expect := func(after time.Duration, short, want uint64) {
			t.Helper()
			<-time.After(after)
			shortages := map[placement.FileSystemID]placement.Shortage{}
			if short > 0 {
				shortages[fs] = placement.Shortage{Bytes: short, Encodes: true}
			}
			if got := k.uncovered(shortages)[fs].bytes; got != want {
				t.Fatalf("%d of %d bytes are uncovered, want %d", got, short, want)
			}
		}
		expect(0, 100, 0)
		expect(backlogWait-time.Second, 0, 0)
		expect(time.Second, 100, 0)
		expect(backlogWait, 100, 100)
		k.cover(gain{freed: needs{fs: {bytes: 100}}, slow: true})
		expect(reportWaitMax, 130, 30)
		expect(time.Second, 70, 30)
		expect(slowWait, 70, 70)
	})
}
