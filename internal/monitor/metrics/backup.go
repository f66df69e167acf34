package metrics

import (
	"time"

	"github.com/ashlarfs/ashlar/internal/backup/job"
)

var (
	backupJobTime     = ofCluster.gauge("ashlar_backup_timestamp_seconds", "Time of the snapshot in the backup job's newest complete backup. Absent if there is none.", "name")
	backupJobDuration = ofCluster.gauge("ashlar_backup_duration_seconds", "Time from the snapshot to the completion of the job's newest backup.", "name")
	backupJobSize     = ofCluster.gauge("ashlar_backup_last_bytes", "Size of the job's newest backup in the store.", "name")
	backupJobStored   = ofCluster.gauge("ashlar_backup_stored_bytes", "Size of all the job's backups in the store.", "name")
	backupJobKept     = ofCluster.gauge("ashlar_backups", "Number of the job's backups in the store.", "name")
	backupJobRunning  = ofCluster.gauge("ashlar_backup_running", "1 while a backup of the job runs.", "name")
	backupJobFailed   = ofCluster.gauge("ashlar_backup_failed", "1 if the job's last backup or verification failed.", "name")
	backupJobOverdue  = ofCluster.gauge("ashlar_backup_overdue", "1 if a backup of the job is overdue.", "name")
	backupJobDamaged  = ofCluster.gauge("ashlar_backup_damaged", "1 from the discovery of a damaged backup until the next full backup completes or no damage remains, and while the newest backup needs archived objects.", "name")
	backupJobVerified = ofCluster.gauge("ashlar_backup_verified_timestamp_seconds", "End of the job's last completed verification. Absent if there is none.", "name")
)

func (s *scrape) backupJobs(jobs []job.Status) {
	for _, j := range jobs {
		s.flag(backupJobRunning, j.Backup.Running(time.Now()), j.Name)
		s.flag(backupJobFailed, j.Health == job.Failed, j.Name)
		s.flag(backupJobOverdue, j.Overdue, j.Name)
		s.flag(backupJobDamaged, j.NeedsFull || j.Archived != "", j.Name)
		s.add(backupJobKept, float64(j.Kept), j.Name)
		s.count(backupJobStored, j.Stored, j.Name)
		if j.Last.ID != "" {
			s.add(backupJobTime, float64(j.Last.Taken.Unix()), j.Name)
			s.add(backupJobDuration, j.Last.Finished.Sub(j.Last.Taken).Seconds(), j.Name)
			s.count(backupJobSize, j.Last.Stored, j.Name)
		}
		if !j.Verified.IsZero() {
			s.add(backupJobVerified, float64(j.Verified.Unix()), j.Name)
		}
	}
}
