package cli

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
)

// backupKeyFile is the name under which the browser saves a new private key.
const backupKeyFile = "ashlar-backup.key"

func (t *task) askBackup(ctx context.Context) (*console.Questions, error) {
	sources := []console.Choice{{Value: job.SiteSource, Note: "Everything: all volumes and images, and the configuration"}}
	for _, v := range t.Status.Volumes {
		sources = append(sources, console.Choice{Value: v.Name + ":", Note: "Volume " + v.Name})
	}
	c := &cobra.Command{}
	c.SetContext(ctx)
	images, _ := t.g.completeImages(c, nil, "")
	for _, image := range images {
		sources = append(sources, console.Choice{Value: image, Note: "Image " + image})
	}
	return &console.Questions{
		Intro: "Takes an encrypted backup now and then every night, and keeps each one for 30 days. You need a bucket on an S3 server outside this cluster. " +
			"To back up to a directory instead, run `ashlar backup add` in a terminal.",
		Button: "Start backing up",
		List: []console.Question{
			{Key: "source", Label: "Data to back up", Control: console.Menu, Default: job.SiteSource, Choices: sources, Required: true},
			{Key: "endpoint", Label: "S3 server", Example: "https://s3.example.com", Required: true},
			{Key: "bucket", Label: "Bucket", Example: "backups or backups/site-a", Required: true},
			{Key: "access-key", Label: "Access key", Required: true},
			{Key: "secret", Label: "Secret key", Control: console.Password, Required: true},
			{
				Key: "public-key", Label: "Public key for the encryption", Control: console.PublicKey, Required: true,
				Help: "Create a key here or with `ashlar backup keygen`. The cluster stores only the public key.",
			},
			{Key: "saved", Label: "I have saved the private key in a place that survives the loss of this cluster", Control: console.Checkbox, Required: true},
			{Key: "at", Label: "Time of day", Default: "02:00", Advanced: true, Required: true},
			{Key: "time-zone", Label: "Time zone", Default: "UTC", Advanced: true, Required: true, Help: "Such as Europe/Berlin."},
			{Key: "keep", Label: "Keep each backup for", Default: "30d", Advanced: true, Required: true},
			{Key: "name", Label: "Name of the job", Advanced: true, Help: "By default, the job has the name of its data."},
			{Key: "region", Label: "Region of the bucket", Example: "eu-central-1", Advanced: true},
			{Key: "ca-file", Label: "CA certificate of the server", Control: console.Upload, Advanced: true, Help: "Only if a private CA has issued the server's certificate."},
		},
	}, nil
}

func (t *task) planBackup(ctx context.Context) error {
	a := t.Answers
	source, publicKey := a["source"], strings.ToLower(a["public-key"])
	name := cmp.Or(a["name"], strings.ReplaceAll(strings.Trim(source, "@:"), "/", "-"))
	to := store.Config{Location: "s3://" + strings.TrimPrefix(a["bucket"], "s3://"), Endpoint: a["endpoint"], AccessKey: a["access-key"], Region: a["region"]}
	to, err := to.Clean()
	if err != nil {
		return wrongIf(map[bool]string{false: "bucket", true: "endpoint"}[strings.Contains(err.Error(), "endpoint")], err)
	}
	_, wrongTime := parseAt(a["at"], daySeconds)
	_, wrongSpan := parseSeconds(a["keep"])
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
	var old *job.Job
	switch err := t.g.admin(func(c *admin.Conn) (err error) { old, err = job.Read(ctx, c, name); return err }); {
	case errors.Is(err, ashlar.NotExist):
		step := t.run("Add the job, and test the S3 server", "backup add", []string{name, source, to.Location},
			"endpoint", to.Endpoint, "region", a["region"], "access-key", to.AccessKey, "ca-file", a["ca-file"], "public-key", publicKey,
			"at", a["at"], "time-zone", a["time-zone"], "keep", a["keep"])
		step.Call.Secret, step.Call.Files = a["secret"], t.Files
	case err != nil:
		return err
	case sourceText(&old.Settings) == source && old.Location == to.Location && old.Endpoint == to.Endpoint && slices.Contains(old.PublicKeys, publicKey):
		t.keep("The job %s exists, and keeps its times and credentials", name)
	default:
		return wrongf("name", "A job named %s exists with other settings. Enter another name, or edit that job under Backups.", name)
	}
	t.plan.Done, t.plan.Page, t.plan.PageName = "The backup job "+name+" is set up", "/backup?name="+name, "Show its progress"
	t.plan.Finish = func(context.Context, string) ([]console.Instruction, error) {
		return restoreInstructions(name, source, to, a["ca-file"]), nil
	}
	return nil
}

// restoreInstructions returns the command that restores a job's backup without this cluster.
func restoreInstructions(name, source string, from store.Config, caFile string) []console.Instruction {
	words := []string{"ashlar", "backup", "restore", from.Location, name, "restored", "--local"}
	note := "On any machine with Ashlar, this command restores the newest backup under the name \"restored\"."
	if source == job.SiteSource {
		words, note = []string{"ashlar", "backup", "restore-site", from.Location, name}, "On a node of a new, empty cluster, this command restores everything."
	}
	for pair := range slices.Chunk([]string{"endpoint", from.Endpoint, "region", from.Region, "access-key", from.AccessKey, "ca-file", caFile, "key-file", backupKeyFile}, 2) {
		if pair[1] != "" {
			words = append(words, "--"+pair[0], pair[1])
		}
	}
	for i, word := range words {
		words[i] = shellQuoted(word)
	}
	return []console.Instruction{
		{Title: "If you lose the cluster", Note: note + " It asks for the S3 secret key. Keep the command with the private key and the secret key.", Text: strings.Join(words, " ")},
		{Title: "To restore single files", Note: "Open a folder under Files, and choose Backups."},
	}
}
