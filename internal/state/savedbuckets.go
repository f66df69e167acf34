package state

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// SavedBuckets returns the buckets of a volume snapshot, in order of their directories. complete is false if
// the snapshot does not keep buckets. do sends an operation in a session.
func SavedBuckets(ctx context.Context, do func(context.Context, wire.Message, wire.Message) error, volume ashlar.VolumeID, snapshot uint64) (
	all []wire.SavedBucket, complete bool, err error,
) {
	for m := (&wire.ListSavedBuckets{Volume: volume, Snapshot: snapshot}); ; {
		var page wire.SavedBucketList
		if err := do(ctx, m, &page); err != nil {
			return nil, false, err
		}
		if all, m.From = append(all, page.List...), page.Next; m.From == 0 {
			return all, page.Complete, nil
		}
	}
}

// EachBucketEntry calls f with the pages of a listing, until f returns false.
func EachBucketEntry(ctx context.Context, do func(context.Context, wire.Message, wire.Message) error, m wire.ListBucketEntries,
	f func(*wire.BucketEntryList) (more bool, err error),
) error {
	for {
		var page wire.BucketEntryList
		if err := do(ctx, &m, &page); err != nil {
			return err
		}
		if more, err := f(&page); !more || err != nil || len(page.Next) == 0 {
			return err
		}
		m.After = page.Next
	}
}
