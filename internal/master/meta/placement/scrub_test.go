package placement

import (
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const scrubDay = 24 * time.Hour

func newScrubRig(t *testing.T) *rig {
	r := newRig(t, 3, 2)
	ScheduleScrubs(&r.mem, r.now, must(r.view().Unscheduled(&r.mem)))
	r.ok(nil)
	return r
}

func (r *rig) scrubs() *Scrubs {
	s, err := r.view().Scrubs(&r.mem, r.now)
	r.ok(err)
	return s
}

func (r *rig) nextScrub(d ashlar.DiskID) *wire.ScrubTask {
	task, err := r.view().NextScrub(&r.mem, r.now, d)
	r.ok(err)
	return task
}

func (r *rig) inSyncDisks(id ashlar.PGID) (disks []ashlar.DiskID) {
	for _, m := range r.view().Group(id).Members {
		if m.State == ashlar.InSync {
			disks = append(disks, m.Disk)
		}
	}
	return disks
}

// scrubDue completes every scrub that is due, and returns their number.
func (r *rig) scrubDue() (n int) {
	for _, d := range r.view().DiskIDs() {
		for task := r.nextScrub(d); task.Group != 0; task = r.nextScrub(d) {
			r.ok(Scrubbed(&r.mem, r.now, &wire.ReportScrub{Group: task.Group, Pass: task.Pass, Done: true, Verified: r.inSyncDisks(task.Group)}))
			n++
		}
	}
	return n
}

func TestScrubsAreSpreadOverThePeriodAndRepeat(t *testing.T) {
	r := newScrubRig(t)
	groups, total := len(r.view().Groups), 0
	if n := r.scrubDue(); n > 0 {
		t.Fatalf("%d groups are due at once", n)
	}
	for day := 1; day <= 60; day++ {
		r.now += int64(scrubDay)
		n := r.scrubDue()
		total += n
		d := r.scrubs().Disks[1]
		if n > groups/4 || d.Overdue || day%30 == 0 && (total != groups*day/30 || d.Last == 0) || day == 5 && d.Last != 0 {
			t.Fatalf("day %d: %d scrubs, %d in all, of %d groups; disk 1: %+v", day, n, total, groups, d)
		}
	}
}

func TestAPausedScrubBecomesOverdueAndOneThatIsOffDoesNot(t *testing.T) {
	r := newScrubRig(t)
	for _, step := range []struct {
		set     wire.SetScrub
		days    time.Duration
		overdue bool
	}{
		{wire.SetScrub{Pause: true}, 44, false},
		{wire.SetScrub{}, 2, true},
		{wire.SetScrub{Off: true, Resume: true}, 100, false},
		{wire.SetScrub{EveryMs: uint64((10 * scrubDay).Milliseconds()), Pause: true}, 4, false},
		{wire.SetScrub{}, 2, true},
	} {
		r.ok(SetScrub(&r.mem, r.now, &step.set))
		r.now += int64(step.days * scrubDay)
		if n, d := r.scrubDue(), r.scrubs().Disks[1]; n > 0 || d.Overdue != step.overdue {
			t.Fatalf("%d days after %+v: %d scrubs, disk 1: %+v", step.days, step.set, n, d)
		}
	}
}

func TestAScrubContinuesUnderAnotherPrimaryAndNotesWhichReplicaItMissed(t *testing.T) {
	r := newScrubRig(t)
	r.now += int64(ScrubEveryDefault)
	task := r.nextScrub(1)
	disks, cursor := r.inSyncDisks(task.Group), wire.ChunkKey{Layer: 5, Index: 7}
	r.ok(Scrubbed(&r.mem, r.now, &wire.ReportScrub{Group: task.Group, Pass: task.Pass, Next: cursor, Verified: disks}))
	r.stop(1)
	if next := r.nextScrub(disks[1]); next.Group != task.Group || next.From != cursor {
		t.Fatalf("the next primary gets %+v after %+v", next, task)
	}
	r.scrubDue()
	r.ok(Scrubbed(&r.mem, r.now, &wire.ReportScrub{Group: task.Group, Pass: task.Pass, Next: cursor, Verified: disks})) // a late duplicate
	if s := r.scrubs(); s.Due != 0 || s.Disks[1].Last != 0 || s.Disks[2].Last != r.now {
		t.Fatalf("without disk 1: %+v", s)
	}
	r.start(1)
	r.ok(r.settle())
	if n := r.scrubDue(); n != r.view().Slots(1) || r.scrubs().Disks[1].Last != r.now {
		t.Fatalf("%d scrubs after disk 1 returned: %+v", n, r.scrubs())
	}
}

func TestAClockThatWasAheadDoesNotPostponeScrubs(t *testing.T) {
	r := newScrubRig(t)
	r.now += int64(1000 * scrubDay)
	all := r.scrubDue()
	r.now -= int64(1000 * scrubDay)
	if n := r.scrubDue(); n != all || all == 0 {
		t.Fatalf("%d of %d groups are scrubbed after the clock is corrected", n, all)
	}
}
