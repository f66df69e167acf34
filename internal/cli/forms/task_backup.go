package forms

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/cli/backupcmd"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/imagecmd"
	"github.com/ashlarfs/ashlar/internal/cli/snapshotcmd"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
)

// backupKeyFile is the name under which the browser saves a new private key.
const backupKeyFile = "ashlar-backup.key"

// backupCAFile is the name under which the instructions expect the CA of an S3 store.
const backupCAFile = "ashlar-backup-ca.pem"

// The variants of the task "backup".
const (
	backupToS3        = "s3"
	backupToDirectory = "directory"
)

func (t *task) askBackup(ctx context.Context) (*console.Questions, error) {
	sources := []console.Choice{{Value: job.SiteSource, Note: "Everything: all volumes and images, and the configuration"}}
	for _, v := range t.Status.Volumes {
		sources = append(sources, console.Choice{Value: v.Name + ":", Note: "Volume " + v.Name})
	}
	c := &cobra.Command{}
	c.SetContext(ctx)
	images, _ := imagecmd.CompleteImages(t.inv)(c, nil, "")
	for _, image := range images {
		sources = append(sources, console.Choice{Value: image, Note: "Image " + image})
	}
	qs := &console.Questions{
		Intro: "Takes an encrypted backup now and then every night, and keeps each one for 30 days.", Button: "Start backing up",
		Variants: []console.Choice{{Value: backupToS3, Note: "To an S3 server"}, {Value: backupToDirectory, Note: "To a disk or NAS"}},
		List: []console.Question{
			{Key: "variant", Control: console.Hidden, Default: backupToS3},
			{Key: "source", Label: "Data to back up", Control: console.Menu, Default: job.SiteSource, Choices: sources, Required: true},
			{
				Key: "public-key", Label: "Public key for the encryption", Control: console.PublicKey, Required: true,
				Help: "Create a key here or with `ashlar backup keygen`. The cluster stores only the public key.",
			},
			{Key: "saved", Label: "I have saved the private key in a place that survives the loss of this cluster", Control: console.Checkbox, Required: true},
			{Key: "at", Label: "Time of day", Default: "02:00", Advanced: true, Required: true},
			{Key: "time-zone", Label: "Time zone", Default: "UTC", Advanced: true, Required: true, Help: "Such as Europe/Berlin."},
			{Key: "keep", Label: "Keep each backup for", Default: "30d", Advanced: true, Required: true},
			{Key: "force", Label: "Delete the job's older backups sooner", Control: console.Checkbox, OnError: true},
			{Key: "name", Label: "Name of the job", Advanced: true, Help: "By default, the job has the name of its data."},
		},
	}
	if t.Answers["variant"] == backupToDirectory {
		qs.First = []console.Instruction{{
			Title: "Mount the disk or NAS", Text: "mkdir -p " + backupcmd.ConsoleStores + "\nmount DEVICE-OR-SHARE " + backupcmd.ConsoleStores + " || rmdir " + backupcmd.ConsoleStores,
			Note: "Run this as root on the node, and add the mount to /etc/fstab. For another path, run `ashlar backup add` in a terminal.",
		}}
		nodes := nodeChoices(&choiceLookup{Call: console.Call{Status: t.Status, Gateways: t.Gateways}}).Choices
		for i := range nodes {
			nodes[i].Note = "" // a menu would show it in place of the name
		}
		qs.List = slices.Insert(qs.List, 2,
			console.Question{Key: "node", Label: "Node with the mount", Control: console.Menu, Default: t.Node, Choices: nodes, Required: true},
			console.Question{Key: "folder", Label: "Folder in " + backupcmd.ConsoleStores, Default: "store", Advanced: true, Required: true})
		return qs, nil
	}
	qs.Intro += " You need a bucket on an S3 server outside this cluster."
	qs.List = slices.Insert(qs.List, 2, []console.Question{
		{Key: "endpoint", Label: "S3 server", Example: "https://s3.example.com", Required: true},
		{Key: "bucket", Label: "Bucket", Example: "backups or backups/site-a", Required: true},
		{Key: "access-key", Label: "Access key", Required: true},
		{Key: "secret", Label: "Secret key", Control: console.Password, Required: true},
		{Key: "region", Label: "Region of the bucket", Example: "eu-central-1", Advanced: true},
		{Key: "ca-file", Label: "CA certificate of the server", Control: console.Upload, Advanced: true, Help: "A PEM file. Only if a private CA has issued the server's certificate."},
	}...)
	return qs, nil
}

