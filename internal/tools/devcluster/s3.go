package devcluster

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
)

// The S3 key of a local cluster, its first bucket, and the directory of the volume that holds its
// buckets.
const (
	s3KeyName   = "dev"
	s3Bucket    = "demo"
	s3Directory = "/buckets"
	s3Region    = "us-east-1"
)

// S3Credentials are the access key and the secret of a local cluster's S3 key.
type S3Credentials struct {
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
}

// S3Access tells a client how to use S3 on a local cluster.
type S3Access struct {
	Endpoint      string `json:"endpoint"`       // URL of the first node
	HTTPSEndpoint string `json:"https_endpoint"` // URL of the first node
	S3Credentials
	Region  string `json:"region"`
	Bucket  string `json:"bucket"`   // name of the first bucket
	CAFile  string `json:"ca_file"`  // verifies the certificates of the nodes
	EnvFile string `json:"env_file"` // shell script that exports the other fields
}

// S3Access returns the S3 settings for clients, or nil if the cluster was never started with S3.
func (c *Cluster) S3Access(s *State) *S3Access {
	if s.S3 == nil {
		return nil
	}
	return &S3Access{
		Endpoint: "http://" + s.Nodes[0].S3, HTTPSEndpoint: "https://" + s.Nodes[0].S3HTTPS, S3Credentials: *s.S3, Region: s3Region,
		Bucket: s3Bucket, CAFile: filepath.Join(c.Dir, "ca.pem"), EnvFile: filepath.Join(c.Dir, "s3.env"),
	}
}

// script returns the contents of the EnvFile.
func (a *S3Access) script() []byte {
	b := []byte("# S3 settings of a local Ashlar cluster. To use them in a shell, run: . THIS-FILE\n")
	for _, v := range [][2]string{
		{"AWS_ENDPOINT_URL", a.HTTPSEndpoint}, {"AWS_CA_BUNDLE", a.bundleFile()}, {"CURL_CA_BUNDLE", a.bundleFile()},
		{"AWS_ACCESS_KEY_ID", a.AccessKey}, {"AWS_SECRET_ACCESS_KEY", a.SecretKey},
		{"AWS_REGION", a.Region}, {"AWS_DEFAULT_REGION", a.Region},
		{"S3_BUCKET", a.Bucket}, {"S3_HTTP_URL", a.Endpoint}, {"S3_HTTPS_URL", a.HTTPSEndpoint}, {"S3_CA_FILE", a.CAFile},
	} {
		b = fmt.Appendf(b, "export %s='%s'\n", v[0], strings.ReplaceAll(v[1], "'", `'\''`))
	}
	return b
}

// bundleFile has the cluster's CA and the system's CAs, so that a shell with the EnvFile still trusts other servers.
func (a *S3Access) bundleFile() string { return filepath.Join(filepath.Dir(a.CAFile), "ca-bundle.pem") }

// systemAuthorities returns the CA certificates of this machine, if they are in one of the usual files.
func systemAuthorities() []byte {
	for _, file := range []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"} {
		if text, err := os.ReadFile(file); err == nil {
			return text
		}
	}
	return nil
}

func newS3Credentials() *S3Credentials {
	return &S3Credentials{AccessKey: "ASH" + rand.Text()[:17], SecretKey: (rand.Text() + rand.Text())[:40]}
}

// errS3KeyRevoked means that the cluster never accepts the credentials again.
var errS3KeyRevoked = errors.New("the S3 key was revoked")

// addS3 gives every node its S3 ports, and the cluster its credentials. The nodes must be gateways.
func (s *State) addS3(kept ports) error {
	if s.S3 == nil {
		s.S3 = newS3Credentials()
	}
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.S3 == "" {
			addrs, err := kept.choose(2, 0, s.taken())
			if err != nil {
				return err
			}
			n.S3, n.S3HTTPS = addrs[0], addrs[1]
		}
	}
	return nil
}

