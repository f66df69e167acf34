package backupcmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
)

type listedBackup struct {
	Job string `json:"job"`
	repository.Backup
}

func newBackupListCmd(inv *command.Invocation) *cobra.Command {
	var so StoreOptions
	var sources bool
	var id string
	c := &cobra.Command{
		Use: "list [STORE] [JOB]", Short: "list the backups in a store",
		Long: `Lists complete backups by job, then oldest first. Give STORE, JOB or both. It
needs no private key, and with STORE no cluster. A single argument is a store
unless it is a valid job name. A backup with only damaged manifests causes a
warning. STORE is as for restore.

With --sources, it lists each volume and image of the site backups instead, even
if it was deleted since, with the newest backup that has it.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar backup list /mnt/backup
  ashlar backup list /mnt/backup nightly -json`,
		Args: command.Args(1, 2),
		RunE: func(c *cobra.Command, a []string) error {
			repositories, err := so.openListed(c.Context(), inv, a)
			if err != nil {
				return err
			}
			all := []listedBackup{}
			for _, name := range slices.Sorted(maps.Keys(repositories)) {
				backups, damage, err := repositories[name].ListWithDamage(c.Context())
				if err != nil {
					return err
				}
				for _, b := range backups {
					if id == "" || id == b.ID {
						all = append(all, listedBackup{name, b})
					}
				}
				for _, d := range damage {
					fmt.Fprintf(inv.Err, "warning: %s; it is not listed, and cannot be restored\n", ashlar.Printable(d.Error()))
				}
			}
			switch {
			case id != "" && len(all) == 0:
				return command.Failf(ashlar.NotExist, "the store has no backup %s", id)
			case sources:
				return printBackupSources(inv, all)
			}
			return printBackups(inv, all)
		},
	}
	so.addFlags(inv, c)
	c.Flags().BoolVar(&sources, "sources", false, "list the volumes and images in the site backups")
	c.Flags().StringVar(&id, "backup", "", "list only the backup with this ID")
	return c
}

// openListed opens the jobs that the arguments [STORE] [JOB] select, by name.
func (o *StoreOptions) openListed(ctx context.Context, inv *command.Invocation, a []string) (map[string]*repository.Repository, error) {
	if len(a) == 2 || job.ValidName(a[0]) {
		r, err := o.openRepository(ctx, inv, a)
		return map[string]*repository.Repository{a[len(a)-1]: r}, err
	}
	s, err := o.open(inv, a[0])
	if err != nil {
		return nil, err
	}
	jobs, err := repository.Jobs(ctx, s)
	all := map[string]*repository.Repository{}
	for _, name := range jobs {
		all[name] = repository.Open(s, name)
	}
	return all, err
}

func printBackups(inv *command.Invocation, all []listedBackup) error {
	if inv.JSON {
		return command.PrintJSON(inv.Out, all)
	}
	t := table.New("job", "backup", "source", "time", "type", "stored", "notes")
	for _, b := range all {
		kind := "incremental"
		if b.Site {
			kind = "site"
		} else if b.Parent == "" {
			kind = "full"
		}
		var keptAs string
		if b.Protected {
			keptAs = job.KeptProtected
		}
		t.Add(b.Job, b.ID, b.Name, b.Snapshot.Created.Local().Format(time.DateTime), kind, table.Size(b.Stored), backupNotes(keptAs, b.Archived, b.LacksData()))
	}
	inv.PrintTable(t)
	return nil
}

// listedSource is a volume or image of a site job, with the newest site backup that has it.
type listedSource struct {
	Job    string    `json:"job"`
	Source string    `json:"source"`
	Backup string    `json:"backup"`
	Taken  time.Time `json:"taken"`
}

// printBackupSources takes the backups of each job oldest first.
func printBackupSources(inv *command.Invocation, all []listedBackup) error {
	newest := map[[2]string]listedSource{}
	for _, b := range all {
		for _, m := range b.Members {
			if m.Backup != "" {
				newest[[2]string{b.Job, m.Name}] = listedSource{b.Job, m.Name, b.ID, m.Taken}
			}
		}
	}
	sources := slices.AppendSeq([]listedSource{}, maps.Values(newest))
	slices.SortFunc(sources, func(a, b listedSource) int { return cmp.Or(cmp.Compare(a.Job, b.Job), cmp.Compare(a.Source, b.Source)) })
	if inv.JSON {
		return command.PrintJSON(inv.Out, sources)
	}
	t := table.New("job", "source", "backup", "time")
	for _, s := range sources {
		t.Add(s.Job, s.Source, s.Backup, field.FormatTime(s.Taken))
	}
	inv.PrintTable(t)
	return nil
}
