package repository

import (
	"slices"
	"strings"
	"testing"

	"filippo.io/age"
)

func TestALostManifestCostsNoFileAndEndsItsChain(t *testing.T) {
	for victim := range 3 {
		for _, missing := range []bool{false, true} {
			f, v := newFixture(t), newVolume(4)
			v.fill("a/first", 10)
			backups := []Backup{f.writeWith(v.change(30), 0), f.writeWith(v.change(1), 0), f.writeWith(v.change(1), 0)}
			if missing {
				f.setAside(backups[victim].ID, manifestSuffix)
			} else {
				f.flip(f.objects(manifestSuffix)[victim], 0)
			}
			f.wantRestore("", "", v.contents())
			if found, err := f.repo.Find(t.Context(), FindOptions{Identities: []age.Identity{f.key}, Pattern: "first"}); err != nil || len(found) == 0 {
				t.Error(found, err)
			}
			if list, _, err := f.repo.ListWithDamage(t.Context()); err != nil || len(list) != 3 {
				t.Error(list, err)
			}
			if found, err := f.repo.Expecting([]string{backups[2].ID}).Verify(t.Context(), VerifyOptions{}); err != nil || len(found) == 0 || !strings.Contains(found[0].Object, backups[victim].ID) {
				t.Error(found, err)
			}
			if base, err := f.repo.Base(t.Context(), backups[0].Recipients); err != nil || base != nil && victim < 2 {
				t.Error(base, err)
			}
		}
	}
}

func TestABackupAfterTheLossOfAllManifestsIsTheNewest(t *testing.T) {
	f, v := newFixture(t), newVolume(4)
	for range 3 {
		f.writeWith(v.later(5, true), 0)
	}
	f.setAside("", manifestSuffix)
	v = newVolume(5)
	v.snapshot = 10
	v.fill("a/new", 10)
	newest := f.writeWith(v.later(0, true), 0) // whose sequence number is 1 again
	f.wantRestore("", "", v.contents())
	f.setAside(newest.ID, manifestSuffix)
	f.wantRestore("", "", v.contents())
}

func TestTheCopyOfAManifestIsVerifiedAndDeletedWithItsBackup(t *testing.T) {
	f, v := newFixture(t), newVolume(4)
	old := f.writeWith(v.change(5), 0)
	name := f.objects(manifestCopySuffix)[0]
	f.flip(name, 0)
	if found, err := f.repo.Verify(t.Context(), VerifyOptions{}); err != nil || len(found) != 1 || found[0].Object != name {
		t.Error(found, err)
	}
	f.writeWith(v.later(1, true), 0)
	f.prune(PruneOptions{Keep: keepNone})
	if left := f.objects(""); slices.ContainsFunc(left, func(name string) bool { return strings.Contains(name, old.ID) }) {
		t.Error(left)
	}
}
