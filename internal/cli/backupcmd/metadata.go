package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/imagecmd"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/tools/metadatafile"
	"github.com/ashlarfs/ashlar/report"
)

// NewMetadata returns `ashlar metadata`.
func NewMetadata(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("metadata", "back up and restore the masters' metadata",
		`By default, the leader backs up the metadata every hour, to at most three data
disks, and archives every later change there within a second. If all masters
lose their metadata, you restore it from a backup and the log archive.

A metadata backup contains no file data. Keep client.toml and secret from
/etc/ashlar outside the cluster. Without the secret, a restore loses all keys
and stored secrets.`,
		`  ashlar metadata status
  ashlar metadata fetch --out /backup
  ashlar metadata restore`,
		newMetadataStatusCmd(inv), newMetadataListCmd(inv), newMetadataBackupCmd(inv), newMetadataSetCmd(inv),
		newMetadataVerifyCmd(inv), newMetadataFetchCmd(inv), newMetadataRestoreCmd(inv), newMetadataChangesCmd(inv), newMetadataReleaseCmd(inv))
}

func utcTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format(time.DateTime) + " UTC"
}

func newMetadataStatusCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "show the newest metadata backup and the settings",
		Long: `Shows the newest verified backup of the metadata, why the last attempt failed
if it did, the settings of automatic backups, and the state of the log archive.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar metadata status\n  ashlar metadata status -json",
		Args:    command.Args(0, 0),
		RunE: inv.RunStatus(func(st *report.Status) error {
			return printMetadataStatus(inv, st)
		}),
	}
}

func printMetadataStatus(inv *command.Invocation, st *report.Status) error {
	s := st.MetadataBackup
	if s == nil {
		return command.MissingStatus("the status of metadata backups")
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, s)
	}
	interval, state := "off", table.State(table.SeverityOf("ok"), "ok")
	if s.Interval > 0 {
		interval = time.Duration(s.Interval * float64(time.Second)).String()
	}
	switch {
	case s.Running:
		state = table.State(table.Busy, "running")
	case s.Error != "":
		state = table.StateOf("failed")
	case s.Last == "":
		state = table.Of("no backup yet")
	}
	t := table.New("state", "newest backup", "taken", "size", "copies", "interval", "keep", "directory")
	t.Add(state, cmp.Or(s.Last, "-"), utcTime(s.LastTime), table.Size(s.Bytes), s.Copies, interval, s.Keep, cmp.Or(s.Directory, "-"))
	if inv.PrintTable(t); s.Error != "" {
		inv.Sayf("the last backup failed: %s", s.Error)
	}
	switch a := s.Archive; {
	case a == nil:
	case a.State == report.ArchiveOff:
		inv.Sayf("log archive: off; it starts with the next backup")
	case a.State == report.ArchiveGap:
		inv.Sayf("log archive: gap after entry %d: %s", a.Index, a.Error)
	default:
		inv.Sayf("log archive: %s, up to entry %d (%d behind), %s, complete copies: %d", a.State, a.Index, a.Lag, config.FormatSize(a.Bytes), len(a.Disks))
	}
	if s.CleanupHeld {
		inv.Sayf("cleanup: held since the last restore")
	}
	return nil
}

func newMetadataListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the metadata backups and their copies",
		Long: `Lists every copy of a metadata backup on the data disks that respond, newest
first. A master with metadata also lists its extra directory. The command needs
one running master, but no leader. The state includes the number of archived log
entries that a restore of the backup would replay.

The command reads only the header of each file. To check all of a backup, run
"ashlar metadata verify".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar metadata list\n  ashlar metadata list -json",
		Args:    command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, _ []string) error {
			all, err := a.MetadataBackups(ctx)
			if err != nil {
				return err
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, append([]report.MetadataBackup{}, all...))
			}
			printCopies(inv, storedState, all...)
			return nil
		}),
	}
}

// storedState describes a listed backup and the part of the log archive that follows it.
func storedState(b *report.MetadataBackup) string {
	switch {
	case b.ArchiveGap:
		return fmt.Sprintf("stored, log entries: %d before a gap", b.Archived)
	case b.Archived > 0:
		return fmt.Sprintf("stored, log entries: %d", b.Archived)
	}
	return "stored"
}

// printCopies prints a row for each copy. good returns the state of a copy without an error.
func printCopies(inv *command.Invocation, good func(*report.MetadataBackup) string, backups ...report.MetadataBackup) {
	t := table.New("backup", "taken", "size", "copy", "state")
	for _, b := range backups {
		for _, at := range b.Copies {
			state := table.State(table.SeverityOf("ok"), good(&b))
			if at.Error != "" {
				state = table.State(table.SeverityOf("failed"), "unusable: "+at.Error)
			}
			t.Add(b.ID, utcTime(b.Time), table.Size(at.Bytes), at.String(), state)
		}
	}
	inv.PrintTable(t)
}