var (
	gatewayHeading = regexp.MustCompile(`(?m)^\[gateway\].*\n`)
	s3Setting      = regexp.MustCompile(`(?m)^s3(_https)? *=`)
)

// addS3Settings adds the S3 ports of a gateway to its configuration, unless that already has some.
// It keeps manual edits.
func addS3Settings(file string, n Node) error {
	old, err := os.ReadFile(file)
	if err != nil || s3Setting.Match(old) {
		return err
	}
	heading := gatewayHeading.Find(old)
	text := bytes.Replace(old, heading, fmt.Appendf(nil, "%ss3       = %q\ns3_https = %q\n", heading, n.S3, n.S3HTTPS), 1)
	return config.WriteFile(file, text, 0o644)
}

// readyS3 creates the key and the files for clients, and waits until every gateway serves S3.
func (c *Cluster) readyS3(ctx context.Context, a Admin, s *State, members []Node) (at string, err error) {
	authority, err := a.EnsureS3(ctx, s.Volume, *s.S3)
	if errors.Is(err, errS3KeyRevoked) {
		s.S3 = newS3Credentials()
		if err = s.save(c.Dir); err == nil {
			authority, err = a.EnsureS3(ctx, s.Volume, *s.S3)
		}
	}
	if access := c.S3Access(s); err == nil {
		err = errors.Join(config.WriteFile(access.CAFile, authority, 0o644), config.WriteFile(access.EnvFile, access.script(), 0o600),
			config.WriteFile(access.bundleFile(), slices.Concat(authority, systemAuthorities()), 0o644))
	}
	if err != nil {
		return "the S3 key", err
	}
	secure := tls.Dialer{Config: &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}}
	secure.Config.RootCAs.AppendCertsFromPEM(authority)
	for _, n := range members {
		if n.S3 == "" {
			continue
		}
		err := wait(ctx, func() bool {
			conn, err := secure.DialContext(ctx, "tcp", n.S3HTTPS)
			if err == nil {
				conn.Close()
			}
			// An unknown certificate is one that the user has configured.
			_, unknown := errors.AsType[*tls.CertificateVerificationError](err)
			return (err == nil || unknown) && answers(n.S3)
		})
		if err != nil {
			return "S3 on " + n.Name, err
		}
	}
	return "", nil
}

// EnsureS3 implements Admin. It creates the bucket only together with the key, so that a bucket
// that the user has removed does not return.
func (a connAdmin) EnsureS3(ctx context.Context, volume string, cred S3Credentials) (authority []byte, err error) {
	trust, err := a.Trust(ctx)
	if err != nil {
		return nil, err
	}
	keys, _, err := admin.ReadS3Keys(ctx, a)
	if err != nil || slices.ContainsFunc(keys, func(k admin.S3Key) bool { return k.AccessKey == cred.AccessKey }) {
		return trust.Certificate, err
	}
	switch revoked, err := admin.ReadRevokedKeys(ctx, a); {
	case err != nil:
		return nil, err
	case slices.ContainsFunc(revoked, func(k admin.RevokedKey) bool { return k.ID == cred.AccessKey }):
		return nil, errS3KeyRevoked
	}
	key := &admin.S3Key{
		Name: s3KeyName, AccessKey: cred.AccessKey, Buckets: []string{admin.AllBuckets}, CreateIn: volume + ":" + s3Directory, BypassGovernance: true,
		Configure: true,
	}
	_, err = a.CreateBucket(ctx, s3Bucket, admin.BucketOptions{Creator: key})
	if err != nil && !errors.Is(err, ashlar.Exist) && !errors.Is(err, ashlar.Busy) {
		return nil, err
	}
	if _, err = a.CreateS3Key(ctx, key, cred.SecretKey); err == nil { // it may replace a revoked key
		_, err = a.InheritS3Rights(ctx, key)
	}
	return trust.Certificate, err
}
