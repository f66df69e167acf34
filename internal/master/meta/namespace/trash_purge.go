package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// emptyTrash evaluates wire.EmptyTrash.
func (o trashOp) emptyTrash(m *wire.EmptyTrash) (wire.Message, error) {
	o.name = "empty trash"
	if _, err := o.liveVolume(m.Volume); err != nil {
		return nil, err
	}
	gaps := o.loadGaps(m.Volume)
	defer gaps.store(o.tx, m.Volume)
	return o.eachEntry(&m.TrashBatch, func(e *trashEntry) (wire.TrashResult, error) {
		o.noteGap(gaps, m.Volume, e, purgeEmptied)
		o.purge(m.Volume, e)
		return wire.TrashDone, nil
	})
}

// purge deletes an entry permanently, and returns an estimate of the space that this frees.
func (o trashOp) purge(v ashlar.VolumeID, e *trashEntry) (freed uint64) {
	o.trashWork.bytes += trashEntryBytes / 2
	o.dropEntry(v, e.id)
	m, ok := o.markOf(e.Inode)
	if !ok || m.Entry != e.id { // the file has other names, or a newer entry
		return 0
	}
	i := o.inodeIfAny(e.Inode)
	if i == nil { // metadata from a mixed-release cluster can have a mark without its inode
		o.tx.Delete(key.Trashed(e.Inode))
		return 0
	}
	if !o.unmarkTrashed(i, m) { // the orphan is destroyed at its last close
		return 0
	}
	o.trashWork.bytes += variableBytes(i) + int(i.Xattrs)*ashlar.NameMax
	o.count(i, 1) // destroy subtracts it again
	o.destroy(i)
	if bytesOf(i) == 0 {
		return 0
	}
	return max(i.Attr.Size, wire.SmallFileSpace)
}

// OrphanTrashed makes a trashed file an ordinary orphan, during a restore of the metadata.
func OrphanTrashed(tx key.Tx, i *Inode) error {
	o := offlineOp(tx, 0)
	if o.trash().leaveTrash(i) {
		o.count(i, 1)
		key.StoreMark(tx, key.Orphan(i.Attr.Inode))
		o.put(i)
	}
	return o.settle()
}

// TrashInfo describes the trash of a volume.
type TrashInfo struct {
	ID ashlar.VolumeID
	Trash
	// Volume is the zero value if the volume was deleted permanently.
	Volume Volume
	// Oldest is the moment of the oldest entry, if there are entries.
	Oldest TrashTime
	// Deleted is set if the volume itself is in the trash. Usage is then what it holds.
	Deleted *TrashTime
	Usage   Usage
	// Pools is nil unless the volume has several pools.
	Pools []UsedPool
}

// Trashes returns the trashes of all volumes that have one, in order of ID.
func Trashes(tx key.Tx) ([]TrashInfo, error) {
	var all []TrashInfo
	lo, hi := key.Range(0, key.KindTrash)
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		all = append(all, TrashInfo{ID: ashlar.VolumeID(key.Tail32(k, 0))})
		return true
	})
	o := &op{tx: tx, name: "read trash"}
	for n := range all {
		t, deleted := &all[n], new(deletedVolume)
		t.Trash = *o.trash().trashOf(t.ID)
		switch {
		case o.trash().loadTrashRecord(key.Volume(t.ID), &t.Volume):
		case o.trash().loadTrashRecord(key.DeletedVolume(t.ID), deleted):
			t.Volume, t.Deleted = deleted.Volume, &deleted.TrashTime
			o.trash().loadTrashRecord(key.Usage(ashlar.PartitionOf(t.Volume.Root), t.ID), &t.Usage)
		default:
			t.Retention = 0
		}
		if r := o.pools().recordOf(t.ID); r.several() {
			t.Pools = r.List
		}
		for _, e := range o.trash().oldestEntries(t.ID, 1) {
			t.Oldest = e.TrashTime
		}
	}
	return all, o.damage
}

// Next returns the moment of the deletion that is purged next: the oldest entry, or the deleted volume.
// ok is false if there is neither.
func (t *TrashInfo) Next() (at TrashTime, ok bool) {
	if t.Entries == 0 && t.Deleted != nil {
		return *t.Deleted, true
	}
	return t.Oldest, t.Entries > 0
}

