package backupcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/snapshotcmd"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
)

func newBackupStatusCmd(inv *command.Invocation) *cobra.Command {
	var onlyUncovered bool
	c := &cobra.Command{
		Use: "status [JOB]", Short: "show the backup jobs and their progress, or one job and its backups",
		Long: `Lists the backup jobs. With JOB, it also shows the job's settings and up to 200
backups. It asks only the cluster. "ashlar backup list" reads the store.

LAST is the time of the snapshot in the newest backup. STATE is one of:

  ok       The job is up to date.
  due      A backup waits for a node.
  running  A backup is in progress.
  overdue  A backup has been due for longer than the job's --grace.
  damaged  A backup is damaged, missing or archived, with no full backup since.
           Or the newest backup lacks data that the cluster could not read.
  failed   The last backup or verification failed and will be retried, or the
           job's record is corrupt.` + backupJobExits,
		Example: `  ashlar backup status
  ashlar backup status nightly -json`,
		Args: command.Args(0, 1), ValidArgsFunction: CompleteBackupJobs(inv),
		RunE: inv.RunAdmin(func(ctx context.Context, conn *admin.Conn, a []string) error {
			if len(a) == 1 && !onlyUncovered {
				return showBackupJob(ctx, inv, conn, a[0])
			}
			return showBackupJobs(ctx, inv, conn, onlyUncovered)
		}),
	}
	c.Flags().BoolVar(&onlyUncovered, "uncovered", false, "list the volumes and images that no job backs up")
	return c
}

// uncoveredShown is how many volumes and images without a job the list of jobs names.
const uncoveredShown = 10

// listedJob is an element of the JSON list of jobs. That list is an array, so each element repeats the cluster's uncovered data.
type listedJob struct {
	job.Status
	Uncovered []job.Source `json:"uncovered"`
}

func showBackupJobs(ctx context.Context, inv *command.Invocation, a *admin.Conn, onlyUncovered bool) error {
	all, err := job.List(ctx, a, time.Now())
	if err != nil {
		return err
	}
	for i := range all {
		hideFileNames(inv, &all[i].State)
	}
	uncovered, err := job.Uncovered(ctx, a, all)
	switch {
	case onlyUncovered && err != nil:
		return err
	case onlyUncovered:
		return printUncovered(inv, uncovered)
	case err != nil:
		uncovered = nil
		fmt.Fprintf(inv.Err, "warning: cannot list the volumes and images that no job backs up: %v\n", err)
	}
	if inv.JSON {
		listed := make([]listedJob, len(all))
		for i, s := range all {
			listed[i] = listedJob{s, uncovered}
		}
		return command.PrintJSON(inv.Out, listed)
	}
	printBackupJobs(inv, all)
	for _, s := range all {
		for _, w := range s.Warnings {
			inv.Sayf("warning: %s: %s", s.Name, w)
		}
	}
	var names []string
	for _, s := range uncovered[:min(len(uncovered), uncoveredShown)] {
		names = append(names, s.String())
	}
	if more := len(uncovered) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("and %d more (see --uncovered)", more))
	}
	if len(names) > 0 {
		inv.Sayf("not backed up: %s", strings.Join(names, " "))
	}
	return nil
}

// hideFileNames removes the messages that may name files, if the user may not see those.
func hideFileNames(inv *command.Invocation, s *job.State) {
	if !inv.HidesFileNames() {
		return
	}
	for _, text := range []*string{&s.Backup.Error, &s.Verify.Error} {
		if *text != "" {
			*text = command.CauseForAdmins
		}
	}
	if len(s.Warnings) > 0 {
		s.Warnings = []string{"the last backup has omitted data or found damage; " + command.CauseForAdmins}
	}
}

func printUncovered(inv *command.Invocation, all []job.Source) error {
	if inv.JSON {
		return command.PrintJSON(inv.Out, all)
	}
	t := table.New("source")
	for _, s := range all {
		t.Add(s.String())
	}
	inv.PrintTable(t)
	return nil
}

// SourceText writes the source of a job as "backup add" reads it.
func SourceText(s *job.Settings) string {
	if s.Site {
		return job.SiteSource
	}
	return cmp.Or(s.Image, s.Volume+":")
}

// keepText describes the retention of a job.
func keepText(s *job.Settings) string {
	text := command.SpanText(s.Keep)
	for i, n := range []int{s.KeepDaily, s.KeepWeekly, s.KeepMonthly} {
		if n > 0 {
			text += fmt.Sprintf(" + %d %s", n, []string{job.KeptDaily, job.KeptWeekly, job.KeptMonthly}[i])
		}
	}
	return text
}

func backupType(e job.Entry) string {
	if e.Full {
		return "full"
	}
	return "incremental"
}

