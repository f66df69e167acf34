package client

import (
	"context"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// scheduling is a cluster with an image and a volume, at the beginning of the year 2000.
type scheduling struct {
	*mastering
	t *testing.T
	c *Client
	v *Volume
}

var (
	hourlyTree  = admin.Schedule{Name: "hourly", Volume: "main", Path: "/a/tree", Every: 3600, Keep: 2 * 3600}
	hourlyImage = admin.Schedule{Name: "hourly", Image: "disk", Every: 3600, Keep: 2 * 3600}
)

// wholeTree is what a snapshot by hourlyTree has.
const wholeTree = ".:755 a:750 a/other:640 a/tree:750 a/tree/deep:750 a/tree/deep/two:640 a/tree/one:640"

func withSchedule(t *testing.T, s admin.Schedule, f func(*testing.T, *scheduling)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		x := &scheduling{mastering: newMastering(t), t: t}
		x.c, _ = x.another()
		ok(t, x.c.do(t.Context(), &wire.SetVolume{Name: "main", Pool: "default", Policy: ashlar.DefaultPolicy, Mode: 0o755}, &wire.VolumeReply{}))
		_, err := x.c.CreateImage(t.Context(), "disk", CreateImage{Size: 1 << 20})
		ok(t, err)
		x.v, err = x.c.Volume(t.Context(), "main")
		ok(t, err)
		ok(t, x.v.MkdirAll("a/tree/deep", 0o750))
		for _, name := range []string{"a/other", "a/tree/one", "a/tree/deep/two"} {
			ok(t, x.v.make("create", name, &wire.Make{Type: ashlar.TypeFile, Mode: 0o640}))
		}
		x.add(s)
		f(t, x)
	})
}

func (x *scheduling) another() (*Client, *fakeConn) {
	c, conn := x.client()
	c.conf.Cred = &ashlar.Cred{}
	conn.renewed(state.ScheduleKeepMax * time.Second)
	x.t.Cleanup(func() {
		for _, f := range c.volumes() {
			ok(x.t, f.Close(context.WithoutCancel(x.t.Context())))
		}
	})
	return c, conn
}

func (x *scheduling) add(s admin.Schedule) {
	x.t.Helper()
	_, err := x.c.AddSchedule(x.t.Context(), s, false)
	ok(x.t, err)
}

// runAfter runs the schedule after each of some pauses.
func (x *scheduling) runAfter(pauses ...time.Duration) {
	x.t.Helper()
	for _, d := range pauses {
		<-time.After(d)
		ok(x.t, x.c.RunSchedule(x.t.Context(), "hourly"))
	}
}

// storeClone stores a cloned tree of the schedule, as releases before 0.16.0 did.
func (x *scheduling) storeClone() {
	x.t.Helper()
	now := time.Now().UTC()
	s, err := admin.ReadSchedule(x.t.Context(), x.c, "hourly")
	ok(x.t, err)
	top := path.Join(SnapshotsDir, now.Format(versionLayout))
	ok(x.t, x.v.MkdirAll(top, 0o755))
	ok(x.t, x.v.Snapshot("a", top+"/a", nil))
	value := fmt.Sprintf(`{"schedule":%q,"taken":%q,"inode":%d}`, s.ID, now.Format(time.RFC3339), uint64(x.attr(top).Inode))
	ok(x.t, x.v.SetXattr(top, "trusted.ashlar.schedule", []byte(value), 0))
}

// has checks the times of the schedule's snapshots.
func (x *scheduling) has(times string) admin.Schedule {
	x.t.Helper()
	s, err := admin.ReadSchedule(x.t.Context(), x.c, "hourly")
	ok(x.t, err)
	have, err := x.c.ScheduledSnapshots(x.t.Context(), s)
	ok(x.t, err)
	var got []string
	for _, h := range have {
		got = append(got, h.Taken.Format("15:04"))
	}
	if strings.Join(got, " ") != times || s.Kept != len(got) {
		x.t.Fatalf("it has %v and counts %d; want %s", got, s.Kept, times)
	}
	return s
}

