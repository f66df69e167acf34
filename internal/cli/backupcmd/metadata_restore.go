package backupcmd

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

// changeKinds are the kinds of change in the order in which they are printed.
var changeKinds = []string{
	report.ChangeWritten, report.ChangeTruncated, report.ChangeDeleted, report.ChangeSnapshotted, report.ChangeRecovered, report.ChangeIncomplete,
}

func newMetadataRestoreCmd(inv *command.Invocation) *cobra.Command {
	var o admin.RestoreMetadata
	var identity string
	c := &cobra.Command{
		Use: "restore [BACKUP|FILE]", Short: "restore the metadata after all masters have lost it",
		Long: `Restores the metadata from a backup, and replays the log archive on it. All
masters and data disks must respond, unless you add --without-missing. Every
master must have an empty directory.

The default is the newest intact backup on the data disks. The command names
each damaged copy that it skips. A FILE is first copied to a data disk.

With a complete archive, you lose at most the last second of metadata changes.
Otherwise you lose the changes after its end. If the command reports an inexact
restore, no space is freed until "ashlar metadata release-cleanup --force".
Files keep their newest data, and data without a name goes to lost+found in its
volume, or to a volume recovered-N. All client sessions and locks end, and
unfinished S3 uploads are aborted.

Without --accept-data-loss, the command only verifies the backup and reports
what it would do. After the restore, "ashlar metadata changes" lists the files
that had changed.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar metadata restore
  ashlar metadata restore --accept-data-loss
  ashlar metadata restore /backup/20261226-150000-81234.ashlar-metadata --accept-data-loss`,
		Args: command.Args(0, 1), ValidArgsFunction: completeBackups(inv),
		RunE: func(c *cobra.Command, a []string) error { return runMetadataRestore(c.Context(), inv, o, a, identity) },
	}
	f := c.Flags()
	f.BoolVar(&o.Apply, "accept-data-loss", false, "restore the backup, and give up the changes that the log archive lacks")
	f.BoolVar(&o.WithoutMissing, "without-missing", false, "continue although masters or data disks do not respond, and give up the changes that only they hold")
	f.BoolVar(&o.ResetKeys, "reset-keys", false, "discard the certificate authority and all non-S3 keys; required if the cluster secret was lost")
	addIdentityFlag(c, &identity)
	return c
}

func runMetadataRestore(ctx context.Context, inv *command.Invocation, o admin.RestoreMetadata, a []string, identity string) error {
	id, file, err := backupArgument(a)
	if err != nil {
		return err
	}
	if o.Backup = id; file != nil {
		defer file.Close()
		if o.File, err = decryptedBackup(inv, file, identity); err != nil {
			return err
		}
	}
	var r *report.MetadataRestore
	err = inv.Admin(func(conn *admin.Conn) error {
		return command.WithSteps(inv, func(p admin.StepProgress) (err error) {
			o.Progress = p
			r, err = conn.RestoreMetadata(ctx, o)
			return err
		})
	})
	if err != nil {
		return err
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, r)
	}
	if printRestore(inv, r); r.Applied {
		inv.Sayf("next: run `ashlar status --wait`, and then `ashlar metadata changes`")
		return nil
	}
	flags := " --accept-data-loss"
	if o.WithoutMissing {
		flags += " --without-missing"
	}
	if o.ResetKeys {
		flags += " --reset-keys"
	}
	inv.Sayf("a restore keeps the newest data of all files, but loses the names, attributes and configuration that changed after %s", utcTime(r.AsOf))
	if len(r.MissingDisks) > 0 && !o.WithoutMissing {
		inv.Sayf("start the nodes of the missing disks first, or add --without-missing to give up the changes that only they hold")
	}
	inv.Sayf("nothing was restored; to restore this backup, run `ashlar metadata restore %s%s`", r.Backup, flags)
	return nil
}

// printRestore prints the report of a restore, or of its check.
func printRestore(inv *command.Invocation, r *report.MetadataRestore) {
	for _, at := range r.Damaged {
		inv.Sayf("skipped the unusable copy %s: %s", at.String(), at.Error)
	}
	verb := "verified"
	if r.Applied {
		verb = "restored"
	}
	inv.Sayf("%s %s, as of %s", verb, r.Source, utcTime(r.AsOf))
	if r.Exact {
		inv.Sayf("log archive: %d entries replayed; the restore is exact", r.Replayed)
	} else if r.InexactCause != "" {
		inv.Sayf("log archive: %d entries replayed; the restore is inexact, because %s", r.Replayed, r.InexactCause)
	}
	inv.Sayf("data disks: %d responded, %d missing", r.Disks, len(r.MissingDisks))
	for _, d := range r.MissingDisks {
		inv.Sayf("  missing: %s", d)
	}
	if r.UnavailableGroups+r.OutdatedGroups > 0 {
		inv.Sayf("placement groups: %d are only on missing disks, %d have only outdated replicas", r.UnavailableGroups, r.OutdatedGroups)
	}
	if r.Applied {
		var counts []string
		for _, kind := range changeKinds {
			counts = append(counts, fmt.Sprint(r.Changes[kind], " ", kind))
		}
		inv.Sayf("files changed since: %s", strings.Join(counts, ", "))
	}
	for _, note := range r.Notes {
		inv.Sayf("note: %s", note)
	}
}

