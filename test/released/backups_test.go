package released

import (
	"encoding/json"
	"path/filepath"
	"testing"

	"github.com/ashlarfs/ashlar/report"
)

// backupsStillWork checks the metadata backups and scrub records of a cluster that was stored with them.
func backupsStillWork(t *testing.T, c *Cluster, files []string) {
	t.Helper()
	for _, file := range files {
		if _, err := c.Run(t.Context(), "metadata", "verify", file); err != nil {
			t.Error(err)
		}
	}
	out, err := c.Run(t.Context(), "status", "-json")
	var s report.Status
	if err == nil {
		err = json.Unmarshal([]byte(out), &s)
	}
	if err != nil {
		t.Fatal(err)
	}
	const day = 24 * 60 * 60
	if s.Scrub.Every != 200*day || s.Scrub.Bandwidth != 8<<20 || s.Disks[0].LastScrub.IsZero() {
		t.Errorf("the scrub has the settings %+v, and disk 1 was last scrubbed at %v", s.Scrub, s.Disks[0].LastScrub)
	}
	if b := s.MetadataBackup; b.Interval != 300*day || b.Keep != 17 || b.Last == "" {
		t.Errorf("the metadata backups have the state %+v", b)
	}
}

// storedBackups returns the metadata backups in an unpacked cluster.
func storedBackups(t *testing.T, dir string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "cluster", "n?", "disk", "metadata-backups", "*.ashlar-metadata"))
	if err != nil {
		t.Fatal(err)
	}
	return files
}
