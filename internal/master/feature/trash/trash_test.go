package trash

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader/leadertest"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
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
	for _, why := range []purgeReason{overLimit(2), k.shortOfSpace(v, v.Pools[0])} {
		if _, _, err := k.purgeOldest(t.Context(), 0, namespace.Purge{Entries: 3}, why); err != nil || entries() != 2 {
			t.Errorf("%s: %d entries are left, want 2: %v", why.text, entries(), err)
		}
	}
}

func TestAPoolWithATierPurgesOnlyForALastingShortage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, l, entries := withDeletedFiles(t)
		v, err := l.Placement()
		if err != nil {
			t.Fatal(err)
		}
		l.MustChange(func(tx meta.Tx) error {
			key.Store(tx, key.Tier(v.Pools[0].ID), &placement.Tier{Pool: v.Pools[0].ID, Code: wire.Code{Data: 2, Parity: 1}})
			return nil
		})
		// step sets the free space, and returns the number of entries that are left after some time.
		step := func(free uint64, d time.Duration) int {
			k.capacity = func(uint32) placement.Capacity { return placement.Capacity{Total: 1 << 40, Free: free, Disks: 1} }
			_, first := k.step(t.Context())
			<-time.After(d)
			if _, err := k.step(t.Context()); err != nil || first != nil {
				t.Fatal(first, err)
			}
			return entries()
		}
		for range 2 {
			if step(0, backlogWait-time.Second) != 3 || step(1<<40, time.Second) != 3 {
				t.Fatal("a brief shortage has purged the trash")
			}
		}
		if step(0, backlogWait) == 3 {
			t.Error("a lasting shortage has purged nothing")
		}
	})
}
