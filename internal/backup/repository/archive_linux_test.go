package repository

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// refusing makes the fixture's store refuse to return the objects of some backups, until the result is called.
func (f *fixture) refusing(ids ...string) (end func()) {
	readable := f.repo
	f.repo = Open(hookedStore{f.store, func(name string) error {
		if slices.Contains(ids, path.Base(path.Dir(name))) {
			return fs.ErrPermission
		}
		return nil
	}}, "job")
	return func() { f.repo = readable }
}

func TestAnUnreadableChainStopsNoBackupAndStaysOlder(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	ids := []string{f.write(v.change(10)).ID, f.write(v.change(10)).ID, f.write(v.change(10)).ID}
	end := f.refusing(ids...)
	if base, err := f.repo.Base(t.Context(), f.options().Recipients); base != nil || err != nil {
		t.Fatal(base, err)
	}
	if _, err := f.restore("", ""); err == nil {
		t.Error("a restore has passed over the unreadable backups")
	}
	newest := f.write(v.later(1, true)).ID
	f.prune(PruneOptions{})
	if id, err := f.repo.Newest(t.Context()); id != newest || err != nil {
		t.Error(id, err)
	}
	if err := f.repo.Delete(t.Context(), ids[0], DeleteOptions{}); err == nil {
		t.Error("a full backup was deleted before its unreadable increments")
	}
	end()
	f.wantBackups(append(ids, newest)...)
}

func TestPruningKeepsTheChainOfAnUnreadableIncrement(t *testing.T) {
	f := newFixture(t)
	ids, _ := twoChains(f)
	end := f.refusing(ids[2])
	f.prune(PruneOptions{})
	end()
	f.wantBackups(ids...)
}

func TestAnArchivedChainIsNotContinued(t *testing.T) {
	f := newFixture(t)
	id := f.write(newVolume(1).change(10)).ID
	repo := Open(restrictedStore{f.store, id}, "job")
	base, err := repo.Base(t.Context(), f.options().Recipients)
	if archived, _ := repo.Archived(t.Context(), id); base != nil || err != nil || archived != id {
		t.Error(base, archived, err)
	}
}

func TestPruningKeepsTheLastBackupThatHasAllData(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	complete := f.write(v.change(10)).ID
	s := v.later(1, true)
	s.list = append(s.list, stream.Record{Kind: stream.Unreadable, Inode: v.last, Size: 1})
	lacking := f.write(s).ID
	f.prune(PruneOptions{})
	f.wantBackups(complete, lacking)
}

func TestARestoreDoesNotChooseBetweenTwoClustersThatShareAName(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	for i, source := range []string{"a", "b", "a"} {
		s := v.later(i+1, true)
		s.header.Source = source
		f.write(s)
		c, err := f.repo.scan(t.Context())
		check(t, err)
		if _, err := c.defaultBackup(); errors.Is(err, ashlar.Conflict) != (i == 2) {
			t.Errorf("after backup %d: %v", i, err)
		}
	}
}
