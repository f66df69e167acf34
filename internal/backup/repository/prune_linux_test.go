package repository

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/backup/store"
)

// setAside removes the objects of a backup that have a suffix, and returns a function that copies them back.
func (f *fixture) setAside(id, suffix string) (copyBack func()) {
	saved := map[string][]byte{}
	for _, name := range f.objects(suffix) {
		if strings.Contains(name, id) {
			b, err := f.store.Read(f.Context(), name, 0, store.ToEnd)
			check(f, errors.Join(err, f.store.Delete(f.Context(), name)))
			saved[name] = b
		}
	}
	return func() {
		for name, b := range saved {
			check(f, f.store.Create(f.Context(), name, b))
		}
	}
}

func TestPruneKeepsABackupWithoutAManifest(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	b, want := f.write(v.change(10)), v.contents()
	copyBack := f.setAside(b.ID, manifestSuffix)
	f.write(v.later(1, true))
	_, err := f.repo.Prune(t.Context(), PruneOptions{Keep: func(Backup) bool { return false }})
	check(t, err)
	copyBack()
	f.wantRestore(b.ID, "", want)
}

func TestPruneKeepsTheChainOfAMissingIncrementUntilItsSuccessorExpires(t *testing.T) {
	for _, missing := range []string{manifestSuffix, ""} {
		f, v := newFixture(t), newVolume(1)
		full, increment, want := f.write(v.change(10)), f.write(v.change(10)), v.contents()
		f.write(v.later(1, true))
		copyBack := f.setAside(increment.ID, missing)
		_, err := f.repo.Prune(t.Context(), PruneOptions{Keep: func(b Backup) bool { return b.ID != full.ID }})
		check(t, err)
		copyBack()
		f.wantRestore(increment.ID, "", want)

		f.setAside(increment.ID, missing)
		deleted, err := f.repo.Prune(t.Context(), PruneOptions{Keep: func(Backup) bool { return false }})
		if err != nil || len(deleted) != 1 || deleted[0].ID != full.ID {
			t.Errorf("deleted %v after the end of the retention: %v", deleted, err)
		}
	}
}

func TestPruneFinishesAnInterruptedDeletion(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	old := f.write(v.change(10))
	f.write(v.later(1, true))
	o := PruneOptions{Keep: func(Backup) bool { return false }}
	o.Deleting = func(id string) error {
		o.Incomplete = append(o.Incomplete, id)
		f.replaceManifest(id, nil) // the first step of a deletion
		return errInterrupted
	}
	if _, err := f.repo.Prune(t.Context(), o); !errors.Is(err, errInterrupted) {
		t.Fatal(err)
	}
	o.Deleting = nil
	_, err := f.repo.Prune(t.Context(), o)
	if left := f.objects(""); err != nil || slices.ContainsFunc(left, func(name string) bool { return strings.Contains(name, old.ID) }) {
		t.Errorf("left %v: %v", left, err)
	}
}
