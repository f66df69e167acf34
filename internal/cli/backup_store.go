package cli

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
)

// storeHelp describes the argument STORE.
const storeHelp = `STORE is a directory, or s3://BUCKET/PREFIX together with --endpoint and
--access-key. The secret key is read from --secret-key-file, the environment
variable AWS_SECRET_ACCESS_KEY, the terminal or standard input.`

// jobStoreHelp describes a command line without STORE.
const jobStoreHelp = storeHelp + `

If you omit STORE, the cluster supplies the job's store and its credentials.
For a directory, run the command on a node of the job.`

const consoleStores = store.ConsoleDir

func isConsoleStore(location string) bool {
	name, ok := strings.CutPrefix(location, consoleStores+"/")
	return ok && job.ValidName(name)
}

// storeOptions are the flags that say how to reach a backup store.
type storeOptions struct {
	config             store.Config
	caFile, secretFile string
}

func (o *storeOptions) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&o.config.Endpoint, "endpoint", "", "URL of the S3 server, such as https://s3.example.com")
	f.StringVar(&o.config.Region, "region", "", "region of the S3 bucket (default: AWS_REGION, AWS_DEFAULT_REGION or us-east-1)")
	f.BoolVar(&o.config.VirtualHosted, "virtual-hosted", false, "address the bucket as BUCKET.HOST instead of HOST/BUCKET (path style)")
	f.StringVar(&o.config.AccessKey, "access-key", "", "S3 access key ID (default: AWS_ACCESS_KEY_ID)")
	f.StringVar(&o.secretFile, "secret-key-file", "", "read the S3 secret key from this file")
	f.StringVar(&o.caFile, "ca-file", "", "PEM file with the CA certificates that verify the S3 server (default: the system's CAs)")
}

// read returns the configuration of the store at a location, and its secret key.
func (o *storeOptions) read(g *global, location string) (c store.Config, secret string, err error) {
	c = o.config
	c.Location = location
	if c.Authorities, err = g.readAuthorities(o.caFile); err != nil {
		return c, "", err
	}
	switch {
	case g.inConsole() && !c.IsS3() && !isConsoleStore(location):
		return c, "", usagef("the console accepts only the stores s3://BUCKET/PREFIX and %s/NAME: for another directory, run the command in a terminal", consoleStores)
	case !g.inConsole() && c.IsS3():
		c.AccessKey = cmp.Or(c.AccessKey, os.Getenv("AWS_ACCESS_KEY_ID"))
		c.Region = cmp.Or(c.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
	}
	if c, err = c.Clean(); err != nil || !c.IsS3() {
		return c, "", err
	}
	secret, err = o.readSecretKey(g)
	return c, secret, err
}

func (o *storeOptions) readSecretKey(g *global) (string, error) {
	return g.readCredential(o.secretFile, "AWS_SECRET_ACCESS_KEY", "S3 secret key")
}

// sessionToken returns the token of temporary credentials, unless the environment has it for another access key.
func (g *global) sessionToken(accessKey string) string {
	if owner := strings.TrimSpace(os.Getenv("AWS_ACCESS_KEY_ID")); g.inConsole() || owner != "" && owner != accessKey {
		return ""
	}
	return os.Getenv("AWS_SESSION_TOKEN")
}

// checkPermanentKey refuses temporary credentials for a job, which would fail when they expire.
func (g *global) checkPermanentKey(c store.Config) error {
	if c.IsS3() && g.sessionToken(c.AccessKey) != "" {
		return usagef("a backup job cannot use temporary credentials, because they expire: give a permanent access key, and unset AWS_SESSION_TOKEN")
	}
	return nil
}

func (g *global) warnOfRetries() store.Option { return store.OnRetry(g.warnOfRetry) }

func (g *global) warnOfRetry(text string) {
	if text != "" {
		fmt.Fprintln(g.Err, "warning:", ashlar.Printable(text))
	}
}

// open opens the store that an argument names.
func (o *storeOptions) open(g *global, arg string) (_ store.Store, err error) {
	if !strings.Contains(arg, "://") {
		if arg, err = filepath.Abs(arg); err != nil {
			return nil, err
		}
	}
	c, secret, err := o.read(g, arg)
	if err != nil {
		return nil, err
	}
	return store.Open(c, secret, store.SessionToken(g.sessionToken(c.AccessKey)), g.warnOfRetries())
}

// openRepository opens the backups that the arguments [STORE] JOB name.
func (o *storeOptions) openRepository(ctx context.Context, g *global, a []string) (*repository.Repository, error) {
	if len(a) == 1 {
		return o.openOfJob(ctx, g, a[0])
	}
	s, err := o.open(g, a[0])
	return repository.Open(s, a[1]), err
}

// openOfJob opens the backups of one of the cluster's jobs.
func (o *storeOptions) openOfJob(ctx context.Context, g *global, name string) (r *repository.Repository, err error) {
	switch {
	case !job.ValidName(name):
		return nil, usagef("an argument is missing: give the store, and after it the name of the job")
	case *o != storeOptions{}:
		return nil, usagef("the S3 options need the argument STORE: give it before the name of the job")
	}
	err = g.admin(func(a *admin.Conn) error {
		j, err := job.Read(ctx, a, name)
		if err != nil {
			return err
		}
		j.Bandwidth = 0 // which limits only the job's own work
		s, err := j.OpenStore(ctx, a, g.warnOfRetries())
		if err != nil {
			return err
		}
		if r, err = j.Repository(ctx, a, s, time.Now()); err != nil || j.IsS3() {
			return err
		}
		_, err = s.List(ctx, name+"/")
		return hintf(err, "the directory is on node %s: run the command there, or use the console of that node", strings.Join(j.Nodes, " and "))
	})
	return r, err
}
