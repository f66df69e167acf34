package namespace

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// saved is the value that a versioned key had when a snapshot was taken. It also applies to the
// older snapshots that have no saved value in between.
type saved struct {
	Present bool // an inode without a name or an index entry counts as absent
	// NewDir marks a directory that is in no snapshot, so the changes of its entries are not saved.
	NewDir bool
	Data   ashlar.Inode // the data version of a file, or 0 if it had no data
	Value  []byte       // a file's layout is left out
}

// savedValueMax bounds saved.Value. The largest values are extended attributes.
const savedValueMax = ashlar.XattrValueMax + 64

func (s *saved) Fields(c *wire.Codec) {
	key.Version(c, 1)
	if wire.Bool(c, &s.Present); !s.Present {
		wire.Bool(c, &s.NewDir)
		return
	}
	wire.U64(c, &s.Data)
	wire.Blob(c, &s.Value, savedValueMax)
}

// SetKey writes a versioned key. All such writes must use SetKey or DeleteKey.
func (o *Op) SetKey(k, value []byte) {
	if o.Snapshots().beforeChange(k, value) {
		o.Tx.Set(k, value)
	}
}

// DeleteKey deletes a versioned key.
func (o *Op) DeleteKey(k []byte) {
	if o.Snapshots().beforeChange(k, nil) {
		o.Tx.Delete(k)
	}
}

// beforeChange saves the value of a key that is about to become value, or to be deleted if that is nil.
// It reports whether the change is allowed.
func (ss SnapshotStore) beforeChange(k, value []byte) bool {
	var err error
	switch {
	case key.InSnapshot(k):
		err = ashlar.E(ss.op.Name, ashlar.IO, "", errSnapshotReadOnly) // this kind takes the whole operation back
	case !ss.used():
	case key.KindOf(k) == key.KindInode:
		err = ss.saveInode(k, value)
	default:
		err = ss.saveEntry(k, value)
	}
	ss.op.Damage = cmp.Or(ss.op.Damage, err)
	return err == nil
}

// alreadySaved returns the value that the newest snapshot of a volume has saved for a key, if any.
func (ss SnapshotStore) alreadySaved(state *SnapshotState, v key.Versioned) (value []byte, ok bool) {
	value, ok = ss.op.Tx.Get(key.Saved(v, state.Epoch))
	for n := 0; !ok && n < len(state.Later); n++ {
		value, ok = ss.op.Tx.Get(key.Saved(v, state.Later[n]))
	}
	return value, ok
}

// needsSaving reports whether the change of a key is its first one since the newest snapshot. If
// the change deletes a key that the snapshot lacks too, the saved value is no longer needed.
func (ss SnapshotStore) needsSaving(volume ashlar.VolumeID, v key.Versioned, deleted bool) (bool, error) {
	state := ss.State(volume)
	if state.Epoch == 0 {
		return false, nil
	}
	value, ok := ss.alreadySaved(state, v)
	if !ok || !deleted || len(state.Later) > 0 {
		return !ok, nil
	}
	var s saved
	if err := key.Decode(value, &s); err != nil {
		return false, ashlar.E(ss.op.Name, ashlar.Corrupt, key.String(v.Key()), err)
	}
	if !s.Present {
		ss.dropSaved(volume, state.Epoch, v)
	}
	return false, nil
}

func (ss SnapshotStore) storeSaved(volume ashlar.VolumeID, snapshot uint64, v key.Versioned, s *saved) {
	ss.op.Tx.Set(key.Saved(v, snapshot), key.EncodeSize(s, 16+len(s.Value)))
	key.StoreMark(ss.op.Tx, key.SavedIndex(volume, snapshot, v))
}

func (ss SnapshotStore) dropSaved(volume ashlar.VolumeID, snapshot uint64, v key.Versioned) {
	ss.op.Tx.Delete(key.Saved(v, snapshot))
	ss.op.Tx.Delete(key.SavedIndex(volume, snapshot, v))
}