// OldestTrash returns the trash with the oldest deletion among those that match, or nil. limit is the
// oldest deletion in the other trashes that match, or nil.
func OldestTrash(all []TrashInfo, match func(*TrashInfo) bool) (oldest *TrashInfo, limit *TrashTime) {
	var first TrashTime
	for n := range all {
		t := &all[n]
		switch at, ok := t.Next(); {
		case !ok || !match(t):
		case oldest == nil:
			oldest, first = t, at
		case at.before(first):
			oldest, limit, first = t, new(first), at
		case limit == nil || at.before(*limit):
			limit = &at
		}
	}
	return oldest, limit
}

func (o trashOp) oldestEntries(v ashlar.VolumeID, limit int) []*trashEntry {
	t := o.trashOf(v)
	if t.Entries == 0 {
		return nil
	}
	return o.scanEntries(v, t.First, t.Last+1, limit)
}

// Purge says how much of a trash PurgeTrash deletes, oldest first. It stops at the first limit that it reaches.
type Purge struct {
	// Until, unless nil, is the moment of the newest deletion to purge.
	Until *TrashTime
	// Entries is a limit unless it is 0.
	Entries uint64
	// SpareOpen starts the retention of open orphans again, instead of purging them.
	SpareOpen bool
	// Only, unless nil, limits the purge to these items.
	Only []TrashItem
}

// Purged is the result of PurgeTrash.
type Purged struct {
	Bytes, Entries uint64
	// Volume says that the deleted volume itself was erased.
	Volume bool
}

// purgeMax is the most entries that one commit purges.
const purgeMax = 256

// PurgeTrash permanently deletes as many of the oldest entries of a trash as fit into one commit. After
// the last entry it erases the volume, if that is in the trash. It does nothing during a rollback.
func PurgeTrash(tx key.Tx, now int64, v ashlar.VolumeID, p Purge) (done Purged, err error) {
	o := &op{tx: tx, env: &Env{Now: now}, name: "purge trash"}
	if o.snapshots().snapshotsOf(v).rollingBack {
		return done, o.damage
	}
	due := func(at TrashTime) bool {
		return (p.Until == nil || !p.Until.before(at)) && (p.Entries == 0 || done.Entries < p.Entries)
	}
	entries, erases := o.trash().purgeCandidates(v, p)
	gaps, cause := o.trash().loadGaps(v), purgeExpired
	if p.Only != nil || p.Entries != 0 {
		cause = purgeEarly
	}
	for _, e := range entries {
		if !due(e.TrashTime) || o.trashWork.bytes > trashBytesMax {
			break
		}
		if p.Only == nil {
			o.trash().trashOf(v).First = e.id
		}
		if _, open := tx.Get(key.Orphan(e.Inode)); open && p.SpareOpen {
			if m, _ := o.trash().markOf(e.Inode); m.Entry == e.id {
				o.trash().renewEntry(v, e)
				continue
			}
		}
		o.trash().noteGap(gaps, v, e, cause)
		done.Bytes += o.trash().purge(v, e)
		done.Entries++
	}
	if gaps.store(tx, v); len(entries) > 0 || !erases {
		return done, o.settle()
	}
	if d := new(deletedVolume); o.trash().loadTrashRecord(key.DeletedVolume(v), d) {
		if done.Volume = due(d.TrashTime); done.Volume {
			var u Usage
			o.trash().loadTrashRecord(key.Usage(ashlar.PartitionOf(d.Root), v), &u)
			done.Bytes, err = u.Bytes, o.trash().eraseFromTrash(v, d)
		}
	} else if _, exists := tx.Get(key.Volume(v)); !exists && p.Only == nil {
		tx.Delete(key.Trash(v))
		tx.Delete(key.TrashGaps(v))
	}
	if err != nil {
		return done, err
	}
	return done, o.settle()
}

// RetentionChanged reports whether a volume's retention was changed after t was read.
func RetentionChanged(tx key.Tx, t *TrashInfo) bool {
	return t.Volume.Name != "" && (&op{tx: tx}).trash().trashOf(t.ID).Retention != t.Retention
}