func printVerified(inv *command.Invocation, b *report.MetadataBackup) error {
	if inv.JSON {
		return command.PrintJSON(inv.Out, b)
	}
	printCopies(inv, func(*report.MetadataBackup) string { return "verified" }, *b)
	return nil
}

func newMetadataBackupCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "backup", Short: "back up the metadata now",
		Long: `Takes a backup of the metadata, and waits until its copies are stored and
verified. The cluster keeps serving. The backup counts towards the number of
backups that are kept, so it can replace the oldest one.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar metadata backup
  ashlar metadata backup -json`,
		Args: command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, _ []string) error {
			var b *report.MetadataBackup
			err := command.WithSteps(inv, func(p admin.StepProgress) (err error) {
				b, err = a.BackUpMetadata(ctx, p)
				return err
			})
			if err != nil {
				return err
			}
			return printVerified(inv, b)
		}),
	}
}

func newMetadataSetCmd(inv *command.Invocation) *cobra.Command {
	var directory string
	var force bool
	given := field.Changes{}
	c := &cobra.Command{
		Use: "set", Short: "change the interval, retention or extra directory of metadata backups",
		Long: `Changes the given settings of automatic metadata backups.

The extra directory, for example on an NFS mount, must exist on every master.
Use a separate directory for each cluster.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar metadata set --interval 15m --keep 12
  ashlar metadata set --directory /mnt/nas/ashlar
  ashlar metadata set --directory ""`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			now, s := schema.MetadataBackups.New(given), admin.MetadataBackupSettings{Force: force}
			if given.Has("interval") {
				s.Interval = &now.Interval
			}
			if given.Has("keep") {
				s.Keep = &now.Keep
			}
			if c.Flags().Changed("directory") {
				s.Directory = &directory
			}
			return runMetadataSet(c.Context(), inv, s)
		},
	}
	inv.AddSetFlags(c, given, schema.MetadataBackups.Fields)
	c.Flags().BoolVar(&force, "force", false, "allow a lower --keep that deletes backups")
	c.Flags().StringVar(&directory, "directory", "", `extra directory where the leader writes each backup, or "" for none`)
	return c
}

func runMetadataSet(ctx context.Context, inv *command.Invocation, s admin.MetadataBackupSettings) error {
	if s == (admin.MetadataBackupSettings{Force: s.Force}) {
		return cmderr.Usagef("nothing to change: specify --interval, --keep or --directory")
	}
	return inv.Admin(func(a *admin.Conn) error {
		if err := a.SetMetadataBackup(ctx, s); err != nil {
			return err
		}
		st, err := a.Status(ctx)
		if err == nil {
			err = printMetadataStatus(inv, st)
		}
		if err == nil && s.Directory != nil && *s.Directory != "" {
			inv.Sayf("to test the directory, run `ashlar metadata backup`")
		}
		return err
	})
}

// CompleteBackups completes the IDs of backups, and leaves file names to the shell.
func completeBackups(inv *command.Invocation) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, _ string) (ids []string, _ cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(c.Context(), 2*time.Second)
		defer cancel()
		_ = inv.Admin(func(conn *admin.Conn) error { // without a cluster there is nothing to offer
			all, err := conn.MetadataBackups(ctx)
			for i := 0; i < len(all) && len(a) == 0; i++ {
				ids = append(ids, all[i].ID)
			}
			return err
		})
		return ids, cobra.ShellCompDirectiveDefault
	}
}

// backupArgument returns the optional argument of a command, as an ID or as an open file.
func backupArgument(a []string) (id string, file *os.File, err error) {
	if len(a) == 0 {
		return "", nil, nil
	}
	if id := strings.TrimSpace(a[0]); admin.IsMetadataBackupID(id) {
		return id, nil, nil
	}
	file, err = os.Open(a[0])
	return "", file, cmderr.Hintf(err, "specify a backup file, or an ID from `ashlar metadata list`")
}

func newMetadataVerifyCmd(inv *command.Invocation) *cobra.Command {
	var identity string
	c := &cobra.Command{
		Use: "verify [BACKUP|FILE]", Short: "check every checksum of a metadata backup",
		Long: `Reads every copy of a backup on the responding data disks, and checks all
checksums. The default is the newest backup. The command fails if a copy is
damaged or unreadable.

With FILE, the command checks a local file, and prints the ID of its cluster.
That needs no running cluster.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar metadata verify
  ashlar metadata verify /backup/20261226-150000-81234.ashlar-metadata`,
		Args: command.Args(0, 1), ValidArgsFunction: completeBackups(inv),
		RunE: func(c *cobra.Command, a []string) error {
			id, file, err := backupArgument(a)
			if err != nil {
				return err
			}
			if file != nil {
				defer file.Close()
				return verifyMetadataFile(c.Context(), inv, file, identity)
			}
			return inv.Admin(func(a *admin.Conn) error { return verifyMetadataBackup(c.Context(), inv, a, id) })
		},
	}
	addIdentityFlag(c, &identity)
	return c
}

