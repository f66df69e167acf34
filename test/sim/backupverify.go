package sim

import (
	"context"
	"path"
	"strings"

	backupjob "github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/store"
)

// The jobs verify one part of their data at a time. In half of the runs, one old backup is damaged. The job
// must report that backup after one rotation at the latest, and must never report another.

const (
	verifyEvery = 3 // seconds
	verifyParts = 3
)

// damagedStore changes the segments of one backup when they are read.
type damagedStore struct {
	store.Store
	prefix string
}

func (s damagedStore) Read(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	b, err := s.Store.Read(ctx, name, offset, length)
	if len(b) > 0 && strings.HasPrefix(name, s.prefix) && path.Ext(name) == ".segment" {
		b[0]++
	}
	return b, err
}

// damagedBackup returns the prefix of the damaged backup's objects, or false if the run has none.
func (c *Cluster) damagedBackup() (string, bool) {
	return oldBackupPrefix(oldBackups - 1), c.conf.dice("damaged backup").IntN(2) == 0
}

// backupJobStore returns the store as the jobs see it.
func (c *Cluster) backupJobStore() store.Store {
	if prefix, ok := c.damagedBackup(); ok {
		return damagedStore{&c.backupStore, prefix}
	}
	return &c.backupStore
}

func (w *worker) checkVerification(status backupjob.Status) {
	prefix, damaged := w.c.damagedBackup()
	for _, d := range status.Damage {
		if !damaged || !strings.HasPrefix(d.Object, prefix) {
			w.wrong("job %s reports damage of an intact backup: %v", status.Name, &d)
		}
	}
	if damaged && !status.Site && status.PartsVerified >= verifyParts && len(status.Damage) == 0 {
		w.wrong("%d verifications of %d parts have not reported the damaged backup %s", status.PartsVerified, verifyParts, prefix)
	}
}
