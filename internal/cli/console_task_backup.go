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
	images, _ := t.g.completeImages(c, nil, "")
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
			{Key: "name", Label: "Name of the job", Advanced: true, Help: "By default, the job has the name of its data."},
		},
	}
	if t.Answers["variant"] == backupToDirectory {
		qs.First = []console.Instruction{{
			Title: "Mount the disk or NAS", Text: "mkdir -p " + consoleStores + "\nmount DEVICE-OR-SHARE " + consoleStores + " || rmdir " + consoleStores,
			Note: "Run this as root on the node, and add the mount to /etc/fstab. For another path, run `ashlar backup add` in a terminal.",
		}}
		nodes := nodeChoices(&choiceLookup{Call: console.Call{Status: t.Status, Gateways: t.Gateways}}).Choices
		for i := range nodes {
			nodes[i].Note = "" // a menu would show it in place of the name
		}
		qs.List = slices.Insert(qs.List, 2,
			console.Question{Key: "node", Label: "Node with the mount", Control: console.Menu, Default: t.Node, Choices: nodes, Required: true},
			console.Question{Key: "folder", Label: "Folder in " + consoleStores, Default: "store", Advanced: true, Required: true})
		return qs, nil
	}
	qs.Intro += " You need a bucket on an S3 server outside this cluster."
	qs.List = slices.Insert(qs.List, 2, []console.Question{
		{Key: "endpoint", Label: "S3 server", Example: "https://s3.example.com", Required: true},
		{Key: "bucket", Label: "Bucket", Example: "backups or backups/site-a", Required: true},
		{Key: "access-key", Label: "Access key", Required: true},
		{Key: "secret", Label: "Secret key", Control: console.Password, Required: true},
		{Key: "region", Label: "Region of the bucket", Example: "eu-central-1", Advanced: true},
		{Key: "ca-file", Label: "CA certificate of the server", Control: console.Upload, Advanced: true, Help: "Only if a private CA has issued the server's certificate."},
	}...)
	return qs, nil
}

// backupStore returns the store that the answers name.
func (t *task) backupStore() (store.Config, error) {
	a := t.Answers
	if a["variant"] == backupToDirectory {
		to := store.Config{Location: consoleStores + "/" + a["folder"]}
		if !isConsoleStore(to.Location) {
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
		step := t.run("Add the job, and test its store", "backup add", []string{name, source, to.Location},
			"endpoint", to.Endpoint, "region", a["region"], "access-key", to.AccessKey, "ca-file", a["ca-file"], "public-key", publicKey,
			"at", a["at"], "time-zone", a["time-zone"], "keep", a["keep"], "node", a["node"])
		step.Call.Secret, step.Call.Files = a["secret"], t.Files
	case err != nil:
		return err
	case sourceText(&old.Settings) == source && old.Location == to.Location && old.Endpoint == to.Endpoint && slices.Contains(old.PublicKeys, publicKey) &&
		(to.IsS3() || slices.Contains(old.Nodes, a["node"])):
		t.keep("The job %s exists, and keeps its times and credentials", name)
	default:
		return wrongf("name", "A job named %s exists with other settings. Enter another name, or edit that job under Backups.", name)
	}
	t.plan.Done, t.plan.Page, t.plan.PageName = "The backup job "+name+" is set up", "/backup?name="+name, "Show its progress"
	t.plan.Finish = func(context.Context, string) ([]console.Instruction, error) {
		return restoreInstructions(name, source, to, a["ca-file"], a["node"]), nil
	}
	return nil
}

// restoreInstructions returns the command that restores a job's backup without this cluster.
func restoreInstructions(name, source string, from store.Config, caFile, node string) []console.Instruction {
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
	needs, browse := " It asks for the S3 secret key. Keep the command with the private key and the secret key.", "Open a folder under Files, and choose Backups."
	if !from.IsS3() {
		needs, browse = " Mount the disk or NAS there first. Keep the command with the private key.", "Use the console of node "+node+". "+browse
	}
	return []console.Instruction{
		{Title: "If you lose the cluster", Note: note + needs, Text: strings.Join(words, " ")},
		{Title: "To restore single files", Note: browse},
	}
}
