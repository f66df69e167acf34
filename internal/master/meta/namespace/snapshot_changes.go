package namespace

import (
	"bytes"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// listChanges evaluates wire.ListChanges. Every key that differs between two snapshots has a saved
// value in one of the snapshots from the older one up to the newer one.
func (o snapshotOp) listChanges(m *wire.ListChanges) (wire.Message, error) {
	o.name = "list changes"
	all, err := Snapshots(o.tx, m.Volume)
	if err != nil {
		return nil, err
	}
	if _, err := o.findSnapshot(all, m.From, SnapshotReady); err != nil {
		return nil, err
	}
	if m.To != 0 {
		if _, err := o.findSnapshot(all, m.To, SnapshotReady); err != nil {
			return nil, err
		}
		if m.To < m.From {
			return nil, o.reject(ashlar.Invalid, "the first snapshot must be older than the second")
		}
	}
	all = slices.DeleteFunc(all, func(s *Snapshot) bool { return s.ID < m.From || m.To != 0 && s.ID >= m.To })
	keys, next := o.changedKeys(all, m.After)
	list := &wire.ChangeList{Next: next}
	var before, after pastInode
	for n, v := range keys {
		if ino := v.Owner(); n == 0 || keys[n-1].Owner() != ino {
			if before, err = o.inodeAt(ino, m.From); err != nil {
				return nil, err
			}
			if after, err = o.inodeAt(ino, m.To); err != nil {
				return nil, err
			}
		}
		switch {
		case v.Kind() == key.KindInode:
			list.List = appendInodeChange(list.List, v.Owner(), before, after)
		case v.Kind() == key.KindDentry && before.Inode != nil && after.Inode != nil:
			if list.List, err = o.appendEntryChange(list.List, v, m); err != nil {
				return nil, err
			}
		}
	}
	return list, o.damage
}

// changedKeys returns the first keys from a key on that some snapshots have saved, and the key to continue from.
func (o snapshotOp) changedKeys(snapshots []*Snapshot, from key.Versioned) (keys []key.Versioned, next key.Versioned) {
	each := max(scanPageMin, wire.ChangesMax/max(len(snapshots), 1))
	for _, s := range snapshots {
		hi := key.SavedIndex(s.Volume, s.ID+1, nil)
		if next != nil {
			hi = key.SavedIndex(s.Volume, s.ID, next)
		}
		for n, k := range indexed(o.tx, key.SavedIndex(s.Volume, s.ID, from), hi, each+1) {
			if n == each {
				next = key.SavedIndexKey(k)
			} else {
				keys = append(keys, key.SavedIndexKey(k))
			}
		}
	}
	keys = slices.DeleteFunc(keys, func(v key.Versioned) bool { return next != nil && bytes.Compare(v, next) >= 0 })
	slices.SortFunc(keys, slices.Compare)
	if keys = slices.CompactFunc(keys, slices.Equal); len(keys) > wire.ChangesMax {
		keys, next = keys[:wire.ChangesMax], keys[wire.ChangesMax]
	}
	return keys, next
}

// appendInodeChange lists an inode if it differs. A change of an extended attribute or a link also changes
// the inode's ctime, but clients can set that. So an inode with extended attributes is always listed.
func appendInodeChange(list []wire.Change, ino ashlar.Inode, before, after pastInode) []wire.Change {
	c := wire.Change{Inode: ino}
	if before.Inode != nil {
		c.Before = ino
	}
	if after.Inode != nil {
		c.After = ino
	}
	both := c.Before != 0 && c.After != 0
	c.Data = both && before.data != after.data
	if !c.Data && sameInSnapshots(before.Inode, after.Inode) && (!both || after.Xattrs == 0) {
		return list
	}
	return append(list, c)
}

func (o snapshotOp) appendEntryChange(list []wire.Change, v key.Versioned, m *wire.ListChanges) ([]wire.Change, error) {
	var entries [2]Dentry
	for n, snapshot := range []uint64{m.From, m.To} {
		s, _, err := valueAt(o.tx, v, snapshot)
		if err != nil {
			return nil, err
		}
		if s.Present {
			if err := key.Decode(s.Value, &entries[n]); err != nil {
				return nil, ashlar.E(o.name, ashlar.Corrupt, key.String(v.Key()), err)
			}
		}
	}
	if entries[0].Inode != entries[1].Inode {
		list = append(list, wire.Change{Inode: v.Owner(), Name: v.Name(), Before: entries[0].Inode, After: entries[1].Inode})
	}
	return list, nil
}