func (ss SnapshotStore) saveInode(k, value []byte) error {
	ino, v := key.Owner(k), key.VersionedOf(k)
	if ino == ss.op.snapshotCache.owner && value == nil {
		ss.op.snapshotCache.owner = 0
	}
	next, err := decodeInode(ino, value)
	if next != nil {
		err = ss.noteChange(next)
	}
	if err != nil {
		return err
	}
	if next != nil { // most changes need no look at the old record
		if needed, err := ss.needsSaving(next.Volume, v, false); !needed {
			return err
		}
	}
	old, err := LoadInode(ss.op.Tx, ino)
	if err != nil || old == nil && next == nil {
		return err
	}
	if next == nil {
		if needed, err := ss.needsSaving(old.Volume, v, true); !needed {
			return err
		}
	}
	var before, after *Inode
	if old != nil && ss.Contains(ss.State(old.Volume).Epoch, old) {
		before = old
	}
	if HasName(next) || next != nil && ss.KeepsBuckets(ss.State(next.Volume).Epoch) && ss.Contains(0, next) {
		after = next
	}
	switch {
	case SameInSnapshots(before, after):
		return nil
	case before != nil:
		return ss.saveNamed(old)
	}
	s := &saved{}
	if old == nil && next.Attr.Type == ashlar.TypeDir {
		volume, err := savedVolume(ss.op.Tx, ino)
		if s.NewDir = volume == 0; err != nil {
			return err
		}
	}
	ss.op.snapshotCache.owner = 0
	ss.storeSaved(next.Volume, ss.State(next.Volume).Epoch, v, s)
	return nil
}

// saveNamed saves the stored record of an inode for the newest snapshot.
func (ss SnapshotStore) saveNamed(old *Inode) error {
	state := ss.State(old.Volume)
	s := &saved{Present: true, Value: key.EncodeSize(state.snapshotRecord(old), 128)}
	if HasData(old) {
		var err error
		if s.Data, err = ss.addDataReference(old.Attr.Inode); err != nil {
			return err
		}
	}
	ss.storeSaved(old.Volume, state.Epoch, key.VersionedOf(key.Inode(old.Attr.Inode)), s)
	return nil
}

// LiveFlags are the flags that describe the live file only.
const LiveFlags = ashlar.Denied | ashlar.Held

// snapshotRecord returns a live inode without the fields that snapshots do not keep.
func (s *SnapshotState) snapshotRecord(live *Inode) *Inode {
	i := *live
	i.Object, i.LayerChanging = wire.Object{Gen: 1, Layout: ashlar.Layout{ChunkSize: live.Object.Layout.ChunkSize}}, false
	i.Attr.Project = 0
	i.Attr.Flags &^= LiveFlags
	if i.Attr.Type == ashlar.TypeFile {
		i.Attr.Flags &^= ashlar.WriteOnce
	}
	if i.Attr.Inode == s.Dir {
		i.Entries -= uint64(s.Entries)
		i.Attr.Nlink -= s.Subdirs
	}
	return &i
}

// SameInSnapshots reports whether two records of an inode look the same in a snapshot, apart from
// the access time. nil is an absent inode.
func SameInSnapshots(a, b *Inode) bool {
	if a == nil || b == nil {
		return a == b
	}
	var none SnapshotState
	x, y := none.snapshotRecord(a), none.snapshotRecord(b)
	x.Attr.Atime = y.Attr.Atime
	return HasData(a) == HasData(b) && bytes.Equal(key.EncodeSize(x, 128), key.EncodeSize(y, 128))
}

// savedVolume returns the volume of an inode that a snapshot has saved with a name, otherwise 0.
func savedVolume(tx key.Tx, ino ashlar.Inode) (volume ashlar.VolumeID, err error) {
	lo, hi := key.SavedFrom(key.VersionedOf(key.Inode(ino)), 0)
	tx.Scan(lo, hi, func(k, value []byte) bool {
		var s saved
		var i Inode
		if err = key.Decode(value, &s); err == nil && s.Present {
			err = key.Decode(s.Value, &i)
		}
		if volume = i.Volume; err != nil {
			err = ashlar.E("read metadata", ashlar.Corrupt, key.String(k), err)
		}
		return err == nil && volume == 0
	})
	return volume, err
}

