package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/imagecmd"
	"github.com/ashlarfs/ashlar/internal/cli/snapshotcmd"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

const (
	// nodeTimeout is how long "backup add" waits for a node that checks the store.
	nodeTimeout = 40 * time.Second
	// storeCheckTimeout limits that check, which also reads the list of the backups that the store has.
	storeCheckTimeout = 5 * time.Minute
)

var backupJobExits = "\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable)

func newBackupKeygenCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "keygen FILE", Short: "create the private key that decrypts backups",
		Long: `Writes a new private key to FILE, and prints its public key. The cluster gets
only the public key, so it cannot read its backups.

Without the private key, no backup can be restored, and the key cannot be
recovered. Keep copies in two places that survive the loss of the cluster, such
as a password manager and a printout. FILE must not exist or be on an Ashlar
volume. Keys from age-keygen work too.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound),
		Example: "  ashlar backup keygen backup.key\n  ashlar backup keygen /media/usb/second.key -json",
		Args:    command.Args(1, 1),
		RunE: func(_ *cobra.Command, a []string) error {
			if _, remote, _ := command.LocateOnMount(filepath.Dir(a[0]), ""); remote != "" {
				return cmderr.Usagef("%s is on an Ashlar volume, so the key would be lost with the cluster: choose another place", a[0])
			}
			public, err := job.CreateKeyFile(a[0])
			if errors.Is(err, fs.ErrExist) {
				return cmderr.Hintf(err, "choose another name: existing backups may need the key in this file")
			} else if err != nil {
				return err
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, map[string]string{"file": a[0], "public_key": public})
			}
			inv.Sayf("wrote the private key to %s\npublic key: %s", a[0], public)
			inv.Sayf("No backup can be restored without this file. Copy it now to two places outside the cluster's machines.")
			return nil
		},
	}
}

// jobOptions are the flags of "backup add" and "backup set".
type jobOptions struct {
	StoreOptions
	keyFile string
	force   bool
}

func newJobOptions() *jobOptions {
	return &jobOptions{StoreOptions: StoreOptions{given: field.Changes{}}}
}

func (o *jobOptions) addFileFlags(c *cobra.Command) {
	c.Flags().StringVar(&o.keyFile, "key-file", "", "encrypt for the private key in this file; only its public key is sent to the cluster")
	o.StoreOptions.addFileFlags(c)
}

// publicKeys returns the keys of --public-key and --key-file.
func (o *jobOptions) publicKeys(inv *command.Invocation) ([]string, error) {
	private, err := readBackupKeys(inv, o.keyFile)
	return append(schema.Jobs.New(o.given).PublicKeys, job.PublicKeys(private)...), err
}

func newBackupAddCmd(inv *command.Invocation) *cobra.Command {
	o := newJobOptions()
	c := &cobra.Command{
		Use: "add NAME VOLUME:|IMAGE STORE", Short: "add a job that backs up a volume or image on a schedule",
		Long: `Adds a backup job, which takes one backup now and one at each scheduled time.
The source is a whole volume, written with a colon as in "main:", or an image.
"@site" is the configuration and all present and future volumes and images.
The job needs a key: see "ashlar backup keygen". The command adds no job unless
a node can write to the store.

` + storeHelp + `
The cluster stores the secret key encrypted.

Without --node, any node can run an S3 job, and another continues if it fails. A
directory is a path on the node that --node names. Name several nodes only if
they all mount the same shared directory. The cluster's own buckets, volumes,
disks and data directories are refused.

A backup is deleted when it is older than --keep, unless it is protected,
another backup needs it, or its source was replaced outside a site job. The job
always keeps a full set: with "--every 1d --keep 30d", it keeps the newest 30
backups, whatever their age. --keep-daily, --keep-weekly and --keep-monthly
retain further backups. With them, --keep defaults to the interval.

By default, the job verifies the next of 60 parts of its data each day.` + backupJobExits,
		Example: `  ashlar backup add nightly main: /mnt/backup --node n1 --key-file backup.key --at 22:30
  ashlar backup add db fast/db s3://backups/site-a --endpoint https://s3.example.com --access-key KEY --key-file backup.key --every 1h`,
		Args: command.Args(3, 3),
		ValidArgsFunction: func(c *cobra.Command, a []string, word string) ([]string, cobra.ShellCompDirective) {
			if len(a) == 1 {
				return imagecmd.CompleteImages(inv)(c, nil, word)
			}
			return nil, cobra.ShellCompDirectiveFilterDirs
		},
		RunE: func(c *cobra.Command, a []string) error { return o.add(c, inv, a[0], a[1], a[2]) },
	}
	inv.AddCreateFlags(c, o.given, schema.Jobs.Fields)
	o.addFileFlags(c)
	return c
}

// applyDefaults completes the settings of a new job with the defaults that depend on other flags.
func applyDefaults(s *job.Settings, given field.Changes) {
	if !given.Has("keep") && max(s.KeepDaily, s.KeepWeekly, s.KeepMonthly) > 0 {
		s.Keep = s.Every
	}
	if !given.Has("verify-every") {
		s.VerifyByDefault(given.Has("verify-parts"))
	}
}

