package repository

import "testing"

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
