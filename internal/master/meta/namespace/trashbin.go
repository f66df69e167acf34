package namespace

import (
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The trash has an entry for each deleted name. An inode that has lost its last name is trashed once
// nobody has it open. A trashed inode keeps its record, its extended attributes and its data. It
// counts in no usage, and clients cannot reach it. This file puts names and inodes into the trash.

// reopenedAfter is how long an orphan must stay open for its retention to begin again at its last close.
const reopenedAfter = int64(time.Minute)

// TrashStore reads and writes the records of the trash. Package trash lists, restores and purges the entries.
type TrashStore struct{ op *Op }

// Trash returns the operation's view of the trash.
func (o *Op) Trash() TrashStore { return TrashStore{o} }

// trashWork is the state of the trash during one operation.
type trashWork struct {
	// now is the leader's time of day. A journal replaces Env.Now with the time of its client.
	now int64

	// replacing says that the operation gives the names that it deletes to other files.
	replacing bool

	liveVolume ashlar.VolumeID // is known not to be deleted

	volume      ashlar.VolumeID // of record, or 0
	record, was Trash
}

// Record returns the trash of a volume. Finish writes it back.
func (tb TrashStore) Record(v ashlar.VolumeID) *Trash {
	w := &tb.op.trashWork
	if w.volume != v {
		tb.storeTrash()
		var t Trash
		tb.op.Load(key.Trash(v), &t)
		w.volume, w.record, w.was = v, t, t
	}
	return &w.record
}

func (tb TrashStore) storeTrash() {
	if w := &tb.op.trashWork; w.record != w.was {
		w.was = w.record
		tb.op.Tx.Set(key.Trash(w.volume), key.Encode(new(w.record)))
	}
}

// Mark returns the record of an inode whose last name is in the trash.
func (tb TrashStore) Mark(ino ashlar.Inode) (m TrashMark, ok bool) {
	ok = tb.op.Load(key.Trashed(ino), &m)
	return m, ok
}

// Entry returns an entry of a volume's trash, or nil.
func (tb TrashStore) Entry(v ashlar.VolumeID, id uint64) *TrashEntry {
	e := &TrashEntry{ID: id}
	if !tb.op.Load(key.TrashEntry(v, id), e) {
		return nil
	}
	return e
}

// Clock is TrashClock. A damaged record fails the operation in Finish.
func (tb TrashStore) Clock() int64 {
	var clock key.Number
	tb.op.Load(key.TrashClock(), &clock)
	return int64(clock)
}

// IsTrashed reports whether an inode is trashed.
func IsTrashed(tx key.Tx, ino ashlar.Inode) bool {
	m, _ := (&Op{Tx: tx}).Trash().Mark(ino)
	return m.Closed
}

// inTrash reports whether an inode is trashed, or belongs to a volume in the trash.
func (tb TrashStore) inTrash(i *Inode) bool {
	if i.Attr.Nlink == 0 && IsTrashed(tb.op.Tx, i.Attr.Inode) {
		return true
	}
	if tb.op.trashWork.liveVolume != i.Volume {
		if _, deleted := tb.op.Tx.Get(key.DeletedVolume(i.Volume)); deleted {
			return true
		}
		tb.op.trashWork.liveVolume = i.Volume
	}
	return false
}

// VariableBytes estimates the part of an inode's record that can be large.
func VariableBytes(i *Inode) int {
	return len(i.Target) + len(i.Object.Layout.Segments)*(12+4*ashlar.StripeWidthMax)
}

// DeleteName takes a name out of a directory, and puts it into the trash. The caller writes the directory.
func (tb TrashStore) DeleteName(dir *Inode, name string, d Dentry, i *Inode, deleter uint32) {
	before := dir.Attr.Mtime
	tb.op.dropName(dir, name, d)
	tb.trashName(dir, name, i, before, Removal{Deleter: deleter, Replaced: tb.op.trashWork.replacing})
	tb.op.unlink(i, dir.Attr.Inode, d.Cookie)
}

// trashName adds the entry for a name that unlink is about to take from an inode. mtime is the
// modification time that dir had with the name.
func (tb TrashStore) trashName(dir *Inode, name string, i *Inode, mtime int64, r Removal) {
	v, ok := tb.admittingVolume(i)
	if !ok || tb.op.ProtectionOf(i).Entries > 0 { // a bucket keeps the file as an old version
		return
	}
	if tb.op.Snapshots().inScheduledClone(v, dir, name, i) { // deleted snapshots do not go to the trash
		return
	}
	r.Siblings, r.ParentGen = dir.Entries, dir.Attr.Gen
	e := &TrashEntry{Parent: dir.Attr.Inode, Name: name, MtimeBefore: mtime, MtimeAfter: dir.Attr.Mtime, Removal: r}
	tb.op.UseVolumeOf(i)
	if a := tb.op.quota().quotaOf(i); a != nil {
		e.BytesLimit, e.InodesLimit = a.BytesLimit, a.InodesLimit
	}
	tb.addDeletion(i, e, i.Attr.Type == ashlar.TypeDir || i.Attr.Nlink == 1)
}

// AddObject adds the entry for an S3 object without a path, if the object was the last reference to its file.
func (tb TrashStore) AddObject(bucket ashlar.Inode, object string, i *Inode) {
	if i.Attr.Nlink == 0 && tb.op.ProtectionOf(i).Entries == 0 && tb.Admits(i) {
		tb.addDeletion(i, &TrashEntry{Parent: bucket, Name: object, IsKey: true, Removal: Removal{Replaced: tb.op.trashWork.replacing}}, true)
	}
}

// MarkReplaced records that the operation gives the names that it deletes from now on to other files.
func (tb TrashStore) MarkReplaced() { tb.op.trashWork.replacing = true }

// Admits reports whether the trash takes a name of an inode.
func (tb TrashStore) Admits(i *Inode) bool {
	_, ok := tb.admittingVolume(i)
	return ok
}

// admittingVolume is admits, and also returns the inode's volume.
func (tb TrashStore) admittingVolume(i *Inode) (*Volume, bool) {
	if tb.op.cache != nil || tb.Record(i.Volume).Retention == 0 {
		return nil, false
	}
	v, err := tb.op.Volume(i.Volume)
	if err != nil || !IsImageVolume(v) {
		return v, err == nil
	}
	_, marked := tb.op.Tx.Get(key.Xattr(i.Attr.Inode, wire.TrashImageXattr))
	return v, marked
}

func (tb TrashStore) addDeletion(i *Inode, e *TrashEntry, lastName bool) {
	e.Inode, e.UID, e.Time = i.Attr.Inode, tb.op.Cred.UID, tb.op.trashWork.now
	tb.addEntry(i.Volume, e)
	if lastName {
		tb.op.Tx.Set(key.Trashed(e.Inode), key.EncodeSize(&TrashMark{Entry: e.ID}, 16))
	}
}

// addEntry stores the newest entry of a trash, and starts its retention.
func (tb TrashStore) addEntry(v ashlar.VolumeID, e *TrashEntry) {
	t := tb.Record(v)
	t.Last++
	if t.Entries++; t.Entries == 1 {
		t.First = t.Last
	}
	e.ID, e.Clock = t.Last, tb.Clock()
	tb.op.Tx.Set(key.TrashEntry(v, e.ID), key.EncodeSize(e, 96+len(e.Name)))
}

// DropEntry deletes the record of an entry, and leaves its inode unchanged.
func (tb TrashStore) DropEntry(v ashlar.VolumeID, id uint64) {
	t := tb.Record(v)
	if t.Entries--; id == t.First {
		t.First++
	}
	tb.op.Tx.Delete(key.TrashEntry(v, id))
}

// RenewEntry starts the retention of an orphan's entry again. The entry gets a new number.
func (tb TrashStore) RenewEntry(v ashlar.VolumeID, e *TrashEntry) {
	tb.DropEntry(v, e.ID)
	tb.addEntry(v, e)
	key.Store(tb.op.Tx, key.Trashed(e.Inode), &TrashMark{Entry: e.ID})
}

// trashOrDestroy disposes of an inode that has no name and is not open.
func (tb TrashStore) trashOrDestroy(i *Inode) {
	ino := i.Attr.Inode
	m, ok := tb.Mark(ino)
	switch {
	case !ok:
		tb.op.Destroy(i)
		return
	case i.LayerChanging: // the size of a trashed file must not change
		key.StoreMark(tb.op.Tx, key.Orphan(ino))
		tb.op.Put(i)
		return
	}
	m.Closed, m.Writable = true, i.Attr.Type == ashlar.TypeFile && (!i.Attr.IsWriteOnce() || tb.op.ProtectionOf(i).Frozen)
	tb.op.Tx.Set(key.Trashed(ino), key.EncodeSize(&m, 16))
	tb.Record(i.Volume).Bytes += uint64(BytesOf(i))
	tb.op.pools().countTrashed(i, false)
	tb.op.SetProtection(i, Protection{})
	if i.Attr.Type == ashlar.TypeDir {
		tb.op.Summaries().EndSummarized(ino)
	}
	tb.op.countGone(i)
	i.Attr.Project = 0
	if m.Writable { // the size of a trashed file must not change
		i.Attr.Flags |= ashlar.WriteOnce
	}
	tb.op.Put(i)
}

// closeOrphan disposes of an orphan after its last close.
func (tb TrashStore) closeOrphan(i *Inode) {
	if m, ok := tb.Mark(i.Attr.Inode); ok {
		if e := tb.Entry(i.Volume, m.Entry); e != nil && tb.Clock()-e.Clock > reopenedAfter {
			tb.RenewEntry(i.Volume, e)
		}
	}
	tb.trashOrDestroy(i)
}

// unmarkTrashed takes an inode out of the trash, and leaves its entry. It reports whether the inode
// was trashed, and therefore counts in no usage. The caller writes or destroys the inode.
func (tb TrashStore) unmarkTrashed(i *Inode, m TrashMark) bool {
	tb.op.Tx.Delete(key.Trashed(i.Attr.Inode))
	if m.Closed {
		tb.Record(i.Volume).Bytes -= uint64(BytesOf(i))
		tb.op.pools().countTrashed(i, true)
	}
	if m.Writable {
		i.Attr.Flags &^= ashlar.WriteOnce
	}
	return m.Closed
}

// Remove removes the trash records of an inode. It reports whether the inode was trashed, and
// therefore counts in no usage. The caller writes or destroys the inode.
func (tb TrashStore) Remove(i *Inode) (wasThere bool) {
	m, ok := tb.Mark(i.Attr.Inode)
	if !ok {
		return false
	}
	tb.DropEntry(i.Volume, m.Entry)
	return tb.unmarkTrashed(i, m)
}

// RestoreQuota gives an empty directory its limits back, unless quotas would be nested too deeply.
func (o *Op) RestoreQuota(e *TrashEntry, dir *Inode) {
	if e.BytesLimit|e.InodesLimit == 0 {
		return
	}
	switch a, err := o.quota().newProject(dir); {
	case err == nil:
		a.BytesLimit, a.InodesLimit = e.BytesLimit, e.InodesLimit
	case ashlar.KindOf(err) == ashlar.Corrupt:
		o.Damage = err
	}
}

// LastEntry returns the entry for the last name of a deleted inode, or nil.
func (tb TrashStore) LastEntry(i *Inode) *TrashEntry {
	if m, ok := tb.Mark(i.Attr.Inode); ok {
		return tb.Entry(i.Volume, m.Entry)
	}
	return nil
}

// TakeOut removes an entry whose inode returns. An inode without a name then counts towards the quota of dir.
// The caller writes the inode.
func (tb TrashStore) TakeOut(e *TrashEntry, i, dir *Inode) {
	tb.op.UseVolumeOf(dir)
	tb.DropEntry(dir.Volume, e.ID)
	m, ok := tb.Mark(e.Inode)
	if !ok {
		tb.op.Summaries().DropSummary(i)
		return
	}
	if !tb.unmarkTrashed(i, m) {
		tb.op.Tx.Delete(key.Orphan(e.Inode))
		tb.op.countGone(i)
		if h := tb.op.ProtectionOf(i); h.Frozen {
			h.Frozen, i.Attr.Flags = false, i.Attr.Flags&^ashlar.WriteOnce
			tb.op.SetProtection(i, h)
		}
	}
	i.Attr.Project = dir.Attr.Project
	tb.op.Count(i, 1)
}

// Purge deletes an entry permanently. It returns the inode that it has destroyed with the entry, or nil.
func (tb TrashStore) Purge(v ashlar.VolumeID, e *TrashEntry) *Inode {
	tb.DropEntry(v, e.ID)
	m, ok := tb.Mark(e.Inode)
	if !ok || m.Entry != e.ID { // the file has other names, or a newer entry
		return nil
	}
	i := tb.op.InodeIfAny(e.Inode)
	if i == nil { // stored metadata can have a mark whose orphan a master without a trash has deleted
		tb.op.Tx.Delete(key.Trashed(e.Inode))
		return nil
	}
	if !tb.unmarkTrashed(i, m) { // the orphan is destroyed at its last close
		return nil
	}
	tb.op.Count(i, 1) // destroy subtracts it again
	tb.op.Destroy(i)
	return i
}
