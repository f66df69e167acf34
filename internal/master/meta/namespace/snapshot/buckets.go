package snapshot

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// listSavedBuckets evaluates wire.ListSavedBuckets.
func listSavedBuckets(o *namespace.Op, m *wire.ListSavedBuckets) (wire.Message, error) {
	o.Name = "list buckets"
	if _, err := snapshotsBetween(o, m.Volume, m.Snapshot, 0); err != nil {
		return nil, err
	}
	return bucket.ListSaved(o, m)
}

// listBucketEntries evaluates wire.ListBucketEntries.
func listBucketEntries(o *namespace.Op, m *wire.ListBucketEntries) (wire.Message, error) {
	o.Name = "list versions"
	between, err := snapshotsBetween(o, m.Volume, cmp.Or(m.From, m.To), m.To)
	if err != nil {
		return nil, err
	}
	root := key.Live(m.Root)
	isEntry := func(v key.Versioned) bool {
		return v.Valid() && v.Owner() == root && (v.Kind() == key.KindUnmapped || v.Kind() == key.KindVersion)
	}
	from := key.Versioned(m.After)
	if len(from) == 0 {
		from = key.VersionedOf(key.IndexFrom(key.KindUnmapped, root, ""))
	}
	if !isEntry(from) || m.To == 0 || !o.Snapshots().KeepsBuckets(cmp.Or(m.From, m.To)) {
		return nil, o.Reject(ashlar.Invalid, "the snapshot has no buckets, or the position in the listing is invalid")
	}
	var keys []key.Versioned
	var next key.Versioned
	if m.From != 0 {
		keys, next = changedKeys(o, between, from, o.Steps(entryPageMax))
	} else if keys, next, err = entryKeys(o, from, m.To); err != nil {
		return nil, err
	}
	list := &wire.BucketEntryList{}
	if isEntry(next) {
		list.Next = next
	}
	for _, v := range slices.DeleteFunc(keys, func(v key.Versioned) bool { return !isEntry(v) }) {
		var before wire.BucketEntry
		if m.From != 0 {
			before = bucket.EntryAt(o, v, m.From)
		}
		after := bucket.EntryAt(o, v, m.To)
		if before != after && before.Key != "" {
			list.Removed = append(list.Removed, before)
		}
		if before != after && after.Key != "" {
			list.Added = append(list.Added, after)
		}
	}
	return list, o.Damage
}

// entryPageMax keeps a page of entries with long keys below the size of a message.
const entryPageMax = 512

// entryKeys returns the next keys that a snapshot has in the index of unmapped objects or of versions.
func entryKeys(o *namespace.Op, from key.Versioned, snapshot uint64) (keys []key.Versioned, next key.Versioned, err error) {
	page, after, err := namespace.PageAt(o.Tx, from.Key(), snapshot, o.Steps(entryPageMax))
	for _, k := range slices.Sorted(maps.Keys(page)) {
		keys = append(keys, key.VersionedOf([]byte(k)))
	}
	switch {
	case after != nil:
		next = key.VersionedOf(after)
	case from.Kind() == key.KindUnmapped:
		next = key.VersionedOf(key.IndexFrom(key.KindVersion, from.Owner(), ""))
	}
	return keys, next, err
}
