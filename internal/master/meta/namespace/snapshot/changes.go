package snapshot

import (
	"bytes"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// snapshotsBetween returns the snapshots from one up to another, which is left out. Every key that differs
// between the two has a saved value in one of them. A to of 0 is the live volume.
func snapshotsBetween(o *namespace.Op, volume ashlar.VolumeID, from, to uint64) ([]*namespace.Snapshot, error) {
	all, err := namespace.Snapshots(o.Tx, volume)
	if err != nil {
		return nil, err
	}
	if _, err := findSnapshot(o, all, from, namespace.SnapshotReady); err != nil {
		return nil, err
	}
	if to != 0 {
		if _, err := findSnapshot(o, all, to, namespace.SnapshotReady); err != nil {
			return nil, err
		}
		if to < from {
			return nil, o.Reject(ashlar.Invalid, "the first snapshot must be older than the second")
		}
	}
	return slices.DeleteFunc(all, func(s *namespace.Snapshot) bool { return s.ID < from || to != 0 && s.ID >= to }), nil
}

// listChanges evaluates wire.ListChanges, or wire.ListObjectChanges if objects is set.
func listChanges(o *namespace.Op, m *wire.ListChanges, objects bool) (wire.Message, error) {
	o.Name = "list changes"
	between, err := snapshotsBetween(o, m.Volume, m.From, m.To)
	if err != nil {
		return nil, err
	}
	keys, next := changedKeys(o, between, m.After, wire.ChangesMax)
	if next != nil && next.Kind() > key.KindProtection { // the indexes of a bucket come last, and have long keys
		next = key.VersionedOf(key.Inode(next.Owner() + 1))
	}
	list := &wire.ChangeList{Next: next}
	var before, after namespace.PastInode
	for n, v := range keys {
		if ino := v.Owner(); n == 0 || keys[n-1].Owner() != ino {
			if before, err = o.Snapshots().InodeAt(ino, m.From); err != nil {
				return nil, err
			}
			if after, err = o.Snapshots().InodeAt(ino, m.To); err != nil {
				return nil, err
			}
			if !objects {
				before, after = before.Named(), after.Named()
			}
		}
		switch {
		case v.Kind() == key.KindInode:
			list.List = appendInodeChange(list.List, v.Owner(), before, after)
		case v.Kind() == key.KindProtection && objects && before.Inode != nil && after.Inode != nil:
			list.List = append(list.List, wire.Change{Inode: v.Owner(), Before: v.Owner(), After: v.Owner(), Data: before.Data != after.Data})
		case v.Kind() == key.KindDentry && before.Inode != nil && after.Inode != nil:
			if list.List, err = appendEntryChange(o, list.List, v, m); err != nil {
				return nil, err
			}
		}
	}
	return list, o.Damage
}

// changesPageMin is the least number of keys that one page reads of each snapshot.
const changesPageMin = 16

// changedKeys returns the first keys from a key on that some snapshots have saved, and the key to continue from.
func changedKeys(o *namespace.Op, snapshots []*namespace.Snapshot, from key.Versioned, limit int) (keys []key.Versioned, next key.Versioned) {
	each := max(changesPageMin, limit/max(len(snapshots), 1))
	for _, s := range snapshots {
		hi := key.SavedIndex(s.Volume, s.ID+1, nil)
		if next != nil {
			hi = key.SavedIndex(s.Volume, s.ID, next)
		}
		for n, k := range namespace.ScanKeys(o.Tx, key.SavedIndex(s.Volume, s.ID, from), hi, each+1) {
			if n == each {
				next = key.SavedIndexKey(k)
			} else {
				keys = append(keys, key.SavedIndexKey(k))
			}
		}
	}
	keys = slices.DeleteFunc(keys, func(v key.Versioned) bool { return next != nil && bytes.Compare(v, next) >= 0 })
	slices.SortFunc(keys, slices.Compare)
	if keys = slices.CompactFunc(keys, slices.Equal); len(keys) > limit {
		keys, next = keys[:limit], keys[limit]
	}
	return keys, next
}

// appendInodeChange lists an inode if it differs. A change of an extended attribute or a link also changes
// the inode's ctime, but clients can set that. So an inode with extended attributes is always listed.
func appendInodeChange(list []wire.Change, ino ashlar.Inode, before, after namespace.PastInode) []wire.Change {
	c := wire.Change{Inode: ino}
	if before.Inode != nil {
		c.Before = ino
	}
	if after.Inode != nil {
		c.After = ino
	}
	both := c.Before != 0 && c.After != 0
	c.Data = both && before.Data != after.Data
	if !c.Data && namespace.SameInSnapshots(before.Inode, after.Inode) && (!both || after.Xattrs == 0) {
		return list
	}
	return append(list, c)
}

func appendEntryChange(o *namespace.Op, list []wire.Change, v key.Versioned, m *wire.ListChanges) ([]wire.Change, error) {
	var entries [2]namespace.Dentry
	for n, snapshot := range []uint64{m.From, m.To} {
		value, err := o.Snapshots().ValueAt(v, snapshot)
		if err != nil {
			return nil, err
		}
		if value != nil {
			if err := key.Decode(value, &entries[n]); err != nil {
				return nil, ashlar.E(o.Name, ashlar.Corrupt, key.String(v.Key()), err)
			}
		}
	}
	if entries[0].Inode != entries[1].Inode {
		list = append(list, wire.Change{Inode: v.Owner(), Name: v.Name(), Before: entries[0].Inode, After: entries[1].Inode})
	}
	return list, nil
}