func (o *jobOptions) add(cmd *cobra.Command, inv *command.Invocation, name, source, location string) (err error) {
	ctx := cmd.Context()
	settings := schema.Jobs.New(o.given)
	s := settings.Settings
	s.Name = name
	if s.PublicKeys, err = o.publicKeys(inv); err != nil {
		return err
	}
	if volume, path, ok := strings.Cut(source, ":"); source == job.SiteSource {
		s.Site = true
	} else if !ok {
		s.Image = source
	} else if s.Volume = volume; strings.Trim(path, "/") != "" {
		return cmderr.Usagef("a job backs up a whole volume: write %s: without a path", volume)
	}
	if s.Offset, err = snapshotcmd.ParseAt(settings.At, s.Every); err != nil {
		return err
	}
	var secret string
	if s.Config, secret, err = o.Read(inv, location); err != nil {
		return err
	}
	if err := checkPermanentKey(inv, s.Config); err != nil {
		return err
	}
	return inv.Session(ctx, func(c *client.Client) error {
		applyDefaults(&s, o.given)
		_, missing := job.Read(ctx, c, name)
		j, err := job.Add(ctx, c, s, secret)
		switch {
		case err != nil:
			return err
		case errors.Is(missing, ashlar.NotExist): // only a new job is checked, and removed if the check fails
		case inv.JSON:
			return command.PrintJSON(inv.Out, j.Settings)
		default:
			inv.Sayf("backup job %s exists with these settings", name)
			return nil
		}
		if err := checkNewJob(ctx, inv, c, j); err != nil {
			return err
		}
		inv.OnUndo("backup remove", []string{name})
		if inv.JSON {
			return command.PrintJSON(inv.Out, j.Settings)
		}
		inv.Sayf("added backup job %s: %s is backed up to %s every %s, and each backup is kept for %s", name, SourceText(&j.Settings), j.Location, snapshotcmd.TimesText(j.Schedule()), keepText(&j.Settings))
		inv.Sayf("The first backup starts now. To see its progress, run `ashlar backup status %s`.", name)
		inv.Sayf("A restore needs the private key and access to the store. Keep both outside the cluster.")
		return nil
	})
}

// checkNewJob waits until a node has written to the store of a new job. Otherwise it removes the job.
func checkNewJob(ctx context.Context, inv *command.Invocation, c *client.Client, j *job.Job) error {
	checking, cancel := context.WithTimeout(ctx, storeCheckTimeout)
	defer cancel()
	idle := time.AfterFunc(nodeTimeout, cancel)
	defer idle.Stop()
	state, err := job.Await(checking, c, j, job.Requests{Prepare: 1}, func(s *job.State) {
		if s.Backup.Running(time.Now()) {
			idle.Reset(nodeTimeout)
		}
	})
	switch {
	case state.Done.Prepare != 0:
		warnOfForeignBackup(inv, j.Name, &state)
		return nil
	case state.Backup.Error != "":
		err = fmt.Errorf("cannot add backup job %s: node %s: %s", j.Name, state.Backup.Node, state.Backup.Error)
	case checking.Err() == nil || ctx.Err() != nil:
		return err
	case errors.Is(checking.Err(), context.DeadlineExceeded):
		err = cmderr.Hintf(command.Failf(ashlar.Timeout, "cannot add backup job %s: the store %s has not responded within %v", j.Name, j.Location, storeCheckTimeout), "check the store's server or mount")
	default:
		err = cmderr.Hintf(command.Failf(ashlar.Timeout, "cannot add backup job %s: no node has tested the store, because the nodes that may run the job are down", j.Name),
			"start one of them; `ashlar node list` shows their states")
	}
	removing, stop := context.WithTimeout(ctx, nodeTimeout)
	defer stop()
	if failure := job.Remove(removing, c, j.Name); failure != nil {
		return cmderr.Hintf(errors.Join(err, failure), "remove the job with `ashlar backup remove %s`", j.Name)
	}
	return err
}

func newBackupSetCmd(inv *command.Invocation) *cobra.Command {
	o := newJobOptions()
	c := &cobra.Command{
		Use: "set JOB", Short: "change the schedule, retention, keys or credentials of a backup job",
		Long: `Changes the settings that you give. A running backup continues with the new
settings. New keys or patterns restart it. A shorter retention also applies to
the existing backups, so it needs --force.

--key-file and --public-key replace all keys of the job, and --exclude replaces
all patterns. Changed keys or patterns cause a full backup. Keep the old private
key while its backups exist.

A new --endpoint needs the secret key again, so add --access-key or
--secret-key-file. To change the source or the store, remove the job and add it
again.` + backupJobExits,
		Example: `  ashlar backup set nightly --keep 90d --verify-every 1w
  ashlar backup set db --access-key NEWKEY --secret-key-file s3.secret`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteBackupJobs(inv),
		RunE: func(c *cobra.Command, a []string) error { return o.set(c, inv, a[0]) },
	}
	inv.AddSetFlags(c, o.given, schema.Jobs.Fields)
	o.addFileFlags(c)
	c.Flags().BoolVar(&o.force, "force", false, "confirm a retention that deletes existing backups sooner")
	return c
}

