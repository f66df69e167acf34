//go:build integration

package released

import (
	"path/filepath"
	"strings"
	"testing"
)

// siteBackupStillWorks compares the stored configuration with the cluster, restores the stored clone, and
// verifies the site backup. [Cluster.List] covers the imported bucket.
func siteBackupStillWorks(t *testing.T, c *Cluster) {
	t.Helper()
	run := func(args ...string) string {
		t.Helper()
		out, err := c.Run(t.Context(), args...)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	if out := run("config", "apply", c.siteFile(), "--dry-run", "-json"); !strings.Contains(out, `"changed": false`) {
		t.Errorf("the stored configuration differs from the cluster: %s", out)
	}
	dir := t.TempDir()
	run("backup", "restore", c.siteStore(), siteJob, dir, "--source", clonesVolume+":", "--local", "--key-file", c.BackupKey())
	for _, name := range []string{"original", "clone"} {
		if read(t, filepath.Join(dir, name)) != string(clonedData()) {
			t.Errorf("the restored file %s differs", name)
		}
	}
	if out := run("backup", "status", "--uncovered", "-json"); strings.TrimSpace(out) != "[]" {
		t.Errorf("the site job no longer covers everything: %s", out)
	}
	run("backup", "verify", c.siteStore(), siteJob, "--key-file", c.BackupKey())
}
