package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newBackupVerifyCmd(inv *command.Invocation) *cobra.Command {
	var so StoreOptions
	var id, keyFile string
	c := &cobra.Command{
		Use: "verify [STORE] JOB", Short: "check that the backups of a job are intact",
		Long: `Reads the backups of a job and names every object that is missing or damaged.
Without --key-file it compares checksums. With the private key it also decrypts
and decodes all data. With STORE, it needs no cluster.

A key file may hold several keys, one on each line. If some backups need another
key, the command compares their checksums, verifies all other backups, lists
the backups that it could not decrypt, and fails.

STORE is as for restore. Without STORE, a prematurely deleted backup counts as
damage.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar backup verify /mnt/backup nightly
  ashlar backup verify /mnt/backup nightly --key-file nightly.key`,
		Args: command.Args(1, 2),
		RunE: func(c *cobra.Command, a []string) error {
			keys, err := readBackupKeys(inv, keyFile)
			if err != nil {
				return err
			}
			r, err := so.openRepository(c.Context(), inv, a)
			if err != nil {
				return err
			}
			return verifyBackups(c.Context(), inv, r, repository.VerifyOptions{ID: id, Identities: keys})
		},
	}
	so.addFlags(inv, c)
	c.Flags().StringVar(&id, "backup", "", "verify only the backup with this ID and those that it depends on")
	c.Flags().StringVar(&keyFile, "key-file", "", "file with the private key")
	return c
}

// readBackupKeys returns no keys if file is empty.
func readBackupKeys(inv *command.Invocation, file string) (repository.Identities, error) {
	if file == "" {
		return nil, nil
	}
	text, err := inv.ReadTextFile(file, 1<<20)
	if err != nil {
		return nil, err
	}
	return repository.ParseIdentities(text)
}

func verifyBackups(ctx context.Context, inv *command.Invocation, r *repository.Repository, o repository.VerifyOptions) error {
	var read uint64
	bar := command.NewBar(inv, "verifying", 0, true)
	o.Progress = func(p repository.Progress) {
		read = p.Stored
		bar.Set(read, 0)
	}
	damage, err := r.VerifyWithMembers(ctx, o)
	bar.Done(err)
	keyErr, needKey := errors.AsType[*repository.KeyError](err)
	if err != nil && !needKey {
		return err
	}
	if o.ID == "" && len(r.Expected()) == 0 { // otherwise the cluster knows which backups are complete
		missing, incomplete, err := r.WithoutManifest(ctx)
		if err != nil {
			return err
		}
		damage = append(damage, slices.DeleteFunc(missing, func(m repository.Damage) bool {
			return slices.ContainsFunc(damage, func(d repository.Damage) bool { return d.Object == m.Object })
		})...)
		for _, id := range incomplete {
			fmt.Fprintf(inv.Err, "warning: cannot verify backup %s, because it has no manifest; it is running, was interrupted, or has lost that object\n", ashlar.Printable(id))
		}
	}
	if read == 0 && len(damage) == 0 {
		return repository.ErrNoBackup
	}
	if err := printVerification(inv, read, damage, keyErr); err != nil {
		return err
	}
	if len(damage) > 0 {
		return cmderr.Hintf(errors.Join(command.Failf(ashlar.Corrupt, "missing or damaged objects: %d", len(damage)), err),
			"copy them back from another copy of the store, or make a new full backup with `ashlar backup run JOB --full`")
	}
	return cmderr.Hintf(err, "add the private keys of the listed backups to the key file, and run the command again; a key file may hold several keys, one on each line")
}

// printVerification prints the result of a verification. keyErr is nil if no backup needs another key.
func printVerification(inv *command.Invocation, read uint64, damage []repository.Damage, keyErr *repository.KeyError) error {
	switch {
	case inv.JSON:
		result := map[string]any{"bytes": read, "damage": append([]repository.Damage{}, damage...)}
		if keyErr != nil {
			result["need_other_key"] = keyErr.Backups
		}
		return command.PrintJSON(inv.Out, result)
	case len(damage) > 0:
		t := table.New("object", "problem")
		for _, d := range damage {
			t.Add(d.Object, d.Problem)
		}
		inv.PrintTable(t)
	case keyErr == nil:
		inv.Sayf("verified %s and found no damage", config.FormatSize(read))
	case len(keyErr.Backups) < keyErr.Total:
		inv.Sayf("verified %d of %d backups with the key and found no damage", keyErr.Total-len(keyErr.Backups), keyErr.Total)
	}
	if keyErr != nil {
		inv.Sayf("these backups need another key:")
		t := table.New("backup", "public keys")
		for _, b := range keyErr.Backups {
			t.Add(b.ID, strings.Join(b.Recipients, ","))
		}
		inv.PrintTable(t)
	}
	return nil
}
