package buckets

import (
	"context"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A copy whose stream.BucketStateFile is lost still has its versions and locks. This file replaces
// the few settings that their import needs.

// inferState gives a copy with lost settings a state that changes no setting of a bucket.
func (r *restorer) inferState(ctx context.Context, b *bucketCopy) error {
	b.lostSettings, b.state = true, stream.BucketState{Name: b.mark, Created: math.MaxInt64}
	var decoder stream.EntryDecoder
	return r.eachEntry(ctx, b.stateDir, func(d *wire.DirEntry) error {
		if e, _ := decoder.Add(d.Name); e != nil { // new versions need higher positions
			b.state.Generation = max(b.state.Generation, uint16(ashlar.PartitionOf(e.Position)))
		}
		return nil
	})
}

// configured returns the element of [Options.Configured] with the name and the directory of a copy, or nil.
func (r *restorer) configured(b *bucketCopy) *admin.BucketInfo {
	n := slices.IndexFunc(r.opts.Configured, func(x admin.BucketInfo) bool { return x.Name == b.mark && x.Volume == r.volume && x.Path == b.path })
	if n < 0 {
		return nil
	}
	return &r.opts.Configured[n]
}

// replacementSettings returns the settings of a new bucket for a copy with lost settings. Without a
// configuration, they allow every version and lock.
func (r *restorer) replacementSettings(b *bucketCopy) wire.BucketSettings {
	switch c := r.configured(b); {
	case c == nil || c.ObjectLock:
		return wire.BucketSettings{Versioning: wire.VersioningEnabled, ObjectLock: true}
	case c.Versioning == admin.VersioningEnabled:
		return wire.BucketSettings{Versioning: wire.VersioningEnabled}
	case c.Versioning == admin.VersioningSuspended:
		return wire.BucketSettings{Versioning: wire.VersioningSuspended}
	}
	return wire.BucketSettings{}
}

// adaptToBucket limits the import of a copy with lost settings to the entries that the bucket allows, and warns of the loss.
func (im *importer) adaptToBucket(ctx context.Context, b *bucketCopy, result *Result) error {
	info, err := im.c.Admin().Bucket(ctx, im.ref.Name)
	if err != nil {
		return err
	}
	switch im.unversioned = info.Versioning == admin.VersioningOff; {
	case im.configured(b) != nil:
	case info.ObjectLock:
		result.Warning = "its saved settings are lost; it has versioning and object lock; set its access and default retention with `ashlar bucket set`"
	default:
		result.Warning = "its saved settings are lost, and it has no object lock; if its objects had locks, restore the backup into a new directory"
	}
	return nil
}
