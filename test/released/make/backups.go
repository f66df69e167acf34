package main

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar/test/released"
)

// backups stores a metadata backup, a completed scrub and the settings of both, if the release has them.
func (c *making) backups(ctx context.Context) error {
	if has, err := released.Commands(ctx, c.Binary); err != nil || !slices.Contains(has, "metadata backup") {
		return err
	}
	return c.commands(ctx, "scrub set --every 200d --bandwidth 8MiB", "disk scrub --wait", "metadata set --interval 300d --keep 17", "metadata backup")
}

// backupJob stores a backup job with its backups, if the release has them.
func (c *making) backupJob(ctx context.Context) error {
	if has, err := released.Commands(ctx, c.Binary); err != nil || !slices.Contains(has, "backup add") {
		return err
	}
	return c.MakeBackupJob(ctx)
}

// siteBackup stores a site backup with a clone, and an imported bucket, if the release has them.
func (c *making) siteBackup(ctx context.Context) error {
	if has, err := released.Commands(ctx, c.Binary); err != nil || !slices.Contains(has, "backup restore-site") {
		return err
	}
	return c.MakeSiteBackup(ctx)
}