func printBackupJobs(inv *command.Invocation, all []job.Status) {
	t := table.New("job", "source", "store", "every", "keep", "backups", "stored", "last", "state")
	for _, s := range all {
		if s.Corrupt {
			t.Add(s.Name, "", "", "", "", "", "", "", table.StateOf(s.Health))
			continue
		}
		t.Add(table.Ref(table.Backup, s.Name), SourceText(&s.Settings), s.Location, snapshotcmd.TimesText(s.Schedule()), table.Seconds(float64(s.Keep), keepText(&s.Settings)),
			s.Kept, table.Size(s.Stored), field.FormatTime(s.Last.Taken), table.StateOf(s.Health))
	}
	inv.PrintTable(t)
	for _, s := range all {
		if p := s.Backup.Progress; s.Backup.Running(time.Now()) {
			inv.Sayf("%s: node %s has read %d files and %s of data, and has stored %s", s.Name, s.Backup.Node, p.Files, config.FormatSize(p.Bytes), config.FormatSize(p.Stored))
		}
		if p := s.Verify.Progress; s.Verify.Running(time.Now()) {
			inv.Sayf("%s: node %s has verified %s of %s", s.Name, s.Verify.Node, config.FormatSize(p.Stored), config.FormatSize(s.Stored))
		}
		for _, t := range []*job.TaskState{&s.Backup, &s.Verify} {
			if t.Retrying != "" && t.Running(time.Now()) {
				inv.Sayf("%s: %s", s.Name, ashlar.Printable(t.Retrying))
			}
		}
		warnOfForeignBackup(inv, s.Name, &s.State)
		for _, r := range health.BackupProblems(&s) {
			inv.Sayf("%s\n  next: %s", r.What, r.Next)
		}
	}
}

func showBackupJob(ctx context.Context, inv *command.Invocation, a *admin.Conn, name string) error {
	s, backups, err := job.Describe(ctx, a, name, time.Now())
	if err != nil {
		return err
	}
	if hideFileNames(inv, &s.State); inv.JSON {
		return command.PrintJSON(inv.Out, struct {
			job.Status
			Backups []job.Entry `json:"backups"`
		}{s, backups})
	}
	printBackupJobs(inv, []job.Status{s})
	sayBackupWarnings(inv, &s.State)
	if e := s.Edited; e.Error != "" {
		inv.Sayf("the last request to %s a backup failed: %s", e.Action, ashlar.Printable(e.Error))
	}
	for _, d := range s.Damage {
		inv.Sayf("%v", &d)
	}
	inv.Sayf("")
	inv.PrintTable(backupSettingsTable(&s))
	if len(backups) > 0 {
		t := table.New("backup", "time", "type", "files", "data", "stored", "notes").WithHidden("unprotected", "protected")
		for _, b := range slices.Backward(backups) {
			unprotected, protected := b.ID, ""
			if strings.Contains(b.KeptAs, job.KeptProtected) {
				unprotected, protected = "", b.ID
			}
			t.Add(b.ID, field.FormatTime(b.Taken), backupType(b), b.Files, table.Size(b.Bytes), table.Size(b.Stored), backupNotes(b.KeptAs, b.Archived, b.LacksData), unprotected, protected)
		}
		inv.Sayf("")
		inv.PrintTable(t)
	}
	return nil
}

// backupNotes describes why a backup is kept, and the obstacles to its restore.
func backupNotes(keptAs string, archived, lacksData bool) string {
	if archived {
		keptAs += ", archived"
	}
	if lacksData {
		keptAs += ", lacks data"
	}
	return strings.TrimPrefix(keptAs, ", ")
}

// backupSettingsTable has only text, because the console right-aligns a column that has a number.
func backupSettingsTable(s *job.Status) *table.Table {
	t := table.New("setting", "value")
	t.Add("next backup", field.FormatTime(s.Next))
	t.Add("last verified", field.FormatTime(s.Verified))
	t.Add("nodes", cmp.Or(strings.Join(s.Nodes, ", "), "any"))
	if s.Site {
		t.Add("volumes and images", fmt.Sprint(s.Members.Count))
	}
	if s.IsS3() {
		t.Add("endpoint", s.Endpoint)
		t.Add("access key", s.AccessKey)
	}
	if s.Region != "" {
		t.Add("region", s.Region)
	}
	if s.Bandwidth > 0 {
		t.Add("bandwidth", table.Rate(s.Bandwidth).Text)
	}
	for i, seconds := range []int64{s.FullEvery, s.VerifyEvery, s.Grace} {
		if seconds > 0 {
			t.Add([]string{"full backup every", "verify every", "grace"}[i], command.SpanText(seconds))
		}
	}
	if s.VerifyParts > 0 {
		t.Add("verify parts", fmt.Sprint(s.VerifyParts))
	}
	for _, pattern := range s.Exclude {
		t.Add("exclude", pattern)
	}
	for _, key := range s.PublicKeys {
		t.Add("public key", fmt.Sprintf("%.64s", key)) // a post-quantum key has 2,000 characters
	}
	return t
}

func sayBackupWarnings(inv *command.Invocation, s *job.State) {
	for _, w := range s.Warnings {
		inv.Sayf("warning: %s", w)
	}
}

func warnOfForeignBackup(inv *command.Invocation, name string, s *job.State) {
	if s.Foreign != "" {
		fmt.Fprintf(inv.Err, "warning: job %s has found backup %s of another source under its name in the store; "+
			"if another cluster still writes there, give one of the two jobs another name or store\n", name, ashlar.Printable(s.Foreign))
	}
}

func warnOfArchive(inv *command.Invocation, name string, s *job.State) {
	if s.Archived != "" {
		fmt.Fprintf(inv.Err, "warning: backup %s is in an archive storage class, so it cannot be restored directly; see `ashlar backup status %s`\n", ashlar.Printable(s.Archived), name)
	}
}

// CompleteBackupJobs offers the names of the backup jobs.
func CompleteBackupJobs(inv *command.Invocation) cobra.CompletionFunc {
	return inv.CompleteFirst(func(ctx context.Context, conn *admin.Conn) (names []string, err error) {
		all, err := job.List(ctx, conn, time.Now())
		for _, s := range all {
			names = append(names, s.Name)
		}
		return names, err
	})
}
