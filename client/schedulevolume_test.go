package client

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func (x *scheduling) hasVolumeSnapshots(want int) {
	x.t.Helper()
	if all, err := x.v.Snapshots(); err != nil || len(all) != want {
		x.t.Fatalf("the volume has the snapshots %v (%v), want %d", all, err, want)
	}
}

func TestAScheduleTakesVolumeSnapshotsAndItsClonedTreesExpire(t *testing.T) {
	withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
		x.storeClone()
		<-time.After(time.Hour)
		x.storeClone()
		x.runAfter(time.Minute)
		x.has("00:00 01:00")
		x.runAfter(59*time.Minute, 0)
		if s := x.has("01:00 02:00"); s.Error != "" {
			t.Errorf("the schedule reports %q", s.Error)
		}
		x.hasVolumeSnapshots(1)
		x.allWhole("@GMT-2000.01.01-01.00.00")
		_, err := x.v.CreateSnapshot(SnapshotOptions{Name: "mine"})
		ok(t, err)
		x.runAfter(time.Hour, time.Hour+time.Second)
		x.has("03:00 04:00")
		want(t, "removing a file of a snapshot", x.v.Remove(SnapshotsDir+"/@GMT-2000.01.01-03.00.00/a/tree/one"), ashlar.ReadOnly)

		ok(t, x.v.Rename("a", "b"))
		<-time.After(5 * time.Hour)
		want(t, "a run without the source", x.c.RunSchedule(t.Context(), "hourly"), ashlar.NotExist)
		x.has("03:00 04:00")

		ok(t, x.c.RemoveSchedule(t.Context(), "hourly", true))
		left, err := fs.Glob(x.v, SnapshotsDir+"/*")
		if ok(t, err); fmt.Sprint(left) != "[.snapshots/@GMT-2000.01.01-02.00.01 .snapshots/mine]" {
			t.Errorf("left: %v", left)
		}
	})
}

func TestAnInterruptedScheduleTakesOneVolumeSnapshot(t *testing.T) {
	for _, how := range []string{"before", "after", "paused"} {
		for n, hit := 1, true; hit && !t.Failed(); n++ {
			withSchedule(t, hourlyTree, func(_ *testing.T, x *scheduling) {
				x.runAfter(0)
				<-time.After(time.Hour)
				hit = x.interruptRun(how, n)
				x.runAfter(5 * time.Second)
				x.has("00:00 01:00")
				x.hasVolumeSnapshots(2)
			})
		}
	}
}

func TestARetentionMustFitInTheSnapshotsOfAVolume(t *testing.T) {
	hourly := func(name, volume string, hours int64) admin.Schedule {
		return admin.Schedule{Name: name, Volume: volume, Path: "/" + name, Every: 3600, Keep: hours * 3600}
	}
	existing := []admin.Schedule{hourly("a", "main", 500), hourly("b", "full", 1000), hourly("c", "full", 1000)}
	for s, fits := range map[admin.Schedule]bool{
		hourly("new", "main", 396): true,
		hourly("new", "main", 397): false,
		hourly("a", "main", 898):   true,
		hourly("a", "main", 899):   false,
		hourly("b", "full", 400):   true,
		hourly("b", "full", 1001):  false,
		hourly("new", "full", 1):   false,
	} {
		if err := CheckSchedule(&s, existing); fits && err != nil || !fits && !errors.Is(err, ashlar.TooBig) {
			t.Errorf("%s for %d hours: %v", s.Source(), s.Keep/3600, err)
		}
	}
}

// requests counts the requests that f sends to the masters.
func (x *scheduling) requests(f func()) int {
	const many = 1 << 30
	return many - x.interrupt(many, false, nil, f)
}

func TestTheCostOfADiffDependsOnTheChangesAlone(t *testing.T) {
	cost := func(files, changed int) (n int) {
		withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
			for k := range files {
				ok(t, x.v.make("create", fmt.Sprint("a/tree/", k), &wire.Make{Type: ashlar.TypeFile, Mode: 0o640}))
			}
			s, err := x.v.CreateSnapshot(SnapshotOptions{})
			ok(t, err)
			for k := range changed {
				ok(t, x.v.Chmod(fmt.Sprint("a/tree/", k), 0o600))
			}
			n = x.requests(func() {
				if all, err := x.v.DiffSnapshots(s, nil); err != nil || len(all) != changed {
					t.Errorf("%d changes of %d: %v", len(all), changed, err)
				}
			})
		})
		return n
	}
	if base, larger, busier := cost(100, 10), cost(1000, 10), cost(100, 100); larger > base || busier > 12*base {
		t.Errorf("%d requests, %d with ten times the files, and %d with ten times the changes", base, larger, busier)
	}
}

func TestARestoreFailsIfItsSnapshotIsDeletedAtAnyStep(t *testing.T) {
	for n, hit := 1, true; hit && !t.Failed(); n++ {
		withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
			s, err := x.v.CreateSnapshot(SnapshotOptions{})
			ok(t, err)
			deleteSnapshot := func() { ok(t, x.v.DeleteSnapshot(s)) }
			hit = x.interrupt(n, false, deleteSnapshot, func() { err = x.v.RestoreFrom(s, "a/tree", RestoreOptions{To: "copy"}) }) < 0
			_, top := x.v.Stat("copy")
			_, one := x.v.Stat("copy/one")
			_, two := x.v.Stat("copy/deep/two")
			if err == nil && (one != nil || two != nil) || err != nil && top == nil {
				t.Errorf("deleted at request %d: the restore ended with %v, and left %v, %v, %v", n, err, top, one, two)
			}
		})
	}
}
