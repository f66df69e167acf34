package buckets

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// RollbackRisks describes how a rollback could open buckets, expire their objects or end their versioning.
func RollbackRisks(ctx context.Context, c *client.Client, s client.VolumeSnapshot) (risks []string, err error) {
	volume, err := c.VolumeID(ctx, s.Volume)
	if err != nil {
		return nil, err
	}
	saved, _, err := state.SavedBuckets(ctx, plumbing.Wire(c.Admin()).Do, volume, s.ID)
	if err != nil || len(saved) == 0 {
		return nil, err
	}
	records, err := c.Admin().Buckets(ctx)
	if err != nil {
		return nil, err
	}
	live := map[uint64]admin.BucketInfo{} // a bucket that the rollback brings back has the zero value
	for _, b := range records {
		live[b.ID] = b
	}
	for _, b := range saved {
		var past admin.Bucket
		if json.Unmarshal(b.Document, &past) != nil { // no gateway serves a bucket with such a record
			continue
		}
		now := live[b.ID]
		changes := riskyChanges(now.Bucket, past)
		if now.Versioning == admin.VersioningEnabled && !now.ObjectLock && b.Settings.Versioning != wire.VersioningEnabled {
			changes = append(changes, "versioning is turned off")
		}
		if len(changes) > 0 {
			risks = append(risks, fmt.Sprintf("bucket %s: %s", b.Name, strings.Join(changes, ", ")))
		}
	}
	return risks, nil
}

func riskyChanges(now, past admin.Bucket) (changes []string) {
	if past.PublicRead && !now.PublicRead {
		changes = append(changes, "public read is turned on")
	}
	if past.HonorsACLs() { // an object may have become private since
		changes = append(changes, "earlier ACLs return")
	}
	if a, b := now.Block(), past.Block(); a.BlockPublicACLs && !b.BlockPublicACLs || a.IgnorePublicACLs && !b.IgnorePublicACLs ||
		a.BlockPublicPolicy && !b.BlockPublicPolicy || a.RestrictPublicBuckets && !b.RestrictPublicBuckets {
		changes = append(changes, "the public access block is weakened")
	}
	switch {
	case past.Policy == now.Policy:
	case past.Policy == "": // the policy may deny access
		changes = append(changes, "the policy is removed")
	default:
		changes = append(changes, "an earlier policy returns")
	}
	if past.Lifecycle != now.Lifecycle && past.Lifecycle != "" {
		changes = append(changes, "earlier lifecycle rules return")
	}
	return changes
}
