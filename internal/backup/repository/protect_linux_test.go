package repository

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/store"
)

func keepNone(Backup) bool { return false }

// twoChains writes a chain of three backups and then a full backup. It returns their IDs, and the contents of the second.
func twoChains(f *fixture) (ids []string, second map[string]string) {
	v := newVolume(1)
	ids, second = append(ids, f.write(v.change(10)).ID, f.write(v.change(10)).ID), v.contents()
	return append(ids, f.write(v.change(10)).ID, f.write(v.later(1, true)).ID), second
}

func (f *fixture) wantBackups(want ...string) {
	f.Helper()
	backups, err := f.repo.List(f.Context())
	if !slices.EqualFunc(backups, want, func(b Backup, id string) bool { return b.ID == id }) || err != nil {
		f.Fatalf("the store has %v, want %v: %v", backups, want, err)
	}
}

func (f *fixture) prune(o PruneOptions) {
	f.Helper()
	o.Keep = keepNone
	_, err := f.repo.Prune(f.Context(), o)
	check(f, err)
}

func TestPruneKeepsASelectedOrProtectedBackupWithItsAncestorsOnly(t *testing.T) {
	f := newFixture(t)
	ids, want := twoChains(f)
	f.prune(PruneOptions{Selected: map[string]bool{ids[1]: true, ids[3]: true}})
	f.wantBackups(ids[0], ids[1], ids[3])
	check(t, f.repo.Protect(t.Context(), ids[1]))
	f.prune(PruneOptions{})
	f.wantRestore(ids[1], "", want)

	copyBack := f.setAside(ids[1], manifestSuffix)
	f.prune(PruneOptions{Deletions: Deletions{Incomplete: ids[1:2]}})
	copyBack()
	f.wantRestore(ids[1], "", want)

	check(t, f.repo.Unprotect(t.Context(), ids[1]))
	f.prune(PruneOptions{Selected: map[string]bool{ids[3]: true}})
	f.wantBackups(ids[3])
}

func TestDeleteHarmsNoOtherBackup(t *testing.T) {
	f := newFixture(t)
	ids, want := twoChains(f)
	refused := func(id string, dependents bool, cause string) {
		t.Helper()
		if err := f.repo.Delete(t.Context(), id, DeleteOptions{Dependents: dependents}); !strings.Contains(fmt.Sprint(err), cause) {
			t.Fatalf("got %v, want %q", err, cause)
		}
	}
	refused("unknown", true, "no such backup")
	refused(ids[3], true, "the newest backup")
	refused(ids[1], false, "--dependents")
	check(t, f.repo.Protect(t.Context(), ids[1]))
	refused(ids[1], true, "it is protected")
	refused(ids[0], true, "the protected backup")
	check(t, f.repo.Unprotect(t.Context(), ids[1]))
	copyBack := f.setAside(ids[2], manifestSuffix)
	refused(ids[1], true, "without a readable manifest")
	copyBack()
	f.wantBackups(ids...)

	check(t, f.repo.Delete(t.Context(), ids[2], DeleteOptions{}))
	f.wantRestore(ids[1], "", want)
	check(t, f.repo.Delete(t.Context(), ids[0], DeleteOptions{Dependents: true}))
	f.wantBackups(ids[3])
	if err := f.repo.Protect(t.Context(), ids[0]); !errors.Is(err, ashlar.NotExist) {
		t.Errorf("protecting a deleted backup: %v", err)
	}
}

// restrictedStore refuses to delete the objects of one backup, and lists them as archived.
type restrictedStore struct {
	store.Store
	id string
}

func (s restrictedStore) Delete(ctx context.Context, name string) error {
	if strings.Contains(name, s.id) {
		return fs.ErrPermission
	}
	return s.Store.Delete(ctx, name)
}

func (s restrictedStore) List(ctx context.Context, prefix string) ([]store.Object, error) {
	objects, err := s.Store.List(ctx, prefix)
	for i := range objects {
		objects[i].Archived = strings.Contains(objects[i].Name, s.id)
	}
	return objects, err
}

func TestALockedBackupKeepsItsChainButNoOlderChain(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	f.write(v.change(10))
	full, locked, newest := f.write(v.later(1, true)), f.write(v.change(10)), f.write(v.later(2, true))
	if _, err := Open(restrictedStore{f.store, locked.ID}, "job").Prune(t.Context(), PruneOptions{Keep: keepNone}); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("got %v", err)
	}
	f.wantBackups(full.ID, locked.ID, newest.ID)
}

func TestAnArchivedBackupIsListedAsSuch(t *testing.T) {
	f := newFixture(t)
	ids, _ := twoChains(f)
	backups, err := Open(restrictedStore{f.store, ids[1]}, "job").List(t.Context())
	if err != nil || backups[0].Archived || !backups[1].Archived {
		t.Errorf("got %+v, %v", backups, err)
	}
}

func TestAPartialVerificationStillFindsAMissingSegment(t *testing.T) {
	f := newFixture(t)
	ids, _ := twoChains(f)
	f.setAside(ids[1], segmentSuffix)
	var read uint64
	damage, err := f.repo.Verify(t.Context(), VerifyOptions{
		Select: func(string, bool) bool { return false }, Progress: func(Progress) { read++ },
	})
	if err != nil || len(damage) == 0 || damage[0].Backup != ids[1] || read != uint64(len(damage)) {
		t.Errorf("read %d segments, and found %v: %v", read, damage, err)
	}
}
