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

const (
	// trashBytesMax bounds the bytes that the trash adds to one commit.
	trashBytesMax = 384 << 10
	// trashEntryBytes is an upper estimate of the records for one small file in a commit.
	trashEntryBytes = 1024
	// reopenedAfter is how long an orphan must stay open for its retention to begin again at its last close.
	reopenedAfter = int64(time.Minute)
)

// trashWork is the state of the trash during one operation.
type trashWork struct {
	// now is the leader's time of day. A journal replaces Env.Now with the time of its client.
	now int64

	// replacing says that the operation gives the names that it deletes to other files.
	replacing bool

	liveVolume ashlar.VolumeID // is known not to be deleted
	bytes      int             // that links and layouts have added to the commit

	volume      ashlar.VolumeID // of record, or 0
	record, was Trash
}

// trashOf returns the trash of a volume. settle writes it back.
func (o trashOp) trashOf(v ashlar.VolumeID) *Trash {
	w := &o.trashWork
	if w.volume != v {
		o.storeTrash()
		var t Trash
		o.loadTrashRecord(key.Trash(v), &t)
		w.volume, w.record, w.was = v, t, t
	}
	return &w.record
}

func (o trashOp) storeTrash() {
	if w := &o.trashWork; w.record != w.was {
		w.was = w.record
		o.tx.Set(key.Trash(w.volume), key.Encode(new(w.record)))
	}
}

// loadTrashRecord reads a record. A damaged record fails the operation in settle.
func (o trashOp) loadTrashRecord(k []byte, r key.Record) bool {
	ok, err := key.Load(o.tx, k, r)
	if err != nil {
		o.damage = err
	}
	return ok
}

func (o trashOp) markOf(ino ashlar.Inode) (m trashMark, ok bool) {
	ok = o.loadTrashRecord(key.Trashed(ino), &m)
	return m, ok
}

// entryOf returns an entry of a volume's trash, or nil.
func (o trashOp) entryOf(v ashlar.VolumeID, id uint64) *trashEntry {
	e := &trashEntry{id: id}
	if !o.loadTrashRecord(key.TrashEntry(v, id), e) {
		return nil
	}
	return e
}

func (o trashOp) trashClock() int64 {
	var clock key.Number
	o.loadTrashRecord(key.TrashClock(), &clock)
	return int64(clock)
}

// IsTrashed reports whether an inode is trashed.
func IsTrashed(tx key.Tx, ino ashlar.Inode) bool {
	m, _ := (&op{tx: tx}).trash().markOf(ino)
	return m.Closed
}

// inTrash reports whether an inode is trashed, or belongs to a volume in the trash.
func (o trashOp) inTrash(i *Inode) bool {
	if i.Attr.Nlink == 0 && IsTrashed(o.tx, i.Attr.Inode) {
		return true
	}
	if o.trashWork.liveVolume != i.Volume {
		if _, deleted := o.tx.Get(key.DeletedVolume(i.Volume)); deleted {
			return true
		}
		o.trashWork.liveVolume = i.Volume
	}
	return false
}

// variableBytes estimates the part of an inode's record that can be large.
func variableBytes(i *Inode) int {
	return len(i.Target) + len(i.Object.Layout.Segments)*(12+4*ashlar.StripeWidthMax)
}

// deleteName takes a name out of a directory, and puts it into the trash. The caller writes the directory.
func (o trashOp) deleteName(dir *Inode, name string, d Dentry, i *Inode, deleter uint32) {
	before := dir.Attr.Mtime
	o.dropName(dir, name, d)
	o.trashName(dir, name, i, before, removal{Deleter: deleter, Replaced: o.trashWork.replacing})
	o.unlink(i, dir.Attr.Inode, d.Cookie)
}

// trashName adds the entry for a name that unlink is about to take from an inode. mtime is the
// modification time that dir had with the name.
func (o trashOp) trashName(dir *Inode, name string, i *Inode, mtime int64, r removal) {
	v, ok := o.admittingVolume(i)
	if !ok || o.holdOf(i).Entries > 0 { // a bucket keeps the file as an old version
		return
	}
	if o.snapshots().inScheduledClone(v, dir, name, i) { // deleted snapshots do not go to the trash
		return
	}
	r.Siblings, r.ParentGen = dir.Entries, dir.Attr.Gen
	e := &trashEntry{Parent: dir.Attr.Inode, Name: name, MtimeBefore: mtime, MtimeAfter: dir.Attr.Mtime, removal: r}
	o.in(i)
	if a := o.quota().heads(i); a != nil {
		e.BytesLimit, e.InodesLimit = a.BytesLimit, a.InodesLimit
	}
	o.addDeletion(i, e, i.Attr.Type == ashlar.TypeDir || i.Attr.Nlink == 1)
}

// trashKey adds the entry for an object without a path, if the object was the last reference to its file.
func (b *bucketOp) trashKey(object string, i *Inode) {
	if i.Attr.Nlink == 0 && b.holdOf(i).Entries == 0 && b.trash().admits(i) {
		b.trash().addDeletion(i, &trashEntry{Parent: b.Root, Name: object, IsKey: true, removal: removal{Replaced: b.trashWork.replacing}}, true)
	}
}

// admits reports whether the trash takes a name of an inode.
func (o trashOp) admits(i *Inode) bool {
	_, ok := o.admittingVolume(i)
	return ok
}

// admittingVolume is admits, and also returns the inode's volume.
func (o trashOp) admittingVolume(i *Inode) (*Volume, bool) {
	if o.known != nil || o.trashOf(i.Volume).Retention == 0 {
		return nil, false
	}
	v, err := o.volumeOf(i)
	if err != nil || !isImageVolume(v) {
		return v, err == nil
	}
	_, marked := o.tx.Get(key.Xattr(i.Attr.Inode, wire.TrashImageXattr))
	return v, marked
}