// versions returns the names and modes in each directory of SnapshotsDir that matches a pattern.
func (x *scheduling) versions(pattern string) (out []string) {
	tops, err := fs.Glob(x.v, path.Join(SnapshotsDir, pattern))
	ok(x.t, err)
	for _, top := range tops {
		sub, err := x.v.Sub(top)
		ok(x.t, err)
		var names []string
		ok(x.t, fs.WalkDir(sub, ".", func(name string, _ fs.DirEntry, err error) error {
			ok(x.t, err)
			i, err := fs.Stat(sub, name)
			ok(x.t, err)
			names = append(names, fmt.Sprintf("%s:%o", name, i.Mode().Perm()))
			return nil
		}))
		out = append(out, strings.Join(names, " "))
	}
	return out
}

func (x *scheduling) allWhole(pattern string) {
	x.t.Helper()
	for _, got := range x.versions(pattern) {
		if got != wholeTree {
			x.t.Fatalf("a snapshot has %s", got)
		}
	}
}

func TestAScheduleTakesOneSnapshotATimeAndKeepsItAsLongAsItSays(t *testing.T) {
	for _, s := range []admin.Schedule{hourlyTree, hourlyImage} {
		withSchedule(t, s, func(_ *testing.T, x *scheduling) {
			x.runAfter(50*time.Minute, 0, 9*time.Minute)
			x.has("00:50")
			x.runAfter(time.Minute, time.Hour)
			x.has("00:50 01:00 02:00")
			x.runAfter(time.Hour)
			x.has("02:00 03:00")
			x.runAfter(10*time.Hour+time.Minute, 0) // the cluster was down
			x.has("03:00 13:01")
			x.allWhole("*")
		})
	}
}

// Whoever runs a schedule dies before or after each of its requests, or pauses there while another
// takes over, and then goes on.
func TestAScheduleThatIsBrokenOffAnywhereTakesOneWholeSnapshot(t *testing.T) {
	for _, s := range []admin.Schedule{hourlyTree, hourlyImage} {
		for _, how := range []string{"before", "after", "paused"} {
			n := 0
			for hit := true; hit && !t.Failed(); {
				if n++; testing.Short() {
					n += n / 3 // a fixed sample of the later requests
				}
				withSchedule(t, s, func(_ *testing.T, x *scheduling) { hit = x.breakOff(how, n) })
			}
			if n < 10 {
				t.Errorf("%s, %s: it ended at request %d", s.Source(), how, n)
			}
		}
	}
}

// interruptRun has another client run the schedule. That client fails "before" or "after" its request n,
// or is "paused" there while x takes over. interruptRun reports whether the run reached that request.
func (x *scheduling) interruptRun(how string, n int) bool {
	c, conn := x.another()
	var paused atomic.Bool
	var takeOver func()
	tookOver := make(chan struct{})
	if how == "paused" {
		takeOver = func() {
			defer close(tookOver)
			paused.Store(true)
			conn.lose()
			// Requests of the paused client can make this run fail. The caller runs the schedule again.
			_ = x.c.RunSchedule(x.t.Context(), "hourly")
		}
	}
	var err error
	left := x.interrupt(n, how == "after", takeOver, func() { err = c.RunSchedule(x.t.Context(), "hourly") })
	// Request n may come from the background, and the takeover then outlasts the client's run.
	if synctest.Wait(); paused.Load() {
		<-tookOver
	}
	return err != nil && left <= 0 || paused.Load()
}

// breakOff tells whether a run that takes one snapshot and removes one got to its nth request.
func (x *scheduling) breakOff(how string, n int) (hit bool) {
	if s, _ := admin.ReadSchedule(x.t.Context(), x.c, "hourly"); s.Volume != "" {
		x.storeClone()
	}
	x.runAfter(0, time.Hour)
	<-time.After(time.Hour)
	hit = x.interruptRun(how, n)
	x.allWhole("@*")
	x.runAfter(5 * time.Second)
	x.allWhole("*")
	if s := x.has("01:00 02:00"); s.Error != "" || s.Image != "" && x.files(x.t) != 3 {
		x.t.Errorf("%s request %d: %q, and %d files of images", how, n, s.Error, x.files(x.t))
	}
	return hit
}

