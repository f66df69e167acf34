package stream

import (
	"context"
	"strings"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The old versions, delete markers and unmapped objects of a bucket have no path. The exclusions treat
// their keys as paths below the bucket's directory.

// keyFilter is the part of a filteredTree that concerns these entries.
type keyFilter struct {
	buckets []*savedBucket

	scan     sync.Once
	excluded map[ashlar.Inode]uint32 // the number of excluded entries of each file
	scanErr  error
}

// excludedEntries returns a function that selects the excluded entries of a bucket in one of the two snapshots.
// A bucket whose state directory is in both filtered trees excludes the same keys in both.
func (f *volumeFilter) excludedEntries(ctx context.Context, b *savedBucket, snapshot uint64) (func(wire.BucketEntry) bool, error) {
	if f == nil {
		return func(wire.BucketEntry) bool { return false }, nil
	}
	tree := f.from
	if snapshot == f.to.snapshot.ID {
		tree = f.to
	}
	root, err := tree.directory(ctx, in(tree.snapshot, b.Root))
	return func(e wire.BucketEntry) bool { return tree.excludesKey(root, e.Key) }, err
}

func (t *filteredTree) excludesKey(root placement, key string) bool {
	return !root.included || t.exclusions.excludesBelow(root.state, key)
}

// countKeys counts the entries that refer to a file. The masters do not report the keys of a file, so the
// first file with an entry costs one listing of each bucket in which a pattern can match.
func (t *filteredTree) countKeys(ctx context.Context, ino ashlar.Inode) (included, excluded uint32, err error) {
	var saved wire.SavedObject
	if len(t.keys.buckets) > 0 {
		err = t.do(ctx, &wire.GetSavedObject{Inode: ino}, &saved)
	}
	if err != nil || saved.Entries == 0 {
		return 0, 0, err
	}
	t.keys.scan.Do(func() {
		t.keys.excluded = map[ashlar.Inode]uint32{}
		for i := 0; i < len(t.keys.buckets) && t.keys.scanErr == nil; i++ {
			t.keys.scanErr = t.findExcludedKeys(ctx, t.keys.buckets[i])
		}
	})
	excluded = min(t.keys.excluded[ino&inodeMask], saved.Entries)
	return saved.Entries - excluded, excluded, t.keys.scanErr
}

func (t *filteredTree) findExcludedKeys(ctx context.Context, b *savedBucket) error {
	root, err := t.directory(ctx, in(t.snapshot, b.Root))
	if err != nil || root.included && !strings.Contains(string(root.state), "\x01") {
		return err
	}
	m := wire.ListBucketEntries{Volume: t.fs.Volume().ID, Root: b.Root, To: t.snapshot.ID}
	return state.EachBucketEntry(ctx, t.do, m, func(page *wire.BucketEntryList) (bool, error) {
		for _, e := range page.Added {
			if !e.Marker && t.excludesKey(root, e.Key) {
				t.keys.excluded[e.Inode&inodeMask]++
			}
		}
		return true, nil
	})
}

func (t *filteredTree) do(ctx context.Context, m, reply wire.Message) error {
	return t.fs.Do(ctx, superuser, m, reply)
}