// snapshotVolume returns the volume of an inode if a snapshot may contain the inode, otherwise 0.
func (ss SnapshotStore) snapshotVolume(ino ashlar.Inode) (ashlar.VolumeID, error) {
	i, err := LoadInode(ss.op.Tx, ino)
	switch {
	case err != nil:
		return 0, err
	case i != nil && ss.State(i.Volume).Epoch == 0:
		return 0, nil
	case i == nil || !ss.Contains(ss.State(i.Volume).Epoch, i):
		return savedVolume(ss.op.Tx, ino)
	case i.Attr.Type != ashlar.TypeDir:
		return i.Volume, nil
	}
	var s saved
	if value, ok := ss.alreadySaved(ss.State(i.Volume), key.VersionedOf(key.Inode(ino))); ok && key.Decode(value, &s) == nil && s.NewDir {
		return 0, nil
	}
	return i.Volume, nil
}

// saveEntry saves a dentry, a cookie, a link or an extended attribute.
func (ss SnapshotStore) saveEntry(k, value []byte) error {
	if c, ino := &ss.op.snapshotCache, key.Owner(k); c.owner != ino {
		volume, err := ss.snapshotVolume(ino)
		if err != nil {
			return err
		}
		c.owner, c.ownerVolume = ino, volume
	}
	if volume := ss.op.snapshotCache.ownerVolume; volume != 0 {
		return ss.saveValue(volume, k, value)
	}
	return nil
}

// saveValue saves a key other than an inode for the newest snapshot of a volume.
func (ss SnapshotStore) saveValue(volume ashlar.VolumeID, k, value []byte) error {
	v := key.VersionedOf(k)
	old, present := ss.op.Tx.Get(k)
	old = slices.Clone(old)
	if !present && value == nil || present && bytes.Equal(old, value) || LeadsToSnapshot(v.Kind(), old) || LeadsToSnapshot(v.Kind(), value) {
		return nil
	}
	needed, err := ss.needsSaving(volume, v, value == nil)
	if needed {
		ss.storeSaved(volume, ss.State(volume).Epoch, v, &saved{Present: present, Value: old})
	}
	return err
}

// LeadsToSnapshot reports whether a value is a snapshot's entry in /.snapshots. No snapshot contains those.
func LeadsToSnapshot(kind key.Kind, value []byte) bool {
	var d Dentry
	var l Listed
	switch {
	case len(value) == 0:
		return false
	case kind == key.KindDentry:
		return key.Decode(value, &d) == nil && wire.InSnapshot(d.Inode)
	case kind == key.KindCookie:
		return key.Decode(value, &l) == nil && wire.InSnapshot(l.Inode)
	}
	return false
}

// PassOn moves a saved value to the previous snapshot unless that has its own. It returns the bytes moved.
func (ss SnapshotStore) PassOn(volume ashlar.VolumeID, v key.Versioned, id, previous uint64) (int, error) {
	var s saved
	if _, err := key.Load(ss.op.Tx, key.Saved(v, id), &s); err != nil {
		return 0, err
	}
	s.Value = slices.Clone(s.Value)
	ss.dropSaved(volume, id, v)
	if _, own := ss.op.Tx.Get(key.Saved(v, previous)); previous != 0 && !own {
		ss.storeSaved(volume, previous, v, &s)
		return len(s.Value), nil
	}
	if s.Data != 0 {
		return 0, ss.dropDataReference(v.Owner(), s.Data)
	}
	return 0, nil
}

// SetBucketKey writes a protection record, an index entry or the copy of a bucket, or deletes it if value is nil.
func (o *Op) SetBucketKey(volume ashlar.VolumeID, k, value []byte) {
	if epoch := o.Snapshots().State(volume).Epoch; epoch != 0 && o.Snapshots().KeepsBuckets(epoch) {
		o.Damage = cmp.Or(o.Damage, o.Snapshots().saveValue(volume, k, value))
	}
	if value == nil {
		o.Tx.Delete(k)
	} else {
		o.Tx.Set(k, value)
	}
}
