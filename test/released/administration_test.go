//go:build integration

package released

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/harness"
)

func (c *Cluster) fixture(t *testing.T) *harness.Fixture {
	return &harness.Fixture{Cluster: c.Cluster, T: t, Ctx: t.Context()}
}

func addedDiskStillWorks(t *testing.T, c *Cluster) {
	t.Helper()
	s, err := c.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(s.Disks, func(d report.DiskStatus) bool {
		return d.Path == filepath.Join(c.Dir, addedDisk) && d.State == "ok" && d.Chunks > 0
	}) {
		t.Errorf("the added disk is out of service or empty: %+v", s.Disks)
	}
}

// recoveryKeyStillWorks checks that the stored copy of a metadata backup and a new copy both need the key.
func recoveryKeyStillWorks(t *testing.T, c *Cluster) {
	t.Helper()
	f, fetched := c.fixture(t), filepath.Join(t.TempDir(), "fetched")
	f.Ashlar("metadata", "fetch", "--out", fetched)
	for _, file := range []string{c.encryptedMetadata(), fetched} {
		if _, err := f.Try("metadata", "verify", file); err == nil || !strings.Contains(err.Error(), "--identity") {
			t.Errorf("verifying %s without the key: %v", file, err)
		}
		f.Ashlar("metadata", "verify", file, "--identity", c.recoveryKey())
	}
}

// smbAccountsAreStillRequested checks which users get a Unix account. byDefault means that the stored commit
// also created one for a user who was added without --create-account.
func smbAccountsAreStillRequested(t *testing.T, c *Cluster, byDefault bool) {
	t.Helper()
	out := c.fixture(t).Ashlar("config", "export")
	for user, want := range map[string]bool{"carol": true, "alice": byDefault} {
		if !strings.Contains(out, fmt.Sprintf("name = %q\ncreate_account = %t", user, want)) {
			t.Errorf("want SMB user %s with create_account = %t:\n%s", user, want, out)
		}
	}
}

// backupStillAssignsPools restores a directory whose pool is in the header of the stored backup.
func backupStillAssignsPools(t *testing.T, c *Cluster) {
	t.Helper()
	f := c.fixture(t)
	f.Ashlar("backup", "restore", c.siteStore(), siteJob, "restored:/limited", "--source", "limited:", "--key-file", c.BackupKey())
	if out := f.Ashlar("fs", "info", "restored:/limited/accounts/file"); !strings.Contains(out, "pool: assigned") {
		t.Errorf("the restored file is in another pool:\n%s", out)
	}
}