// backupStore returns the store that the answers name.
func (t *task) backupStore() (store.Config, error) {
	a := t.Answers
	if a["variant"] == backupToDirectory {
		to := store.Config{Location: backupcmd.ConsoleStores + "/" + a["folder"]}
		if !backupcmd.IsConsoleStore(to.Location) {
			return to, wrongf("folder", "Enter a name of letters, digits, dots and dashes.")
		}
		return to, nil
	}
	to, err := store.Config{Location: "s3://" + strings.TrimPrefix(a["bucket"], "s3://"), Endpoint: a["endpoint"], AccessKey: a["access-key"], Region: a["region"]}.Clean()
	if err != nil && strings.Contains(err.Error(), "endpoint") {
		return to, wrongIf("endpoint", err)
	}
	return to, wrongIf("bucket", err)
}

func (t *task) planBackup(ctx context.Context) error {
	a := t.Answers
	source, publicKey := a["source"], strings.ToLower(a["public-key"])
	name := cmp.Or(a["name"], strings.ReplaceAll(strings.Trim(source, "@:"), "/", "-"))
	to, err := t.backupStore()
	if err != nil {
		return err
	}
	_, wrongTime := snapshotcmd.ParseAt(a["at"], command.DaySeconds)
	keep, wrongSpan := command.ParseSeconds(a["keep"])
	switch {
	case !strings.HasPrefix(publicKey, "age1") || strings.ContainsAny(publicKey, " -"):
		return wrongf("public-key", "Enter only the public key, which begins with age1. Never enter the private key here.")
	case !job.ValidName(name):
		return wrongf("name", "Enter a name of letters, digits, dots and dashes.")
	case wrongTime != nil:
		return wrongf("at", "Enter a time such as 22:30.")
	case wrongSpan != nil:
		return wrongf("keep", "Enter a period such as 30d, 8w or 1y.")
	}
	old, err := t.backupJob(ctx, name)
	isNew := errors.Is(err, ashlar.NotExist)
	if !isNew {
		if err = cmp.Or(err, t.checkSameBackup(&old, source, publicKey, to, keep)); err != nil {
			return err
		}
		to.Region, to.VirtualHosted, to.Authorities = cmp.Or(to.Region, old.Region), old.VirtualHosted, old.Authorities
	}
	if err := t.probeBackupStore(ctx, to); err != nil {
		return err
	}
	flags := []string{"region", a["region"], "access-key", to.AccessKey, "ca-file", a["ca-file"], "at", a["at"], "time-zone", a["time-zone"], "keep", a["keep"]}
	var step *console.Step
	if isNew {
		step = t.run("Add the job, and test its store", "backup add", []string{name, source, to.Location}, append(flags, "endpoint", to.Endpoint, "public-key", publicKey, "node", a["node"])...)
	} else {
		step = t.run("Apply the answers to the existing job", "backup set", []string{name}, flags...)
		if a["force"] != "" {
			step.Call.Flags["force"] = []string{"true"}
		}
	}
	step.Call.Secret, step.Call.Files = a["secret"], t.Files
	t.plan.Done, t.plan.Page, t.plan.PageName = "The backup job "+name+" is set up", "/backup?name="+name, "Show its progress"
	t.plan.Finish = func(ctx context.Context, _ string) ([]console.Instruction, error) {
		j, err := t.backupJob(ctx, name)
		return restoreInstructions(&j.Settings, a["node"]), err
	}
	return nil
}

func (t *task) backupJob(ctx context.Context, name string) (s job.Status, err error) {
	err = t.inv.Admin(func(c *admin.Conn) (err error) { s, _, err = job.Describe(ctx, c, name, time.Now()); return err })
	return s, err
}

