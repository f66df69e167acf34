package cli

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

type listedBackup struct {
	Job string `json:"job"`
	repository.Backup
}

func newBackupListCmd(g *global) *cobra.Command {
	var so storeOptions
	c := &cobra.Command{
		Use: "list [STORE] [JOB]", Short: "list the backups in a store",
		Long: `Lists the complete backups of one job or of all jobs, oldest first. It does not
need the private key. With STORE, it needs no cluster. A single argument is a
store if it contains a slash, and otherwise a job.

` + jobStoreHelp + "\n\n" + exits(exitOK, exitFailed, exitUsage),
		Example: `  ashlar backup list /mnt/backup
  ashlar backup list /mnt/backup nightly -json`,
		Args: args(1, 2),
		RunE: func(c *cobra.Command, a []string) error {
			open, jobs, all := so.open, a[1:], []listedBackup{}
			if len(a) == 1 && job.ValidName(a[0]) {
				open, jobs = so.openOfJob, a
			}
			s, err := open(c.Context(), g, a[0])
			if err != nil {
				return err
			}
			if len(jobs) == 0 {
				if jobs, err = repository.Jobs(c.Context(), s); err != nil {
					return err
				}
			}
			for _, name := range jobs {
				backups, err := repository.Open(s, name).List(c.Context())
				if err != nil {
					return err
				}
				for _, b := range backups {
					all = append(all, listedBackup{name, b})
				}
			}
			return g.printBackups(all)
		},
	}
	so.addFlags(c)
	return c
}

func (g *global) printBackups(all []listedBackup) error {
	if g.json {
		return printJSON(g.Out, all)
	}
	t := table.New("job", "backup", "source", "time", "type", "stored")
	for _, b := range all {
		kind := "incremental"
		if b.Parent == "" {
			kind = "full"
		}
		t.Add(b.Job, b.ID, b.Name, b.Snapshot.Created.Local().Format(time.DateTime), kind, table.Size(b.Stored))
	}
	g.printTable(t)
	return nil
}