// apply makes the changes of the flags that name no file.
func (o *jobOptions) apply(s *job.Settings) (err error) {
	j := &schema.Job{Settings: *s}
	if o.given.Has("verify-every") { // without --verify-parts, each verification reads all data
		j.VerifyParts = 0
	}
	*s = schema.Jobs.Apply(j, o.given).Settings
	if s.Offset %= s.Every; o.given.Has("at") {
		s.Offset, err = snapshotcmd.ParseAt(j.At, s.Every)
	}
	return err
}

func (o *jobOptions) set(c *cobra.Command, inv *command.Invocation, name string) error {
	if !command.GivesFlag(c) {
		return cmderr.Usagef("no setting is given; see `ashlar backup set --help`")
	}
	keys, err := o.publicKeys(inv)
	if err != nil {
		return err
	}
	authorities, err := inv.ReadAuthorities(o.caFile)
	if err != nil {
		return err
	}
	var secret string
	if o.given.Has("access-key") || o.secretFile != "" {
		if secret, err = o.readSecretKey(inv); err != nil {
			return err
		} else if command.IsBlank(secret) {
			return cmderr.Usagef("the secret key is empty")
		}
	}
	var keyErr error
	edit := func(a *admin.Conn, s *job.Settings) error {
		old := *s
		err := o.apply(s)
		if o.keyFile != "" {
			s.PublicKeys = keys
		}
		if o.caFile != "" {
			s.Authorities = authorities
		}
		if err == nil && !o.force && s.Keep >= s.Every && s.Every > 0 && s.KeepsLess(&old) {
			return cmderr.NeedsForce(command.Failf(ashlar.Conflict, "nothing was changed: job %s keeps its backups for %s, and at least the newest %d; it would permanently delete those beyond %s and the newest %d",
				name, keepText(&old), old.Keep/old.Every, keepText(s), s.Keep/s.Every))
		}
		if err != nil || !s.IsS3() {
			return err
		}
		if secret != "" {
			if err := checkPermanentKey(inv, s.Config); err != nil {
				return err
			}
		}
		// Only a node of the job knows that the job cannot reach its store.
		if keyErr = tryChangedStore(c.Context(), a, s, &old, secret); store.IsWrongKey(keyErr) || keyErr != nil && inv.InConsole() && len(s.Nodes) == 0 {
			return fmt.Errorf("cannot change backup job %s: %w", name, keyErr)
		}
		return nil
	}
	return inv.Admin(func(a *admin.Conn) error {
		j, err := job.Set(c.Context(), a, name, func(s *job.Settings) error { return edit(a, s) }, secret)
		if err != nil {
			return err
		}
		if keyErr != nil { // the job's nodes may have access that this machine lacks
			fmt.Fprintf(inv.Err, "warning: cannot check the new credentials from this machine: %v; to test them, run `ashlar backup run %s`\n", keyErr, name)
		}
		if inv.JSON {
			return command.PrintJSON(inv.Out, j.Settings)
		}
		inv.Sayf("changed backup job %s", name)
		if len(keys) > 0 {
			inv.Sayf("Keep the old private key: the existing backups need it.")
		}
		return nil
	})
}

// tryChangedStore tests a job's S3 store from this machine, if the access to it changes. secret is empty if it stays.
func tryChangedStore(ctx context.Context, a *admin.Conn, s, old *job.Settings, secret string) error {
	was := old.Config
	if was.Bandwidth = s.Bandwidth; secret == "" && (s.Config == was || s.Endpoint != was.Endpoint) { // job.Set refuses the latter
		return nil
	}
	j, err := job.Read(ctx, a, s.Name)
	if err != nil {
		return err
	}
	var bucket store.Store
	if j.Config = s.Config; secret == "" {
		bucket, err = j.OpenStore(ctx, a)
	} else {
		bucket, err = store.Open(s.Config, secret)
	}
	if err == nil {
		err = store.Probe(ctx, bucket)
	}
	if err == nil && s.Endpoint == was.Endpoint { // a new endpoint may be the cluster's own, which gets no object
		err = store.Prepare(ctx, bucket)
	}
	return err
}

func newBackupRemoveCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "remove JOB", Short: "remove a backup job, and keep its backups",
		Long: `Stops and removes a backup job, and deletes its snapshots. A job for one volume
or image leaves them after a rename. You can still restore its backups. To
free their space, delete the directories or prefixes JOB and _JOB in the store.` + backupJobExits,
		Example: "  ashlar backup remove nightly\n  ashlar --cluster site-b.toml backup remove db",
		Args:    command.Args(1, 1), ValidArgsFunction: CompleteBackupJobs(inv),
		RunE: func(c *cobra.Command, a []string) error {
			return inv.Session(c.Context(), func(cl *client.Client) error {
				if err := job.Remove(c.Context(), cl, a[0]); err != nil {
					return err
				}
				inv.Sayf("removed backup job %s; its backups remain in the store", a[0])
				return nil
			})
		},
	}
}
