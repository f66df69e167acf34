package siteconfig

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
)

var (
	userQuotaKind  = ownerQuotaKind("user_quota", false)
	groupQuotaKind = ownerQuotaKind("group_quota", true)
)

func ownerQuotaKind(name string, group bool) *kind[schema.OwnerQuota] {
	return &kind[schema.OwnerQuota]{
		kindInfo: kindInfo{name: name, stage: Services},
		nameOf: func(q *schema.OwnerQuota) string {
			if q.Default {
				return q.Volume + ":default"
			}
			return fmt.Sprint(q.Volume, ":", q.ID)
		},
		read: func(ctx context.Context, c *cluster) ([]schema.OwnerQuota, error) {
			return readOwnerQuotas(ctx, c, group)
		},
		check: func(_ context.Context, r *review, want, _ *schema.OwnerQuota) error {
			switch {
			case want.Default == (want.ID != 0):
				return errors.New("give either an id other than 0, or default = true")
			case want.Bytes == nil && want.Inodes == nil:
				return errors.New("give bytes, inodes or both")
			}
			return r.needVolume(want.Volume)
		},
		put: func(ctx context.Context, c *cluster, want, have *schema.OwnerQuota) error {
			v, err := c.volume(ctx, want.Volume)
			if err != nil {
				return err
			}
			owner := client.Owner{Group: group, Default: want.Default, ID: want.ID}
			limits := client.Limits{Bytes: want.Bytes, Inodes: want.Inodes}
			if have != nil && (have.Bytes != nil && want.Bytes == nil || have.Inodes != nil && want.Inodes == nil) {
				return v.ReplaceOwnerQuota(owner, limits)
			}
			return v.SetOwnerQuota(owner, limits)
		},
	}
}

func readOwnerQuotas(ctx context.Context, c *cluster, group bool) (all []schema.OwnerQuota, _ error) {
	for _, s := range c.status.Volumes {
		v, err := c.volume(ctx, s.Name)
		if err != nil {
			return nil, err
		}
		quotas, err := v.OwnerQuotas()
		if err != nil {
			return nil, err
		}
		for _, q := range quotas {
			if q.Owner.Group == group && q.Own != (client.Limits{}) {
				all = append(all, schema.OwnerQuota{Volume: s.Name, ID: q.Owner.ID, Default: q.Owner.Default, Bytes: q.Own.Bytes, Inodes: q.Own.Inodes})
			}
		}
	}
	return all, nil
}
