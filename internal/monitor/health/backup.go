package health

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func checkBackupJobs(ctx context.Context, c *admin.Conn, r *Report) (problems []wire.Problem, err error) {
	r.BackupJobs, err = job.List(ctx, c, time.Now())
	for i := range r.BackupJobs {
		problems = append(problems, BackupProblems(&r.BackupJobs[i])...)
	}
	return problems, err
}

// BackupProblems returns the problems of a backup job. The data in the cluster is not at risk, so they are warnings.
func BackupProblems(s *job.Status) (out []wire.Problem) {
	name := ashlar.Printable(s.Name)
	add := func(kind, what, advice string) {
		out = append(out, wire.Problem{Severity: "warning", Kind: kind, Subject: name, What: what, Next: advice})
	}
	if what := s.Failure(); what != "" {
		add(wire.ProblemBackupJobFailed, what, backupFailureAdvice(s, name))
	}
	if s.NeedsFull && len(s.Damage) > 0 {
		add(wire.ProblemBackupJobDamaged, fmt.Sprintf("backup job %s: %s", name, ashlar.Printable(s.Damage[0].Error())),
			"check the storage of "+ashlar.Printable(s.Location)+", and take a full backup: ashlar backup run "+name+" --full")
	}
	if s.Archived != "" && !s.NeedsFull {
		add(wire.ProblemBackupJobDamaged, fmt.Sprintf("backup job %s: the newest backup cannot be restored directly, because backup %s is in an archive storage class", name, ashlar.Printable(s.Archived)),
			"remove the bucket's lifecycle rule that archives objects, and take a full backup: ashlar backup run "+name+" --full")
	}
	if s.Last.LacksData && !s.NeedsFull && s.Archived == "" {
		add(wire.ProblemBackupJobDamaged, fmt.Sprintf("backup job %s: the newest backup lacks data that the cluster could not read", name),
			"repair, restore or delete the files that `ashlar backup status "+name+"` names, and take a backup: ashlar backup run "+name)
	}
	if s.Overdue {
		add(wire.ProblemBackupJobOverdue, fmt.Sprintf("backup job %s is overdue: the backup that was due at %s is not complete", name, s.Next.Local().Format(time.DateTime)),
			backupOverdueAdvice(s, name))
	}
	return out
}

func backupFailureAdvice(s *job.Status, name string) string {
	switch {
	case s.Corrupt:
		return "remove the job, which keeps its backups, and then add it again; to remove it: ashlar backup remove " + name
	case s.StoreCheck.Refusal != "":
		return "add a job with a store outside the cluster, and then remove this one: ashlar backup remove " + name
	case s.Cleanup != "" && s.Backup.Error != "":
		return "allow the job to delete; it retries the deletion and continues its backups; to retry now with a new backup: ashlar backup run " + name
	case s.Backup.Error == "":
		return "remove the cause, and repeat the verification: ashlar backup run " + name + " --verify"
	}
	return "remove the cause, and retry the backup: ashlar backup run " + name
}

func backupOverdueAdvice(s *job.Status, name string) string {
	switch {
	case s.Backup.Running(time.Now()):
		return "wait for the running backup; if backups always take this long, raise the job's --bandwidth or --grace; for the progress: ashlar backup status " + name
	case len(s.Nodes) > 0 && s.Backup.Error == "":
		return "start node " + strings.Join(s.Nodes, " or ") + ", or move the job to another node that can reach the store: ashlar backup set " + name + " --node NODE"
	}
	return "resolve any other problem, and start the backup: ashlar backup run " + name
}
