package cli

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
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

func newBackupStatusCmd(g *global) *cobra.Command {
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
		Args: args(0, 1), ValidArgsFunction: g.completeBackupJobs,
		RunE: func(c *cobra.Command, a []string) error {
			return g.admin(func(conn *admin.Conn) error {
				if len(a) == 1 && !onlyUncovered {
					return g.showBackupJob(c.Context(), conn, a[0])
				}
				return g.showBackupJobs(c.Context(), conn, onlyUncovered)
			})
		},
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

func (g *global) showBackupJobs(ctx context.Context, a *admin.Conn, onlyUncovered bool) error {
	all, err := job.List(ctx, a, time.Now())
	if err != nil {
		return err
	}
	for i := range all {
		g.hideFileNames(&all[i].State)
	}
	uncovered, err := job.Uncovered(ctx, a, all)
	switch {
	case onlyUncovered && err != nil:
		return err
	case onlyUncovered:
		return g.printUncovered(uncovered)
	case err != nil:
		uncovered = nil
		fmt.Fprintf(g.Err, "warning: cannot list the volumes and images that no job backs up: %v\n", err)
	}
	if g.json {
		listed := make([]listedJob, len(all))
		for i, s := range all {
			listed[i] = listedJob{s, uncovered}
		}
		return printJSON(g.Out, listed)
	}
	g.printBackupJobs(all)
	for _, s := range all {
		for _, w := range s.Warnings {
			g.sayf("warning: %s: %s", s.Name, w)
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
		g.sayf("not backed up: %s", strings.Join(names, " "))
	}
	return nil
}

// causeForAdmins replaces a message that may name a file.
const causeForAdmins = "an admin can see the cause"

// hideFileNames removes the messages that may name files, if the user may not see those.
func (g *global) hideFileNames(s *job.State) {
	if !g.hidesFileNames() {
		return
	}
	for _, text := range []*string{&s.Backup.Error, &s.Verify.Error} {
		if *text != "" {
			*text = causeForAdmins
		}
	}
	if len(s.Warnings) > 0 {
		s.Warnings = []string{"the last backup has omitted data or found damage; " + causeForAdmins}
	}
}

func (g *global) printUncovered(all []job.Source) error {
	if g.json {
		return printJSON(g.Out, all)
	}
	t := table.New("source")
	for _, s := range all {
		t.Add(s.String())
	}
	g.printTable(t)
	return nil
}

// sourceText writes the source of a job as "backup add" reads it.
func sourceText(s *job.Settings) string {
	if s.Site {
		return job.SiteSource
	}
	return cmp.Or(s.Image, s.Volume+":")
}

// keepText describes the retention of a job.
func keepText(s *job.Settings) string {
	text := spanText(s.Keep)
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

func (g *global) printBackupJobs(all []job.Status) {
	t := table.New("job", "source", "store", "every", "keep", "backups", "stored", "last", "state")
	for _, s := range all {
		if s.Corrupt {
			t.Add(s.Name, "", "", "", "", "", "", "", table.StateOf(s.Health))
			continue
		}
		t.Add(table.Ref(table.Backup, s.Name), sourceText(&s.Settings), s.Location, timesText(s.Schedule()), table.Seconds(float64(s.Keep), keepText(&s.Settings)),
			s.Kept, table.Size(s.Stored), localTime(s.Last.Taken), table.StateOf(s.Health))
	}
	g.printTable(t)
	for _, s := range all {
		if p := s.Backup.Progress; s.Backup.Running(time.Now()) {
			g.sayf("%s: node %s has read %d files and %s of data, and has stored %s", s.Name, s.Backup.Node, p.Files, size(p.Bytes), size(p.Stored))
		}
		if p := s.Verify.Progress; s.Verify.Running(time.Now()) {
			g.sayf("%s: node %s has verified %s of %s", s.Name, s.Verify.Node, size(p.Stored), size(s.Stored))
		}
		for _, t := range []*job.TaskState{&s.Backup, &s.Verify} {
			if t.Retrying != "" && t.Running(time.Now()) {
				g.sayf("%s: %s", s.Name, ashlar.Printable(t.Retrying))
			}
		}
		g.warnOfForeignBackup(s.Name, &s.State)
		for _, r := range health.BackupRisks(&s) {
			g.sayf("%s\n  next: %s", r.What, r.Next)
		}
	}
}

func (g *global) showBackupJob(ctx context.Context, a *admin.Conn, name string) error {
	s, backups, err := job.Describe(ctx, a, name, time.Now())
	if err != nil {
		return err
	}
	if g.hideFileNames(&s.State); g.json {
		return printJSON(g.Out, struct {
			job.Status
			Backups []job.Entry `json:"backups"`
		}{s, backups})
	}
	g.printBackupJobs([]job.Status{s})
	g.sayBackupWarnings(&s.State)
	if e := s.Edited; e.Error != "" {
		g.sayf("the last request to %s a backup failed: %s", e.Action, ashlar.Printable(e.Error))
	}
	for _, d := range s.Damage {
		g.sayf("%v", &d)
	}
	g.sayf("")
	g.printTable(backupSettingsTable(&s))
	if len(backups) > 0 {
		t := table.New("backup", "time", "type", "files", "data", "stored", "notes").WithHidden("unprotected", "protected")
		for _, b := range slices.Backward(backups) {
			unprotected, protected := b.ID, ""
			if strings.Contains(b.KeptAs, job.KeptProtected) {
				unprotected, protected = "", b.ID
			}
			t.Add(b.ID, localTime(b.Taken), backupType(b), b.Files, table.Size(b.Bytes), table.Size(b.Stored), backupNotes(b.KeptAs, b.Archived, b.LacksData), unprotected, protected)
		}
		g.sayf("")
		g.printTable(t)
	}
	return nil
}

// backupNotes says why a backup is kept, and what hinders its restore.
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
	t.Add("next backup", localTime(s.Next))
	t.Add("last verified", localTime(s.Verified))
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
			t.Add([]string{"full backup every", "verify every", "grace"}[i], spanText(seconds))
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

func (g *global) sayBackupWarnings(s *job.State) {
	for _, w := range s.Warnings {
		g.sayf("warning: %s", w)
	}
}

func (g *global) warnOfForeignBackup(name string, s *job.State) {
	if s.Foreign != "" {
		fmt.Fprintf(g.Err, "warning: job %s has found backup %s of another source under its name in the store; "+
			"if another cluster still writes there, give one of the two jobs another name or store\n", name, ashlar.Printable(s.Foreign))
	}
}

func (g *global) warnOfArchive(name string, s *job.State) {
	if s.Archived != "" {
		fmt.Fprintf(g.Err, "warning: backup %s is in an archive storage class, so it cannot be restored directly; see `ashlar backup status %s`\n", ashlar.Printable(s.Archived), name)
	}
}

func (g *global) completeBackupJobs(c *cobra.Command, a []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), completeTimeout)
	defer cancel()
	if len(a) == 0 {
		_ = g.admin(func(a *admin.Conn) error { // without an answer there is nothing to offer
			all, err := job.List(ctx, a, time.Now())
			for _, s := range all {
				names = append(names, s.Name)
			}
			return err
		})
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}
