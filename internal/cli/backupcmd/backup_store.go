package backupcmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// storeHelp describes the argument STORE.
const storeHelp = `STORE is a directory, or s3://BUCKET/PREFIX together with --endpoint and
--access-key. The secret key is read from --secret-key-file, the environment
variable AWS_SECRET_ACCESS_KEY, the terminal or standard input.`

// jobStoreHelp describes a command line without STORE.
const jobStoreHelp = storeHelp + `

If you omit STORE, the cluster supplies the job's store and its credentials.
For a directory, run the command on a node of the job.`

// ConsoleStores is the only directory in which the console may create backup stores.
const ConsoleStores = store.ConsoleDir

// IsConsoleStore reports whether location is a store in ConsoleStores.
func IsConsoleStore(location string) bool {
	name, ok := strings.CutPrefix(location, ConsoleStores+"/")
	return ok && job.ValidName(name)
}

// StoreOptions are the flags that say how to reach a backup store.
type StoreOptions struct {
	given              field.Changes // for schema.Jobs
	caFile, secretFile string
}

func (o *StoreOptions) addFlags(inv *command.Invocation, c *cobra.Command) {
	o.given = field.Changes{}
	inv.AddCreateFlags(c, o.given, schema.Jobs.Only("endpoint", "region", "virtual-hosted", "access-key").Fields)
	o.addFileFlags(c)
}

func (o *StoreOptions) addFileFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&o.secretFile, "secret-key-file", "", "read the S3 secret key from this file")
	f.StringVar(&o.caFile, "ca-file", "", "PEM file with the CA certificates that verify the S3 server (default: the system's CAs)")
}

// Read returns the configuration of the store at a location, and its secret key.
func (o *StoreOptions) Read(inv *command.Invocation, location string) (c store.Config, secret string, err error) {
	c = schema.Jobs.New(o.given).Config
	c.Location = location
	if c.Authorities, err = inv.ReadAuthorities(o.caFile); err != nil {
		return c, "", err
	}
	switch {
	case inv.InConsole() && !c.IsS3() && !IsConsoleStore(location):
		return c, "", cmderr.Usagef("the console accepts only the stores s3://BUCKET/PREFIX and %s/NAME: for another directory, run the command in a terminal", ConsoleStores)
	case !inv.InConsole() && c.IsS3():
		c.AccessKey = cmp.Or(c.AccessKey, os.Getenv("AWS_ACCESS_KEY_ID"))
		c.Region = cmp.Or(c.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
	}
	if c, err = c.Clean(); err != nil || !c.IsS3() {
		return c, "", err
	}
	secret, err = o.readSecretKey(inv)
	return c, secret, err
}

func (o *StoreOptions) readSecretKey(inv *command.Invocation) (string, error) {
	return inv.ReadCredential(o.secretFile, "AWS_SECRET_ACCESS_KEY", "S3 secret key")
}

// sessionToken returns the token of temporary credentials, unless the environment has it for another access key.
func sessionToken(inv *command.Invocation, accessKey string) string {
	if owner := strings.TrimSpace(os.Getenv("AWS_ACCESS_KEY_ID")); inv.InConsole() || owner != "" && owner != accessKey {
		return ""
	}
	return os.Getenv("AWS_SESSION_TOKEN")
}

// checkPermanentKey refuses temporary credentials for a job, which would fail when they expire.
func checkPermanentKey(inv *command.Invocation, c store.Config) error {
	if c.IsS3() && sessionToken(inv, c.AccessKey) != "" {
		return cmderr.Usagef("a backup job cannot use temporary credentials, because they expire: give a permanent access key, and unset AWS_SESSION_TOKEN")
	}
	return nil
}

func warnOfRetries(inv *command.Invocation) store.Option {
	return store.OnRetry(func(text string) { warnOfRetry(inv, text) })
}

func warnOfRetry(inv *command.Invocation, text string) {
	if text != "" {
		fmt.Fprintln(inv.Err, "warning:", ashlar.Printable(text))
	}
}

// open opens the store that an argument names.
func (o *StoreOptions) open(inv *command.Invocation, arg string) (_ store.Store, err error) {
	if !strings.Contains(arg, "://") {
		if arg, err = filepath.Abs(arg); err != nil {
			return nil, err
		}
	}
	c, secret, err := o.Read(inv, arg)
	if err != nil {
		return nil, err
	}
	return store.Open(c, secret, store.SessionToken(sessionToken(inv, c.AccessKey)), warnOfRetries(inv))
}

// openRepository opens the backups that the arguments [STORE] JOB name.
func (o *StoreOptions) openRepository(ctx context.Context, inv *command.Invocation, a []string) (*repository.Repository, error) {
	if len(a) == 1 {
		return o.openOfJob(ctx, inv, a[0])
	}
	s, err := o.open(inv, a[0])
	return repository.Open(s, a[1]), err
}

// openOfJob opens the backups of one of the cluster's jobs.
func (o *StoreOptions) openOfJob(ctx context.Context, inv *command.Invocation, name string) (r *repository.Repository, err error) {
	switch {
	case !job.ValidName(name):
		return nil, cmderr.Usagef("an argument is missing: give the store, and after it the name of the job")
	case schema.Jobs.New(o.given).Config != store.Config{} || o.caFile != "" || o.secretFile != "":
		return nil, cmderr.Usagef("the S3 options need the argument STORE: give it before the name of the job")
	}
	err = inv.Admin(func(a *admin.Conn) error {
		j, err := job.Read(ctx, a, name)
		if err != nil {
			return err
		}
		j.Bandwidth = 0 // which limits only the job's own work
		s, err := j.OpenStore(ctx, a, warnOfRetries(inv))
		if err != nil {
			return err
		}
		if r, err = j.Repository(ctx, a, s, time.Now()); err != nil || j.IsS3() {
			return err
		}
		_, err = s.List(ctx, name+"/")
		return cmderr.Hintf(err, "the directory is on node %s: run the command there, or use the console of that node", strings.Join(j.Nodes, " and "))
	})
	return r, err
}
