package siteconfig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/wire"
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

type metadataBackup struct {
	Interval  time.Duration `json:"interval"`
	Keep      int           `json:"keep"`
	Directory string        `json:"directory"`
}

var metadataBackupKind = &kind[metadataBackup]{
	kindInfo: kindInfo{name: "metadata_backup", stage: Services, kept: []string{"interval", "keep"}},
	read: func(_ context.Context, c *cluster) ([]metadataBackup, error) {
		if s := c.status.MetadataBackup; s != nil {
			return []metadataBackup{{schema.FromSeconds(s.Interval), s.Keep, s.Directory}}, nil
		}
		return nil, nil
	},
	check: func(ctx context.Context, r *review, want, have *metadataBackup) error {
		switch {
		case have == nil:
			return errNotReported
		case want.Keep < 1 || want.Keep > wire.MetadataBackupsMax:
			return fmt.Errorf("keep must be between 1 and %d", wire.MetadataBackupsMax)
		case want.Directory != "" && !path.IsAbs(want.Directory):
			return errors.New("directory must be an absolute path")
		}
		if err := schema.CheckInterval(want.Interval); err != nil {
			return fmt.Errorf("interval %w", err)
		}
		if want.Keep >= have.Keep {
			return nil
		}
		backups, err := r.live.conn.MetadataBackups(ctx)
		if err == nil && len(backups) > want.Keep {
			return r.risky("the lower keep deletes metadata backups")
		}
		return err
	},
	put: func(ctx context.Context, c *cluster, want, _ *metadataBackup) error {
		// check has required the consent to a lower keep.
		return c.conn.SetMetadataBackup(ctx, admin.MetadataBackupSettings{Interval: &want.Interval, Keep: &want.Keep, Directory: &want.Directory, Force: true})
	},
}
