package main

import "context"

// backups stores a metadata backup, a completed scrub and the settings of both, if the release has them.
func (c *making) backups(ctx context.Context) error {
	if !c.has("metadata backup") {
		return nil
	}
	return c.commands(ctx, "scrub set --every 200d --bandwidth 8MiB", "disk scrub --wait", "metadata set --interval 300d --keep 17", "metadata backup")
}

// recoveryKey stores a recovery key and an encrypted metadata backup, if the release has them.
func (c *making) recoveryKey(ctx context.Context) error {
	if !c.has("encryption recovery-key") {
		return nil
	}
	return c.MakeRecoveryKey(ctx)
}

// backupJob stores a backup job with its backups, if the release has them.
func (c *making) backupJob(ctx context.Context) error {
	if !c.has("backup add") {
		return nil
	}
	return c.MakeBackupJob(ctx)
}

// siteBackup stores a site backup with a clone, and an imported bucket, if the release has them.
func (c *making) siteBackup(ctx context.Context) error {
	if !c.has("backup restore-site") {
		return nil
	}
	return c.MakeSiteBackup(ctx)
}