func (o trashOp) addDeletion(i *Inode, e *trashEntry, lastName bool) {
	e.Inode, e.UID, e.Time = i.Attr.Inode, o.cred.UID, o.trashWork.now
	o.addEntry(i.Volume, e)
	if lastName {
		o.tx.Set(key.Trashed(e.Inode), key.EncodeSize(&trashMark{Entry: e.id}, 16))
	}
}

// addEntry stores the newest entry of a trash, and starts its retention.
func (o trashOp) addEntry(v ashlar.VolumeID, e *trashEntry) {
	t := o.trashOf(v)
	t.Last++
	if t.Entries++; t.Entries == 1 {
		t.First = t.Last
	}
	e.id, e.Clock = t.Last, o.trashClock()
	o.tx.Set(key.TrashEntry(v, e.id), key.EncodeSize(e, 96+len(e.Name)))
}

func (o trashOp) dropEntry(v ashlar.VolumeID, id uint64) {
	t := o.trashOf(v)
	if t.Entries--; id == t.First {
		t.First++
	}
	o.tx.Delete(key.TrashEntry(v, id))
}

// renewEntry starts the retention of an orphan's entry again. The entry gets a new number.
func (o trashOp) renewEntry(v ashlar.VolumeID, e *trashEntry) {
	o.dropEntry(v, e.id)
	o.addEntry(v, e)
	key.Store(o.tx, key.Trashed(e.Inode), &trashMark{Entry: e.id})
}

// trashOrDestroy disposes of an inode that has no name and is not open.
func (o trashOp) trashOrDestroy(i *Inode) {
	ino := i.Attr.Inode
	m, ok := o.markOf(ino)
	switch {
	case !ok:
		o.destroy(i)
		return
	case i.Cutting: // the size of a trashed file must not change
		key.StoreMark(o.tx, key.Orphan(ino))
		o.put(i)
		return
	}
	m.Closed, m.Writable = true, i.Attr.Type == ashlar.TypeFile && (!i.Attr.IsWriteOnce() || o.holdOf(i).Frozen)
	o.tx.Set(key.Trashed(ino), key.EncodeSize(&m, 16))
	o.trashOf(i.Volume).Bytes += uint64(bytesOf(i))
	o.pools().countTrashed(i, false)
	o.setHold(i, hold{})
	if i.Attr.Type == ashlar.TypeDir {
		o.summaries().endSummarized(ino)
	}
	o.countGone(i)
	i.Attr.Project = 0
	if m.Writable { // the size of a trashed file must not change
		i.Attr.Flags |= ashlar.WriteOnce
	}
	o.put(i)
}

// closeOrphan disposes of an orphan after its last close.
func (o trashOp) closeOrphan(i *Inode) {
	if m, ok := o.markOf(i.Attr.Inode); ok {
		if e := o.entryOf(i.Volume, m.Entry); e != nil && o.trashClock()-e.Clock > reopenedAfter {
			o.renewEntry(i.Volume, e)
		}
	}
	o.trashOrDestroy(i)
}

// unmarkTrashed takes an inode out of the trash, and leaves its entry. It reports whether the inode
// was trashed, and therefore counts in no usage. The caller writes or destroys the inode.
func (o trashOp) unmarkTrashed(i *Inode, m trashMark) bool {
	o.tx.Delete(key.Trashed(i.Attr.Inode))
	if m.Closed {
		o.trashOf(i.Volume).Bytes -= uint64(bytesOf(i))
		o.pools().countTrashed(i, true)
	}
	if m.Writable {
		i.Attr.Flags &^= ashlar.WriteOnce
	}
	return m.Closed
}

// leaveTrash removes the trash records of an inode. It reports whether the inode was trashed, and
// therefore counts in no usage. The caller writes or destroys the inode.
func (o trashOp) leaveTrash(i *Inode) (wasThere bool) {
	m, ok := o.markOf(i.Attr.Inode)
	if !ok {
		return false
	}
	o.dropEntry(i.Volume, m.Entry)
	return o.unmarkTrashed(i, m)
}

// setTrash evaluates wire.SetTrash.
func (o trashOp) setTrash(m *wire.SetTrash) (wire.Message, error) {
	o.name = "set trash retention"
	id, _, ok, err := o.volumeNamed(m.Volume)
	switch {
	case err != nil:
		return nil, err
	case !ok:
		return nil, o.fail(ashlar.NotExist, m.Volume)
	case m.Retention < 0:
		return nil, o.reject(ashlar.Invalid, "the retention is negative")
	}
	o.trashOf(id).Retention = m.Retention
	o.say(o.name).say(m.Volume).sayNumber(uint64(m.Retention))
	return &wire.Empty{}, nil
}

// dispatchTrash dispatches the operations on the trash.
func (o trashOp) dispatchTrash(body wire.Message) (reply wire.Message, handled bool, err error) {
	switch m := body.(type) {
	case *wire.SetTrash:
		reply, err = o.setTrash(m)
	case *wire.ListTrash:
		reply, err = o.listTrash(m)
	case *wire.ListRemovals:
		reply, err = o.listRemovals(&m.ListTrash)
	case *wire.ListTrashGaps:
		reply, err = o.listGaps(m)
	case *wire.RestoreTrash:
		reply, err = o.restoreTrash(m)
	case *wire.LeaveInTrash:
		reply, err = o.leaveInTrash(m)
	case *wire.EmptyTrash:
		reply, err = o.emptyTrash(m)
	case *wire.RestoreVolume:
		reply, err = o.restoreVolume(m)
	case *wire.EraseVolume:
		reply, err = o.eraseDeletedVolume(m)
	default:
		return nil, false, nil
	}
	return reply, true, err
}
