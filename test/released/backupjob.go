package released

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
)

// BackedUpVolume names a volume and its backup job, in the cluster of a commit that has backup jobs. A directory
// store would need a fixed path, so the store is a bucket of the cluster itself: see [Cluster.ProxyS3]. Its first backup has the file
// "first", and an increment adds the file "second".
const BackedUpVolume = "backed-up"

// BackupKey returns the file with the private key of the backup job.
func (c *Cluster) BackupKey() string { return filepath.Join(c.Dir, "backup.key") }

// HasBackupJob reports whether the cluster was stored with a backup job.
func (c *Cluster) HasBackupJob() bool {
	_, err := os.Stat(c.BackupKey())
	return err == nil
}

// ProxyS3 serves the cluster's S3 gateway without the header by which a job recognizes and refuses its own
// cluster. It returns the flags that lead a job there.
func (c *Cluster) ProxyS3() (flags []string, stop func(), err error) {
	key, err := c.s3Key()
	secret := filepath.Join(filepath.Dir(c.Dir), "s3-secret")
	if err = errors.Join(err, os.WriteFile(secret, []byte(key.Secret), 0o600)); err != nil {
		return nil, nil, err
	}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: strings.TrimPrefix(s3Endpoint, "http://")})
	proxy.Transport = &http.Transport{DisableCompression: true}
	proxy.ModifyResponse = func(r *http.Response) error {
		r.Header.Del("X-Amz-Id-2")
		return nil
	}
	server := httptest.NewServer(proxy)
	return []string{"--endpoint", server.URL, "--access-key", key.AccessKey, "--secret-key-file", secret}, server.Close, nil
}

// MakeBackupJob creates the volume, the job and its backups. It needs the buckets.
func (c *Cluster) MakeBackupJob(ctx context.Context) error {
	store, stop, err := c.ProxyS3()
	if err != nil {
		return err
	}
	defer stop()
	for _, args := range [][]string{
		{"volume", "create", BackedUpVolume},
		{"backup", "keygen", c.BackupKey()},
	} {
		if _, err := c.Run(ctx, args...); err != nil {
			return err
		}
	}
	if err := c.putBackedUp(ctx, "first"); err != nil {
		return err
	}
	add := []string{"backup", "add", BackedUpVolume, BackedUpVolume + ":", "s3://" + PlainBucket + "/backups", "--every", "100y", "--keep", "100y", "--key-file", c.BackupKey()}
	if _, err := c.Run(ctx, append(add, store...)...); err != nil {
		return err
	}
	if _, err := c.Run(ctx, "backup", "run", BackedUpVolume); err != nil { // waits for the first backup
		return err
	}
	_, err = c.BackUp(ctx, "second")
	return err
}

// BackUp adds a file to BackedUpVolume, takes a backup, and returns the output of the command.
func (c *Cluster) BackUp(ctx context.Context, name string) (string, error) {
	if err := c.putBackedUp(ctx, name); err != nil {
		return "", err
	}
	return c.Run(ctx, "backup", "run", BackedUpVolume)
}

func (c *Cluster) putBackedUp(ctx context.Context, name string) error {
	local := filepath.Join(filepath.Dir(c.Dir), "backed-up")
	if err := os.WriteFile(local, BackedUpData(name), 0o644); err != nil {
		return err
	}
	_, err := c.Run(ctx, "fs", "cp", local, BackedUpVolume+":/"+name)
	return err
}

// BackedUpData returns the contents of a file. The first file outweighs the increments, so that the job extends its chain.
func BackedUpData(name string) []byte {
	if name != "first" {
		return []byte(name)
	}
	b := make([]byte, 4096)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}