// checkSameBackup refuses answers that describe another job than the existing one, or that would delete its backups without consent.
func (t *task) checkSameBackup(old *job.Status, source, publicKey string, to store.Config, keep int64) error {
	changed := old.Settings
	changed.Keep = keep
	switch {
	case backupcmd.SourceText(&old.Settings) != source || old.Location != to.Location || old.Endpoint != to.Endpoint || !slices.Contains(old.PublicKeys, publicKey) ||
		old.Every != command.DaySeconds || !to.IsS3() && !slices.Contains(old.Nodes, t.Answers["node"]):
		return wrongf("name", "A job named %s exists with other data, another store, another key or another interval. Enter another name, or edit that job under Backups.", old.Name)
	case !to.IsS3() && old.Backup.Error != "":
		return fmt.Errorf("the job %s exists, and its last backup has failed on node %s: %s", old.Name, old.Backup.Node, old.Backup.Error)
	case changed.KeepsLess(&old.Settings) && t.Answers["force"] == "":
		return wrongf("force", "The job %s exists, and keeps its backups for %s. Enter that period under More options, or tick this box to delete backups permanently after %s.",
			old.Name, command.SpanText(old.Keep), command.SpanText(keep))
	}
	return nil
}

// probeBackupStore reads from an S3 store, and attributes a failure to the answer that has caused it.
func (t *task) probeBackupStore(ctx context.Context, to store.Config) (err error) {
	if !to.IsS3() {
		return nil
	}
	if name := t.Answers["ca-file"]; name != "" {
		if to.Authorities = string(t.Files[name]); !x509.NewCertPool().AppendCertsFromPEM(t.Files[name]) {
			return wrongf("ca-file", "This file has no certificate in PEM format.")
		}
	}
	bucket, err := store.Open(to, t.Answers["secret"])
	if err != nil {
		return wrongIf("secret", err)
	}
	err = store.Probe(ctx, bucket)
	untrusted, isUntrusted := errors.AsType[*tls.CertificateVerificationError](err)
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return wrongf("ca-file", "Node %s does not trust the certificate of %s. Choose the certificate of the CA that has issued it.", t.Node, to.Endpoint)
	case isUntrusted:
		return wrongf("endpoint", "The server's certificate is not valid: %v.", untrusted.Err)
	case store.IsWrongKey(err):
		return wrongf("secret", "The server has rejected the access key or the secret key.")
	case store.IsMissingBucket(err):
		return wrongf("bucket", "The server has no such bucket. Create it there first.")
	case store.IsDenied(err):
		return wrongIf("access-key", err)
	}
	return wrongIf("endpoint", err)
}

// restoreInstructions returns the command that restores a job's backup without this cluster.
func restoreInstructions(j *job.Settings, node string) []console.Instruction {
	from, name, caFile := j.Config, j.Name, ""
	if from.Authorities != "" {
		caFile = backupCAFile
	}
	words := []string{"ashlar", "backup", "restore", from.Location, name, "restored", "--local"}
	note := "On any machine with Ashlar, this command restores the newest backup under the name \"restored\"."
	if j.Site {
		words, note = []string{"ashlar", "backup", "restore-site", from.Location, name}, "On a node of a new, empty cluster, this command restores everything."
	}
	for pair := range slices.Chunk([]string{"endpoint", from.Endpoint, "region", from.Region, "access-key", from.AccessKey, "ca-file", caFile, "key-file", backupKeyFile}, 2) {
		if pair[1] != "" {
			words = append(words, "--"+pair[0], pair[1])
		}
	}
	if from.VirtualHosted {
		words = append(words, "--virtual-hosted")
	}
	for i, word := range words {
		words[i] = command.ShellQuoted(word)
	}
	needs, browse := " It asks for the S3 secret key. Keep the command with the private key and the secret key.", "Open a folder under Files, and choose Backups."
	if !from.IsS3() {
		needs, browse = " Mount the disk or NAS there first. Keep the command with the private key.", "Use the console of node "+node+". "+browse
	}
	all := []console.Instruction{{Title: "If you lose the cluster", Note: note + needs, Text: strings.Join(words, " ")}}
	if caFile != "" {
		all = append(all, console.Instruction{Title: "The server's CA", Note: "That command reads this certificate from the file " + caFile + ".", Text: certificatesIn(from.Authorities)})
	}
	return append(all, console.Instruction{Title: "To restore single files", Note: browse})
}

// certificatesIn omits everything else that a PEM file has, such as a private key.
func certificatesIn(text string) string {
	var out []byte
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			out = append(out, pem.EncodeToMemory(block)...)
		}
	}
	return string(out)
}
