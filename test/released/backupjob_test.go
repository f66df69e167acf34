//go:build integration

package released

import (
	"path/filepath"
	"strings"
	"testing"
)

// backupJobStillWorks restores the stored backups, and then extends their chain.
func backupJobStillWorks(t *testing.T, c *Cluster) {
	t.Helper()
	restores := func(names ...string) {
		t.Helper()
		dir := t.TempDir()
		if _, err := c.Run(t.Context(), "backup", "restore", BackedUpVolume, dir, "--local", "--key-file", c.BackupKey()); err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if read(t, filepath.Join(dir, name)) != string(BackedUpData(name)) {
				t.Errorf("the restored file %s differs", name)
			}
		}
	}
	if out, _ := c.Run(t.Context(), "backup", "status", BackedUpVolume); strings.Contains(out, s3Endpoint) { // stored without the proxy
		if _, err := c.Run(t.Context(), "backup", "run", BackedUpVolume); err == nil || !strings.Contains(err.Error(), "an S3 gateway of this cluster") {
			t.Errorf("a backup into the cluster's own bucket: %v", err)
		}
		restores("first", "second")
	}
	store, stop, err := c.ProxyS3()
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	if _, err := c.Run(t.Context(), append([]string{"backup", "set", BackedUpVolume}, store...)...); err != nil {
		t.Fatal(err)
	}
	restores("first", "second")
	if out, err := c.BackUp(t.Context(), "third"); err != nil || !strings.HasPrefix(out, "incremental") {
		t.Fatalf("the job does not extend its chain: %s: %v", out, err)
	}
	restores("first", "second", "third")
	if _, err := c.Run(t.Context(), "backup", "verify", BackedUpVolume, "--key-file", c.BackupKey()); err != nil {
		t.Error(err)
	}
}
