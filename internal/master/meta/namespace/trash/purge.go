package trash

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// emptyTrash evaluates wire.EmptyTrash.
func emptyTrash(o *namespace.Op, m *wire.EmptyTrash) (wire.Message, error) {
	o.Name = "empty trash"
	if _, err := liveVolume(o, m.Volume); err != nil {
		return nil, err
	}
	gaps := loadGaps(o, m.Volume)
	defer gaps.store(o.Tx, m.Volume)
	b := &batch{ns: o}
	return b.eachEntry(&m.TrashBatch, func(e *namespace.TrashEntry) (wire.TrashResult, error) {
		noteGap(o, gaps, m.Volume, e, purgeEmptied)
		b.purge(m.Volume, e)
		return wire.TrashDone, nil
	})
}

// OrphanTrashed removes the trash entry of a file without a name, if it has one, during a restore of the metadata.
// The file is then an ordinary orphan.
func OrphanTrashed(tx key.Tx, i *namespace.Inode) error {
	o := namespace.OfflineOp(tx, 0)
	if o.Trash().Remove(i) {
		o.Count(i, 1)
		key.StoreMark(tx, key.Orphan(i.Attr.Inode))
		o.Put(i)
	}
	return o.Finish()
}

// Info describes the trash of a volume.
type Info struct {
	ID ashlar.VolumeID
	namespace.Trash
	// Volume is the zero value if the volume was deleted permanently.
	Volume namespace.Volume
	// Oldest is the moment of the oldest entry, if there are entries.
	Oldest namespace.TrashTime
	// Deleted is set if the volume itself is in the trash. Usage is then what it holds.
	Deleted *namespace.TrashTime
	Usage   namespace.Usage
	// Pools is nil unless the volume has several pools.
	Pools []namespace.UsedPool
}

// All returns the trashes of all volumes that have one, in order of ID.
func All(tx key.Tx) ([]Info, error) {
	var all []Info
	lo, hi := key.Range(0, key.KindTrash)
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		all = append(all, Info{ID: ashlar.VolumeID(key.Tail32(k, 0))})
		return true
	})
	o := &namespace.Op{Tx: tx, Name: "read trash"}
	for n := range all {
		t, deleted := &all[n], new(namespace.DeletedVolume)
		t.Trash = *o.Trash().Record(t.ID)
		switch {
		case o.Load(key.Volume(t.ID), &t.Volume):
		case o.Load(key.DeletedVolume(t.ID), deleted):
			t.Volume, t.Deleted = deleted.Volume, &deleted.TrashTime
			o.Load(key.Usage(ashlar.PartitionOf(t.Volume.Root), t.ID), &t.Usage)
		default:
			t.Retention = 0
		}
		t.Pools = o.SeveralPools(t.ID)
		for _, e := range oldestEntries(o, t.ID, 1) {
			t.Oldest = e.TrashTime
		}
	}
	return all, o.Damage
}

// Next returns the moment of the deletion that is purged next: the oldest entry, or the deleted volume.
// ok is false if there is neither.
func (t *Info) Next() (at namespace.TrashTime, ok bool) {
	if t.Entries == 0 && t.Deleted != nil {
		return *t.Deleted, true
	}
	return t.Oldest, t.Entries > 0
}

// Oldest returns the trash with the oldest deletion among those that match, or nil. limit is the
// oldest deletion in the other trashes that match, or nil.
func Oldest(all []Info, match func(*Info) bool) (oldest *Info, limit *namespace.TrashTime) {
	var first namespace.TrashTime
	for n := range all {
		t := &all[n]
		switch at, ok := t.Next(); {
		case !ok || !match(t):
		case oldest == nil:
			oldest, first = t, at
		case at.Before(first):
			oldest, limit, first = t, new(first), at
		case limit == nil || at.Before(*limit):
			limit = &at
		}
	}
	return oldest, limit
}

func oldestEntries(o *namespace.Op, v ashlar.VolumeID, limit int) []*namespace.TrashEntry {
	t := o.Trash().Record(v)
	if t.Entries == 0 {
		return nil
	}
	return scanEntries(o, v, t.First, t.Last+1, limit)
}

// PurgeLimits says how much of a trash Purge deletes, oldest first. It stops at the first limit that it reaches.
type PurgeLimits struct {
	// Until, unless nil, is the moment of the newest deletion to purge.
	Until *namespace.TrashTime
	// Entries is a limit unless it is 0.
	Entries uint64
	// SpareOpen starts the retention of open orphans again, instead of purging them.
	SpareOpen bool
	// Only, unless nil, limits the purge to these items.
	Only []Item
}

// Purged is the result of Purge.
type Purged struct {
	Bytes, Entries uint64
	// Volume says that the deleted volume itself was erased.
	Volume bool
}

// purgeMax is the most entries that one commit purges.
const purgeMax = 256

// Purge permanently deletes as many of the oldest entries of a trash as fit into one commit. After
// the last entry it erases the volume, if that is in the trash. It does nothing during a rollback.
func Purge(tx key.Tx, now int64, v ashlar.VolumeID, p PurgeLimits) (done Purged, err error) {
	o := &namespace.Op{Tx: tx, Env: &namespace.Env{Now: now}, Name: "purge trash"}
	if o.Snapshots().RollingBack(v) {
		return done, o.Damage
	}
	due := func(at namespace.TrashTime) bool {
		return (p.Until == nil || !p.Until.Before(at)) && (p.Entries == 0 || done.Entries < p.Entries)
	}
	entries, erases := purgeCandidates(o, v, p)
	gaps, cause := loadGaps(o, v), purgeExpired
	if p.Only != nil || p.Entries != 0 {
		cause = purgeEarly
	}
	b := &batch{ns: o}
	for _, e := range entries {
		if !due(e.TrashTime) || b.bytes > batchBytesMax {
			break
		}
		if p.Only == nil {
			o.Trash().Record(v).First = e.ID
		}
		if _, open := tx.Get(key.Orphan(e.Inode)); open && p.SpareOpen {
			if m, _ := o.Trash().Mark(e.Inode); m.Entry == e.ID {
				o.Trash().RenewEntry(v, e)
				continue
			}
		}
		noteGap(o, gaps, v, e, cause)
		done.Bytes += b.purge(v, e)
		done.Entries++
	}
	if gaps.store(tx, v); len(entries) > 0 || !erases {
		return done, o.Finish()
	}
	if d := new(namespace.DeletedVolume); o.Load(key.DeletedVolume(v), d) {
		if done.Volume = due(d.TrashTime); done.Volume {
			var u namespace.Usage
			o.Load(key.Usage(ashlar.PartitionOf(d.Root), v), &u)
			done.Bytes, err = u.Bytes, eraseFromTrash(o, v, d)
		}
	} else if _, exists := tx.Get(key.Volume(v)); !exists && p.Only == nil {
		tx.Delete(key.Trash(v))
		tx.Delete(key.TrashGaps(v))
	}
	if err != nil {
		return done, err
	}
	return done, o.Finish()
}

// RetentionChanged reports whether a volume's retention was changed after t was read.
func RetentionChanged(tx key.Tx, t *Info) bool {
	return t.Volume.Name != "" && (&namespace.Op{Tx: tx}).Trash().Record(t.ID).Retention != t.Retention
}

// Reclaimable returns the bytes that an early purge can free in each pool.
func (t *Info) Reclaimable() []namespace.UsedPool {
	if t.Pools != nil {
		return t.Pools
	}
	return []namespace.UsedPool{{ID: t.Volume.Pool, Trashed: t.Bytes + t.Usage.Bytes}}
}
