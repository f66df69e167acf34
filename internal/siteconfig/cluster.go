package siteconfig

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/units"
	"github.com/ashlarfs/ashlar/report"
)

// cluster gives the kinds access to a cluster.
type cluster struct {
	client  *client.Client
	conn    *admin.Conn
	docs    ashlar.DocumentStore
	sources units.Cluster
	secret  []byte
	status  *report.Status // before the first change
	keyDir  string
	force   bool // Options.Force
	warn    func(string)
	s3Keys  *admin.S3KeyCreator // nil until the first S3 key is created

	keys        *keyIndex          // see review.knownKeys
	fileBuckets map[string]bool    // the buckets that the file lists
	newBuckets  map[directory]bool // the directories of the buckets that the file creates
	newTeams    map[directory]bool // the missing directories of the file's team shares
}

func openCluster(ctx context.Context, c *client.Client, warn func(string)) (*cluster, error) {
	if warn == nil {
		warn = func(string) {}
	}
	conn := c.Admin()
	secret, err := conn.Secret(ctx)
	if err != nil {
		return nil, err
	}
	if len(secret) == 0 {
		return nil, ashlar.E("read the configuration", ashlar.Permission, "", errors.New("this needs an administrator key"))
	}
	status, err := conn.Summary(ctx)
	return &cluster{client: c, conn: conn, docs: conn, sources: c, secret: secret, status: status, warn: warn, newBuckets: map[directory]bool{}, newTeams: map[directory]bool{}}, err
}

func (c *cluster) warnf(format string, a ...any) {
	c.warn(fmt.Sprintf(format, ashlar.PrintableArgs(a)...))
}

// warnOfSecret reports a secret that cannot be decrypted, if err is not nil.
func (c *cluster) warnOfSecret(err error) {
	if err != nil {
		c.warnf("a secret is left out: %s", errorText(err))
	}
}

func (c *cluster) volumeStatus(name string) *report.VolumeStatus {
	if i := slices.IndexFunc(c.status.Volumes, func(v report.VolumeStatus) bool { return v.Name == name }); i >= 0 {
		return &c.status.Volumes[i]
	}
	return nil
}

// volume opens a volume as root.
func (c *cluster) volume(ctx context.Context, name string) (*client.Volume, error) {
	v, err := c.client.Volume(ctx, name)
	if err != nil {
		return nil, err
	}
	return v.WithContext(ctx).WithCred(ashlar.Cred{}), nil
}

// convert applies f to each element of a list.
func convert[From, To any](all []From, f func(*From) To) []To {
	out := make([]To, len(all))
	for i := range all {
		out[i] = f(&all[i])
	}
	return out
}
