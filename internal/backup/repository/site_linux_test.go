package repository

import (
	"fmt"
	"slices"
	"testing"

	"filippo.io/age"

	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

func (f *fixture) pruneMember(o MemberPruneOptions, referenced ...string) (empty bool) {
	f.Helper()
	o.Key, o.References.backups = "key", map[string]bool{}
	for _, id := range referenced {
		o.References.backups["key/"+id] = true
	}
	_, empty, err := f.repo.PruneMember(f.Context(), o)
	check(f, err)
	return empty
}

func TestAMemberKeepsTheBackupsThatASiteBackupMayNeed(t *testing.T) {
	f := newFixture(t)
	ids, want := twoChains(f)
	f.pruneMember(MemberPruneOptions{})
	f.wantBackups(ids...)
	f.pruneMember(MemberPruneOptions{}, ids[0])
	f.wantBackups(ids...)
	f.pruneMember(MemberPruneOptions{References: References{unreadable: []string{timeOfID(ids[3])}}}, ids[3])
	f.wantBackups(ids...)
	f.pruneMember(MemberPruneOptions{}, ids[1], ids[3])
	f.wantBackups(ids[0], ids[1], ids[3])
	f.wantRestore(ids[1], "", want)
}

func TestADeletedMemberLosesItsBackupsOnlyAfterItsLastSiteBackup(t *testing.T) {
	f := newFixture(t)
	ids, _ := twoChains(f)
	if f.pruneMember(MemberPruneOptions{Gone: true}, ids[3]) {
		t.Fatal("a referenced member was emptied")
	}
	if f.pruneMember(MemberPruneOptions{Gone: true, References: References{unreadable: []string{timeOfID(ids[3])}}}) {
		t.Fatal("a member was emptied although a site backup is unreadable")
	}
	f.wantBackups(ids[3])
	if !f.pruneMember(MemberPruneOptions{Gone: true}) {
		t.Fatal("the member was not emptied")
	}
	f.wantBackups()
}

func TestFindNamesTheNewestSiteBackupOfEachVersion(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	site := f.repo
	f.repo = site.Member("key")
	v.fill("a/file", 10)
	var sites []string
	for n, listed := range []bool{true, true, false, false, true} {
		if n >= 3 {
			v.write(v.last, 10*n)
		}
		o := f.options()
		o.Site, o.Members = true, []Member{{Name: "main:", Key: "key", Backup: f.write(v.change(0)).ID}}
		if listed {
			b, err := site.Write(t.Context(), &records{header: stream.Header{Image: true, To: stream.Snapshot{ID: fmt.Sprint(n)}}}, o)
			check(t, err)
			sites = append(sites, b.ID)
		}
	}
	found, err := site.FindInMember(t.Context(), "main:", FindOptions{Identities: []age.Identity{f.key}, Pattern: "file"})
	check(t, err)
	var got []string
	for _, version := range found {
		got = append(got, version.Site)
	}
	if want := []string{sites[1], "", sites[2]}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
