package cli

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/backup/store"
)

// storeHelp describes the argument STORE.
const storeHelp = `STORE is a directory, or s3://BUCKET/PREFIX together with --endpoint and
--access-key. The secret key is read from --secret-key-file, the environment
variable AWS_SECRET_ACCESS_KEY, the terminal or standard input.`

// storeOptions are the flags that say how to reach a backup store.
type storeOptions struct {
	config             store.Config
	caFile, secretFile string
}

func (o *storeOptions) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&o.config.Endpoint, "endpoint", "", "URL of the S3 server, such as https://s3.example.com")
	f.StringVar(&o.config.Region, "region", "", "region of the S3 bucket (default: us-east-1)")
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
	if c.IsS3() && c.AccessKey == "" {
		c.AccessKey = os.Getenv("AWS_ACCESS_KEY_ID")
	}
	if c, err = c.Clean(); err != nil || !c.IsS3() {
		return c, "", err
	}
	secret, err = g.readCredential(o.secretFile, "AWS_SECRET_ACCESS_KEY", "secret key of "+c.AccessKey)
	return c, secret, err
}

// open opens the store that an argument names.
func (o *storeOptions) open(_ context.Context, g *global, arg string) (_ store.Store, err error) {
	if !strings.Contains(arg, "://") {
		if arg, err = filepath.Abs(arg); err != nil {
			return nil, err
		}
	}
	c, secret, err := o.read(g, arg)
	if err != nil {
		return nil, err
	}
	return store.Open(c, secret)
}
