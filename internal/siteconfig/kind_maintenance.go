package siteconfig

import (
	"cmp"
	"context"
	"errors"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
)

var errNotReported = errors.New("the status of the cluster lacks these settings; try again")

var scrubKind = &kind[schema.Scrub]{
	kindInfo: kindInfo{name: "scrub", stage: Services},
	read: func(_ context.Context, c *cluster) ([]schema.Scrub, error) {
		if s := c.status.Scrub; s != nil {
			return []schema.Scrub{{Every: schema.FromSeconds(s.Every), Bandwidth: s.Bandwidth}}, nil
		}
		return nil, nil
	},
	clean: func(_ context.Context, _ *review, want, have *schema.Scrub) error {
		if have == nil {
			return errNotReported
		}
		want.Bandwidth = cmp.Or(want.Bandwidth, have.Bandwidth)
		return checkBandwidth("bandwidth", want.Bandwidth)
	},
	put: func(ctx context.Context, c *cluster, want, have *schema.Scrub) error {
		return c.conn.SetScrub(ctx, admin.ScrubSettings{Every: want.Every, Off: want.Every == 0, Bandwidth: ifChanged(want.Bandwidth, have.Bandwidth)})
	},
}

var metadataBackupKind = &kind[schema.MetadataBackup]{
	kindInfo: kindInfo{name: "metadata_backup", stage: Services},
	read: func(_ context.Context, c *cluster) ([]schema.MetadataBackup, error) {
		if s := c.status.MetadataBackup; s != nil {
			return []schema.MetadataBackup{schema.MetadataBackupOf(s)}, nil
		}
		return nil, nil
	},
	check: func(ctx context.Context, r *review, want, have *schema.MetadataBackup) error {
		switch {
		case have == nil:
			return errNotReported
		case want.Keep < 1:
			return errors.New("keep must be at least 1")
		case want.Keep >= have.Keep:
			return nil
		}
		backups, err := r.live.conn.MetadataBackups(ctx)
		if err == nil && len(backups) > want.Keep {
			return r.risky("the lower keep deletes metadata backups")
		}
		return err
	},
	put: func(ctx context.Context, c *cluster, want, _ *schema.MetadataBackup) error {
		// check has required the consent to a lower keep.
		return c.conn.SetMetadataBackup(ctx, admin.MetadataBackupSettings{Interval: &want.Interval, Keep: &want.Keep, Directory: &want.Directory, Force: true})
	},
}
