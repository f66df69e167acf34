package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

func newBackupVerifyCmd(g *global) *cobra.Command {
	var so storeOptions
	var id, keyFile string
	c := &cobra.Command{
		Use: "verify [STORE] JOB", Short: "check that the backups of a job are intact",
		Long: `Reads the backups of a job and names every object that is missing or damaged.
Without --key-file it compares checksums. With the private key it also decrypts
and decodes all data. With STORE, it needs no cluster.

` + jobStoreHelp + "\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound),
		Example: `  ashlar backup verify /mnt/backup nightly
  ashlar backup verify /mnt/backup nightly --key-file nightly.key`,
		Args: args(1, 2),
		RunE: func(c *cobra.Command, a []string) error {
			keys, err := g.readBackupKeys(keyFile)
			if err != nil {
				return err
			}
			r, err := so.openRepository(c.Context(), g, a)
			if err != nil {
				return err
			}
			return g.verifyBackups(c.Context(), r, repository.VerifyOptions{ID: id, Identities: keys})
		},
	}
	so.addFlags(c)
	c.Flags().StringVar(&id, "backup", "", "verify only the backup with this ID and those that it depends on")
	c.Flags().StringVar(&keyFile, "key-file", "", "file with the private key")
	return c
}

// readBackupKeys returns no keys if file is empty.
func (g *global) readBackupKeys(file string) (repository.Identities, error) {
	if file == "" {
		return nil, nil
	}
	text, err := g.readTextFile(file, 1<<20)
	if err != nil {
		return nil, err
	}
	return repository.ParseIdentities(text)
}

func (g *global) verifyBackups(ctx context.Context, r *repository.Repository, o repository.VerifyOptions) error {
	var read uint64
	bar := newBar(g, "verifying", 0, true)
	o.Progress = func(p repository.Progress) {
		read = p.Stored
		bar.set(read, 0)
	}
	damage, err := r.Verify(ctx, o)
	bar.done(err)
	switch {
	case err != nil:
		return err
	case read == 0 && len(damage) == 0:
		return errNoBackup()
	case g.json:
		err = printJSON(g.Out, map[string]any{"bytes": read, "damage": append([]repository.Damage{}, damage...)})
	case len(damage) == 0:
		g.sayf("verified %s and found no damage", size(read))
	default:
		t := table.New("object", "problem")
		for _, d := range damage {
			t.Add(d.Object, d.Problem)
		}
		g.printTable(t)
	}
	if len(damage) > 0 {
		return hintf(failf(ashlar.Corrupt, "missing or damaged objects: %d", len(damage)),
			"copy them back from another copy of the store, or make a new full backup with `ashlar backup run JOB --full`")
	}
	return err
}

func errNoBackup() error {
	return hintf(failf(ashlar.NotExist, "the store has no complete backup of this job"), "check the name of the job with `ashlar backup list STORE`")
}
