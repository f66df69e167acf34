package repository

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// later returns the next snapshot of a volume, with a clock that is wrong by some years.
func (v *volume) later(years int, full bool) *records {
	s := v.change(10)
	if s.header.To.Created = s.header.To.Created.AddDate(years, 0, 0); full {
		s.header.From = stream.Snapshot{}
	}
	return s
}

// replaceManifest deletes the manifest of a backup. Unless edit is nil, it stores an edited one.
func (f *fixture) replaceManifest(id string, edit func(*manifest)) {
	for _, name := range f.objects(manifestSuffix) {
		if m := new(manifest); strings.Contains(name, id) {
			check(f, errors.Join(f.repo.readJSON(f.Context(), name, m), f.store.Delete(f.Context(), name)))
			if edit != nil {
				edit(m)
				_, err := f.repo.writeJSON(f.Context(), id, manifestSuffix, m)
				check(f, err)
			}
		}
	}
}

func TestTheOrderOfBackupsDoesNotDependOnTheClock(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	var want []Backup
	// An unnumbered backup is written as release 0.10.0 writes it.
	for i, step := range []struct {
		years            int
		full, unnumbered bool
	}{
		{50, true, true}, {0, false, true}, {0, true, false}, {60, false, false}, {0, false, false}, {-20, false, true},
		{70, true, false}, {0, true, true}, {0, false, false}, {-20, true, false},
	} {
		b := f.write(v.later(step.years, step.full))
		if want = append(want, b); step.unnumbered {
			f.replaceManifest(b.ID, func(m *manifest) { m.Sequence, m.Follows = 0, nil })
		}
		got, err := f.repo.List(t.Context())
		if err != nil || !slices.EqualFunc(got, want, func(a, b Backup) bool { return a.ID == b.ID }) {
			t.Fatalf("step %d: %v, %v", i, got, err)
		}
	}
	newest := want[len(want)-1]
	if base, err := f.repo.Base(t.Context(), newest.Recipients); err != nil || base == nil || base.ID != newest.ID {
		t.Error(base, err)
	}
	_, err := f.repo.Prune(t.Context(), PruneOptions{Keep: func(Backup) bool { return false }})
	check(t, err)
	if id, err := f.repo.Newest(t.Context()); err != nil || id != newest.ID || len(f.objects(manifestSuffix)) != 1 {
		t.Error(id, err, f.objects(manifestSuffix))
	}
}

func TestTheClockDoesNotDecideWhetherADamagedBackupIsTheNewest(t *testing.T) {
	for _, damagedNewest := range []bool{false, true} {
		f, v := newFixture(t), newVolume(1)
		victim, other := f.write(v.later(50, true)), f.write(v.later(0, true))
		if damagedNewest {
			victim, other = other, victim
		}
		f.replaceManifest(victim.ID, func(m *manifest) { m.Backup.ID = "" })
		if id, err := f.repo.Newest(t.Context()); id != other.ID || errors.Is(err, ashlar.Corrupt) != damagedNewest {
			t.Error(damagedNewest, id, err)
		}
	}
}

func TestPruneDeletesAnIncompleteBackupOnlyAfterALaterOneIsComplete(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	var started []string
	o := f.options()
	o.Starting = func(id string) error { started = append(started, id); return nil }
	begin := func(years int) (segments []string) {
		before, s := f.objects(segmentSuffix), v.change(100)
		s.header.From, s.header.To.Created, s.failAt = stream.Snapshot{}, s.header.To.Created.AddDate(years, 0, 0), len(s.list)-1
		if _, err := f.repo.Write(t.Context(), s, o); !errors.Is(err, errInterrupted) {
			t.Fatal(err)
		}
		return slices.DeleteFunc(f.objects(segmentSuffix), func(name string) bool { return slices.Contains(before, name) })
	}
	abandoned := begin(60)
	f.write(v.later(50, true))
	running := begin(0)
	_, err := f.repo.Prune(t.Context(), PruneOptions{Keep: func(Backup) bool { return true }, Deletions: Deletions{Incomplete: started}})
	check(t, err)
	if left := f.objects(segmentSuffix); slices.Contains(left, abandoned[0]) || !slices.Contains(left, running[0]) {
		t.Errorf("abandoned %s, running %s, left %v", abandoned[0], running[0], left)
	}
}

func TestANewerBackupOfAnotherSourceIsNeitherTheDefaultNorTheBase(t *testing.T) {
	f, other := newFixture(t), newVolume(2).change(10)
	other.header.Source = "other"
	own, foreign := f.write(newVolume(1).change(10)), f.write(other)
	_, err := f.repo.Prune(t.Context(), PruneOptions{Keep: func(Backup) bool { return false }})
	check(t, err)
	for r, want := range map[*Repository]string{f.repo: foreign.ID, f.repo.Of(own.Source): own.ID, f.repo.Expecting([]string{own.ID}): own.ID} {
		if id, err := r.Newest(t.Context()); err != nil || id != want {
			t.Errorf("%+v: the newest is %s: %v", r, id, err)
		}
		if base, err := r.Base(t.Context(), own.Recipients); err != nil || base == nil || base.ID != want {
			t.Errorf("%+v: the base is %v: %v", r, base, err)
		}
	}
}