func TestAScheduleRemovesOnlyItsOwnTrees(t *testing.T) {
	withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
		const first = SnapshotsDir + "/@GMT-2000.01.01-00.00.00"
		x.storeClone()
		ok(t, x.c.RemoveSchedule(t.Context(), "hourly", false))
		x.add(hourlyTree)
		<-time.After(time.Second)
		x.storeClone()
		x.runAfter(0, time.Hour)
		const own = SnapshotsDir + "/@GMT-2000.01.01-00.00.01"
		ok(t, x.v.Rename(own, own+"-good"))
		ok(t, x.v.Snapshot(own+"-good", own, nil)) // with its mark
		x.runAfter(time.Hour, time.Hour, time.Hour)
		x.has("03:00 04:00")
		ok(t, x.c.RemoveSchedule(t.Context(), "hourly", true))
		left, err := fs.Glob(x.v, SnapshotsDir+"/*")
		if ok(t, err); fmt.Sprint(left) != fmt.Sprint([]string{first, own, own + "-good"}) {
			t.Errorf("left: %v", left)
		}
		x.allWhole("*")
		want(t, "a run", x.c.RunSchedule(t.Context(), "hourly"), ashlar.NotExist)
	})
}

func TestAScheduleRemovesOnlyItsOwnSnapshotsOfAnImage(t *testing.T) {
	withSchedule(t, hourlyImage, func(t *testing.T, x *scheduling) {
		const first = "hourly-20000101T000000Z"
		x.runAfter(0)
		ok(t, x.c.DeleteImageSnapshot(t.Context(), "disk@"+first))
		ok(t, x.c.SnapshotImage(t.Context(), "disk@"+first))
		x.runAfter(0, time.Hour, time.Hour, time.Hour)
		ok(t, x.c.RemoveSchedule(t.Context(), "hourly", true))
		i, err := x.c.Image(t.Context(), "disk")
		if ok(t, err); len(i.Snapshots) != 1 || i.Snapshots[0].Name != first {
			t.Errorf("left: %v", i.Snapshots)
		}
	})
}

func TestAScheduleThatFailsSaysWhyAndLosesNothing(t *testing.T) {
	withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
		x.runAfter(0, time.Hour)
		ok(t, x.v.Rename("a", "b"))
		for range 5 {
			<-time.After(time.Hour)
			want(t, "a run", x.c.RunSchedule(t.Context(), "hourly"), ashlar.NotExist)
		}
		if s := x.has("00:00 01:00"); !strings.Contains(s.Error, "main:/a/tree") || s.Failing.Hour() != 2 {
			t.Errorf("%+v", s)
		}
		ok(t, x.v.Rename("b", "a"))
		x.runAfter(0)
		if s := x.has("01:00 06:00"); s.Error != "" || !s.Failing.IsZero() {
			t.Errorf("%+v", s)
		}
		ok(t, x.v.Chmod(SnapshotsDir, 0o777))
		want(t, "where all may write", x.c.RunSchedule(t.Context(), "hourly"), ashlar.NotOwner)
		ok(t, x.c.RemoveSchedule(t.Context(), "hourly", false))
	})
}

func TestSchedulesTakeFilesAndWholeVolumes(t *testing.T) {
	for _, p := range []string{"/a/other", "/"} {
		s := hourlyTree
		s.Path = p
		withSchedule(t, s, func(t *testing.T, x *scheduling) {
			x.runAfter(0, time.Hour)
			if got := x.versions("*"); len(got) != 2 || got[1] != wholeTree {
				t.Errorf("%s: %q", p, got)
			}
		})
	}
}

func TestAScheduleDoesNotFollowAReusedImageName(t *testing.T) {
	withSchedule(t, hourlyImage, func(t *testing.T, x *scheduling) {
		ok(t, x.c.DeleteImage(t.Context(), "disk", false))
		_, err := x.c.CreateImage(t.Context(), "disk", CreateImage{Size: 1 << 20})
		ok(t, err)
		want(t, "a run", x.c.RunSchedule(t.Context(), "hourly"), ashlar.Conflict)
		x.has("")
		_, err = x.c.AddSchedule(t.Context(), hourlyImage, true)
		ok(t, err)
		x.runAfter(0)
		x.has("00:00")
	})
}

func TestANewRetentionIsNotAcknowledgedDuringARun(t *testing.T) {
	withSchedule(t, hourlyImage, func(t *testing.T, x *scheduling) {
		runner, _ := x.another()
		l, err := runner.Lock(t.Context(), admin.ScheduleDocuments+"hourly", EX)
		ok(t, err)
		replaced := make(chan error, 1)
		go func() {
			_, err := x.c.AddSchedule(t.Context(), hourlyImage, true)
			replaced <- err
		}()
		if synctest.Wait(); len(replaced) > 0 {
			t.Error("the schedule was replaced")
		}
		ok(t, l.Unlock(t.Context()))
		ok(t, <-replaced)
	})
}