func newMetadataChangesCmd(inv *command.Invocation) *cobra.Command {
	var kinds []string
	c := &cobra.Command{
		Use: "changes", Short: "list the files that had changed since the restored metadata",
		Long: `Lists the files, images and snapshots whose data may have been newer than the
metadata of the last restore. A file with several names is listed once for each
name.

  written      the file has its newest data
  truncated    the file was resized or rewritten, and has its newest data
  deleted      the disks had no data for it: a file is now empty, and an image
               reads as zeros
  snapshotted  the file was snapshotted or cloned, or written after a snapshot
  recovered    the data belonged to no file, and is now in lost+found
  incomplete   the newest data may be on a missing disk or in lost+found, the
               file is empty, sparse or partly deleted, or a snapshot lacks some
               files' data

With -json, the command prints one JSON object for each line of the list.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar metadata changes\n  ashlar metadata changes --kind deleted -json",
		Args:    command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			for i, kind := range kinds {
				if kinds[i] = strings.ToLower(strings.TrimSpace(kind)); !slices.Contains(changeKinds, kinds[i]) {
					return cmderr.Usagef("invalid --kind %q: must be one of %s", kind, strings.Join(changeKinds, ", "))
				}
			}
			return inv.Admin(func(a *admin.Conn) error { return runMetadataChanges(c.Context(), inv, a, kinds) })
		},
	}
	c.Flags().StringSliceVar(&kinds, "kind", nil, "list only these kinds of change, separated by commas")
	inv.CompleteFlag(c, "kind", cobra.FixedCompletions(changeKinds, cobra.ShellCompDirectiveNoFileComp))
	return c
}

// runMetadataChanges prints each file as it arrives, because the list can have millions.
func runMetadataChanges(ctx context.Context, inv *command.Invocation, a *admin.Conn, kinds []string) error {
	const row = "%-29s %10s %10s  %s\n"
	out := bufio.NewWriter(inv.Out)
	lines, first := json.NewEncoder(out), true
	r, err := a.ChangedFiles(ctx, func(f report.ChangedFile) error {
		if len(kinds) > 0 && !slices.ContainsFunc(f.Changes, func(kind string) bool { return slices.Contains(kinds, kind) }) {
			return nil
		}
		if inv.JSON {
			return lines.Encode(f)
		}
		if first {
			fmt.Fprintf(out, row, "CHANGE", "OLD SIZE", "SIZE", "NAME")
			first = false
		}
		_, err := fmt.Fprintf(out, row, ashlar.Printable(strings.Join(f.Changes, ",")), config.FormatSize(f.OldSize), config.FormatSize(f.Size), ashlar.Printable(f.Name))
		return err
	})
	if flushErr := out.Flush(); err != nil || flushErr != nil {
		return cmp.Or(err, flushErr)
	}
	printRestore(inv, r)
	return nil
}

func newMetadataReleaseCmd(inv *command.Invocation) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "release-cleanup", Short: "free space again after an inexact metadata restore",
		Long: `Ends the hold on cleanup. After an inexact restore, the cluster keeps deleted
files' data, merges no snapshot layers, and lets nothing in the trash expire.
The data of a wrongly matched file therefore stays on the disks.

First check the files that "ashlar metadata changes" lists, and the trash. Then
confirm with --force. The command does nothing if cleanup is not held.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar metadata release-cleanup --force\n  ashlar metadata release-cleanup --force -json",
		Args:    command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			if err := inv.Admin(func(a *admin.Conn) error { return releaseCleanup(c.Context(), a, force) }); err != nil {
				return err
			}
			return inv.PrintResult(map[string]bool{"cleanup_held": false}, "cleanup is released")
		},
	}
	c.Flags().BoolVar(&force, "force", false, "confirm the deletion of the held data")
	return c
}

func releaseCleanup(ctx context.Context, conn *admin.Conn, force bool) error {
	if force {
		return conn.ReleaseCleanup(ctx)
	}
	st, err := conn.Summary(ctx)
	if err != nil || st.MetadataBackup == nil || !st.MetadataBackup.CleanupHeld {
		return err
	}
	return cmderr.NeedsForcef(command.Failf(ashlar.Conflict, "releasing the cleanup permanently deletes the data that the restore has matched to deleted files, and the expired entries of the trash"),
		"first check the files that `ashlar metadata changes` lists, and the trash")
}
