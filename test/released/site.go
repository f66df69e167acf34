package released

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/test/harness"
)

// A cluster of a commit that has site backups also has these. The site job shares the key of
// the job of BackedUpVolume.
const (
	siteJob = "site"
	// clonesVolume has the file "original" and its clone "clone", so its backup has a Clone record.
	clonesVolume = "clones"
	// importedBucket has two versions of one object. It was restored from the backup of clonesVolume.
	importedBucket = "imported"
)

// clonedData is large enough for a backup to store its clone only once.
func clonedData() []byte { return bytes.Repeat([]byte("a cloned file..\n"), 32<<10) }

// siteFile holds the output of `ashlar config export --secrets`.
func (c *Cluster) siteFile() string { return filepath.Join(c.Dir, "site.toml") }

// siteStore is the store of the site job. It has another path in an unpacked cluster, so the job must never be due.
func (c *Cluster) siteStore() string { return filepath.Join(c.Dir, "site-store") }

// HasSiteBackup reports whether the cluster was stored with a site backup.
func (c *Cluster) HasSiteBackup() bool {
	_, err := os.Stat(c.siteFile())
	return err == nil
}

func (c *Cluster) runAll(ctx context.Context, lines ...string) error {
	for _, line := range lines {
		if _, err := c.Run(ctx, strings.Fields(line)...); err != nil {
			return err
		}
	}
	return nil
}

// MakeSiteBackup creates a site job with one backup, imports a bucket from it, and exports the
// configuration. It needs [Cluster.MakeBackupJob].
func (c *Cluster) MakeSiteBackup(ctx context.Context) error {
	if err := c.makeClonesVolume(ctx); err != nil {
		return err
	}
	if err := c.addPredecessor(ctx); err != nil {
		return err
	}
	if err := os.Mkdir(c.siteStore(), 0o700); err != nil {
		return err
	}
	return c.runAll(ctx,
		"backup add "+siteJob+" @site "+c.siteStore()+" --node n1 --every 100y --keep 100y --verify-every never --key-file "+c.BackupKey(),
		"backup run "+siteJob,
		"bucket remove "+importedBucket+" --force",
		"volume create restored",
		"backup restore "+siteJob+" restored:/ --source "+clonesVolume+": --key-file "+c.BackupKey(),
		"config export --secrets --output "+c.siteFile())
}

func (c *Cluster) makeClonesVolume(ctx context.Context) error {
	local := filepath.Join(filepath.Dir(c.Dir), "original")
	if err := os.WriteFile(local, clonedData(), 0o644); err != nil {
		return err
	}
	widenKey := "key set objects --bucket " + PlainBucket + " --bucket " + LockedBucket + " --bucket " + importedBucket
	if help, err := c.Run(ctx, "key", "set", "--help"); err != nil {
		return err
	} else if strings.Contains(help, "--force") { // since 0.16.0
		widenKey += " --force"
	}
	if err := c.runAll(ctx,
		"volume create "+clonesVolume,
		"fs cp "+local+" "+clonesVolume+":/original",
		"fs snapshot "+clonesVolume+":/original "+clonesVolume+":/clone",
		"bucket create "+importedBucket+" "+clonesVolume+":/objects --versioning",
		widenKey,
	); err != nil {
		return err
	}
	s3, err := c.S3(ctx)
	if err != nil {
		return err
	}
	b := s3.Bucket(importedBucket)
	err = harness.Poll(ctx, harness.HangTimeout, func() error {
		_, err := b.List(ctx, "")
		return err
	})
	for _, text := range []string{"the first version", "the second version"} {
		_, putErr := b.Put(ctx, "history", []byte(text))
		err = errors.Join(err, putErr)
	}
	return err
}

// addPredecessor stores the successor key of a made-up cluster, if the commit has such keys.
func (c *Cluster) addPredecessor(ctx context.Context) error {
	file := filepath.Join(filepath.Dir(c.Dir), "predecessor.toml")
	if _, err := c.Run(ctx, "config", "export", "--secrets", "--output", file); err != nil {
		return err
	}
	if text, err := os.ReadFile(file); err != nil || !bytes.Contains(text, []byte("successor_keys")) {
		return err
	}
	authority, err := trust.NewAuthority(ashlar.ClusterID{1})
	if err != nil {
		return err
	}
	key, err := authority.SuccessorKey()
	if err = errors.Join(err, os.WriteFile(file, fmt.Appendf(nil, "trust.successor_keys = [%q]\n", key), 0o600)); err != nil {
		return err
	}
	_, err = c.Run(ctx, "config", "apply", file)
	return err
}