// watchedFile reports its reads, and ends them with its context.
type watchedFile struct {
	ctx  context.Context
	file io.Reader
	bar  *command.Bar
}

func (f watchedFile) Read(p []byte) (int, error) {
	n, err := f.file.Read(p)
	f.bar.Add(n)
	return n, cmp.Or(f.ctx.Err(), err)
}

func verifyMetadataFile(ctx context.Context, inv *command.Invocation, file *os.File, identity string) error {
	st, err := file.Stat()
	if err != nil {
		return err
	}
	plain, err := decryptedBackup(inv, file, identity)
	if err != nil {
		return err
	}
	progress := command.NewBar(inv, "verifying the file", uint64(st.Size()), true)
	b, err := admin.VerifyMetadataFile(watchedFile{ctx, plain, progress})
	if progress.Done(err); err != nil {
		return cmderr.Hintf(fmt.Errorf("cannot verify %s: %w", file.Name(), err), "use another copy of the backup")
	}
	b.Copies = []report.MetadataCopy{{Path: file.Name(), Bytes: uint64(st.Size())}}
	inv.Sayf("cluster %s", b.Cluster)
	return printVerified(inv, b)
}

func verifyMetadataBackup(ctx context.Context, inv *command.Invocation, a *admin.Conn, id string) error {
	b, err := a.FindMetadataBackup(ctx, id)
	if err == nil {
		err = command.WithSteps(inv, func(p admin.StepProgress) error { return a.VerifyMetadataBackup(ctx, b, p) })
	}
	if err == nil {
		err = printVerified(inv, b)
	}
	if err == nil && slices.ContainsFunc(b.Copies, func(at report.MetadataCopy) bool { return at.Error != "" }) {
		return cmderr.Hintf(command.Failf(ashlar.Corrupt, "the metadata backup %s has an unusable copy", b.ID), "check that disk, and run `ashlar metadata backup`")
	}
	return err
}

func newMetadataFetchCmd(inv *command.Invocation) *cobra.Command {
	var out string
	c := &cobra.Command{
		Use: "fetch [BACKUP]", Short: "copy a metadata backup to a local file",
		Long: `Copies a backup from the data disks to this machine, and verifies it. The
default is the newest backup. If a copy is damaged, the command uses the next.

The file contains all file names and the cluster's configuration. Stored
passwords are encrypted or hashed, and the cluster secret is not included. If
the cluster has a recovery key, the file is encrypted to it. Only you can read
the file, and an existing file is never overwritten.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar metadata fetch --out /backup
  ashlar metadata fetch 20261226-150000-81234 --out monday.ashlar-metadata`,
		Args: command.Args(0, 1), ValidArgsFunction: completeBackups(inv),
		RunE: inv.RunAdmin(func(ctx context.Context, conn *admin.Conn, a []string) error {
			return runMetadataFetch(ctx, inv, conn, strings.TrimSpace(strings.Join(a, "")), out)
		}),
	}
	c.Flags().StringVar(&out, "out", ".", "file to write, or a directory for a file that is named after the backup")
	return c
}

func runMetadataFetch(ctx context.Context, inv *command.Invocation, a *admin.Conn, id, out string) error {
	b, err := a.FindMetadataBackup(ctx, id)
	if err != nil {
		return err
	}
	keys, err := a.RecoveryKeys(ctx)
	if err != nil {
		return fmt.Errorf("cannot find out whether the backup must be encrypted: %w", err)
	}
	if st, err := os.Stat(out); err == nil && st.IsDir() {
		if out = filepath.Join(out, filepath.Base(b.Copies[0].Path)); len(keys) > 0 {
			out += metadatafile.EncryptedExtension
		}
	}
	if _, err := os.Lstat(out); err == nil {
		return cmderr.Hintf(command.Failf(ashlar.Exist, "cannot fetch the metadata backup: %s already exists", out), "choose another file with --out")
	}
	file, err := os.CreateTemp(filepath.Dir(out), "."+filepath.Base(out)+".*")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	err = command.WithSteps(inv, func(p admin.StepProgress) error { return metadatafile.Fetch(ctx, a, b, file, keys, p) })
	st, statErr := file.Stat()
	if err := cmp.Or(err, errors.Join(statErr, file.Sync(), file.Close())); err != nil {
		return err
	}
	if err := imagecmd.RenameNoReplace(file.Name(), out); err != nil {
		return fmt.Errorf("cannot save the metadata backup as %s: %w", out, err)
	}
	b.Copies = slices.DeleteFunc(b.Copies, func(at report.MetadataCopy) bool { return at.Error == "" })
	b.Copies = append(b.Copies, report.MetadataCopy{Path: out, Bytes: uint64(st.Size())})
	if len(keys) > 0 {
		inv.Sayf("the file is encrypted to the recovery key")
	}
	return printVerified(inv, b)
}
