package store

import (
	"net/url"
	"path/filepath"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// Config says where a store is and how to reach it. It contains no secret.
type Config struct {
	// Location is an absolute directory, or s3://BUCKET or s3://BUCKET/PREFIX.
	Location string `json:"location"`
	// Bandwidth limits the bytes per second that are read and written. 0 is no limit.
	Bandwidth uint64 `json:"bandwidth,omitempty"`

	// Endpoint is the URL of the S3 server. There is no default.
	Endpoint string `json:"endpoint,omitempty"`
	// Region is the region in signatures. Empty means us-east-1.
	Region string `json:"region,omitempty"`
	// VirtualHosted puts the bucket into the host name instead of the path.
	VirtualHosted bool   `json:"virtual_hosted,omitempty"`
	AccessKey     string `json:"access_key,omitempty"`
	// Authorities are the CA certificates that verify the server, as PEM. Empty means the system's CAs.
	Authorities string `json:"authorities,omitempty"`
}

const s3Scheme = "s3://"

// IsS3 reports whether the store is a bucket. Otherwise it is a directory.
func (c Config) IsS3() bool {
	location := strings.TrimSpace(c.Location)
	return len(location) >= len(s3Scheme) && strings.EqualFold(location[:len(s3Scheme)], s3Scheme)
}

// Clean checks a configuration as a user typed it, and returns its canonical form.
func (c Config) Clean() (Config, error) {
	c.Location = strings.TrimSpace(c.Location)
	if c.IsS3() {
		return c.cleanS3()
	}
	dir := strings.TrimPrefix(c.Location, "file://")
	switch {
	case strings.Contains(dir, "://"): // not quoted, because a URL can contain a password
		return c, cmderr.Usagef("a backup store is a directory or s3://BUCKET/PREFIX; give the URL of an S3 server with --endpoint")
	case !filepath.IsAbs(dir):
		return c, cmderr.Usagef("backup store %q is neither an absolute directory nor s3://BUCKET/PREFIX", c.Location)
	case c != Config{Location: c.Location, Bandwidth: c.Bandwidth}:
		return c, cmderr.Usagef("backup store %q is a directory, so it takes no S3 options", c.Location)
	}
	if dir = filepath.Clean(dir); dir != strings.TrimSpace(dir) {
		return c, cmderr.Usagef("the name of the directory %q ends with a space", dir)
	}
	c.Location = dir
	return c, nil
}

// BucketAndPrefix splits the location of an S3 store. The prefix may be empty.
func (c Config) BucketAndPrefix() (bucket, prefix string) {
	bucket, prefix, _ = strings.Cut(strings.TrimRight(c.Location[len(s3Scheme):], "/"), "/")
	return bucket, prefix
}

func (c Config) cleanS3() (Config, error) {
	bucket, prefix := c.BucketAndPrefix()
	if bucket == "" || bucket[0] == '.' || strings.ContainsFunc(bucket, notInName) {
		return c, cmderr.Usagef("invalid bucket name: write the store as s3://BUCKET or s3://BUCKET/PREFIX, and give the server with --endpoint")
	}
	c.Location = s3Scheme + bucket
	if prefix != "" {
		if checkName(prefix) != nil || prefix != strings.TrimSpace(prefix) {
			return c, cmderr.Usagef("invalid prefix %q: no part of it may be empty, begin with a dot, end with a space or contain a backslash", prefix)
		}
		c.Location += "/" + prefix
	}
	c.Endpoint, c.Region, c.AccessKey = strings.TrimSpace(c.Endpoint), strings.TrimSpace(c.Region), strings.TrimSpace(c.AccessKey)
	if c.Endpoint == "" {
		return c, cmderr.Usagef("--endpoint is missing: give the URL of the S3 server that has %s, such as https://s3.example.com", c.Location)
	}
	if !strings.Contains(c.Endpoint, "://") {
		c.Endpoint = "https://" + c.Endpoint
	}
	u, err := url.Parse(c.Endpoint)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" {
		return c, cmderr.Usagef("invalid --endpoint: write https://HOST or https://HOST:PORT, without a bucket, path or password")
	}
	c.Endpoint = (&url.URL{Scheme: u.Scheme, Host: strings.ToLower(u.Host)}).String()
	switch {
	case c.AccessKey == "":
		return c, cmderr.Usagef("--access-key is missing: give the access key ID for %s", c.Location)
	case strings.ContainsFunc(c.AccessKey, func(r rune) bool { return r <= ' ' || r > '~' || r == ',' }):
		return c, cmderr.Usagef("invalid --access-key: it contains a space, a comma or a character that is not ASCII")
	case strings.ContainsFunc(c.Region, notInName):
		return c, cmderr.Usagef("invalid --region %q: a region looks like eu-central-1", c.Region)
	case c.Authorities != "" && u.Scheme == "http":
		return c, cmderr.Usagef("--ca-file needs an endpoint that begins with https://")
	}
	return c, nil
}

func notInName(r rune) bool {
	return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune("-._", r)
}

// Option changes how a store is accessed.
type Option func(*settings)

type settings struct {
	token  string
	own    string // see Outside
	notify func(string)
}

func applyOptions(options []Option) (s settings) {
	for _, apply := range options {
		apply(&s)
	}
	return s
}

// SessionToken gives the token of temporary credentials.
func SessionToken(token string) Option {
	return func(s *settings) { s.token = strings.TrimSpace(token) }
}

// Outside makes every request to an S3 gateway of a cluster fail with [ErrInsideCluster].
func Outside(cluster ashlar.ClusterID) Option {
	return func(s *settings) { s.own = cluster.String() }
}

// OnRetry makes the store call notify about once a minute while it retries failed requests, and with
// an empty text when the retries have ended. The calls are not concurrent.
// A directory retries only with this option, and only Read and List.
func OnRetry(notify func(text string)) Option {
	return func(s *settings) { s.notify = notify }
}

// Open returns the store that c describes, without accessing it. secret is the secret key for S3.
// No credentials are taken from anywhere else.
func Open(c Config, secret string, options ...Option) (Store, error) {
	c, err := c.Clean()
	if err != nil {
		return nil, err
	}
	if !c.IsS3() {
		return &directory{
			path: c.Location, pacer: newPacer(c.Bandwidth, clock.Real), confined: filepath.Dir(c.Location) == ConsoleDir,
			usage: vfs.OS.Usage, retrier: retrier{clock: clock.Real, notices: notices{notify: applyOptions(options).notify}},
		}, nil
	}
	s, err := newBucket(c, secret, clock.Real, options...)
	if err != nil {
		return nil, err
	}
	return s, nil
}
