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

// set writes a versioned key. All such writes must use set or unset.
func (o *op) set(k, value []byte) {
	if o.snapshots().beforeChange(k, value) {
		o.tx.Set(k, value)
	}
}

// unset deletes a versioned key.
func (o *op) unset(k []byte) {
	if o.snapshots().beforeChange(k, nil) {
		o.tx.Delete(k)
	}
}

// beforeChange saves the value of a key that is about to become value, or to be deleted if that is nil.
// It reports whether the change is allowed.
func (o snapshotOp) beforeChange(k, value []byte) bool {
	var err error
	switch {
	case key.InSnapshot(k):
		err = ashlar.E(o.name, ashlar.IO, "", errSnapshotReadOnly) // this kind takes the whole operation back
	case !o.snapshotsUsed():
	case key.KindOf(k) == key.KindInode:
		err = o.saveInode(k, value)
	default:
		err = o.saveEntry(k, value)
	}
	o.damage = cmp.Or(o.damage, err)
	return err == nil
}

// alreadySaved returns the value that the newest snapshot of a volume has saved for a key, if any.
func (o snapshotOp) alreadySaved(state *snapshotState, v key.Versioned) (value []byte, ok bool) {
	value, ok = o.tx.Get(key.Saved(v, state.Epoch))
	for n := 0; !ok && n < len(state.Later); n++ {
		value, ok = o.tx.Get(key.Saved(v, state.Later[n]))
	}
	return value, ok
}

// needsSaving reports whether the change of a key is its first one since the newest snapshot. If
// the change deletes a key that the snapshot lacks too, the saved value is no longer needed.
func (o snapshotOp) needsSaving(volume ashlar.VolumeID, v key.Versioned, deleted bool) (bool, error) {
	state := &o.snapshotsOf(volume).state
	if state.Epoch == 0 {
		return false, nil
	}
	value, ok := o.alreadySaved(state, v)
	if !ok || !deleted || len(state.Later) > 0 {
		return !ok, nil
	}
	var s saved
	if err := key.Decode(value, &s); err != nil {
		return false, ashlar.E(o.name, ashlar.Corrupt, key.String(v.Key()), err)
	}
	if !s.Present {
		o.dropSaved(volume, state.Epoch, v)
	}
	return false, nil
}

func (o snapshotOp) storeSaved(volume ashlar.VolumeID, snapshot uint64, v key.Versioned, s *saved) {
	o.tx.Set(key.Saved(v, snapshot), key.EncodeSize(s, 16+len(s.Value)))
	key.StoreMark(o.tx, key.SavedIndex(volume, snapshot, v))
}

func (o snapshotOp) dropSaved(volume ashlar.VolumeID, snapshot uint64, v key.Versioned) {
	o.tx.Delete(key.Saved(v, snapshot))
	o.tx.Delete(key.SavedIndex(volume, snapshot, v))
}

// decodeInode decodes the record of an inode. It returns nil for an absent one.
func decodeInode(ino ashlar.Inode, value []byte) (*Inode, error) {
	if value == nil {
		return nil, nil
	}
	i := new(Inode)
	if err := key.Decode(value, i); err != nil {
		return nil, ashlar.E("read metadata", ashlar.Corrupt, key.String(key.Inode(ino)), err)
	}
	i.Attr.Inode, i.stored = ino, i.Attr.Version
	return i, nil
}

// loadInode reads the record of an inode, or returns nil.
func loadInode(tx key.Tx, ino ashlar.Inode) (*Inode, error) {
	if value, ok := tx.Get(key.Inode(ino)); ok {
		return decodeInode(ino, value)
	}
	return nil, nil
}

// hasName reports whether an inode exists and is in the directory tree.
func hasName(i *Inode) bool { return i != nil && i.Attr.Nlink > 0 }

func (o snapshotOp) saveInode(k, value []byte) error {
	ino, v := key.Owner(k), key.VersionedOf(k)
	if ino == o.snapshotCache.owner && value == nil {
		o.snapshotCache.owner = 0
	}
	next, err := decodeInode(ino, value)
	if next != nil {
		err = o.noteChange(next)
	}
	if err != nil {
		return err
	}
	if next != nil { // most changes need no look at the old record
		if needed, err := o.needsSaving(next.Volume, v, false); !needed {
			return err
		}
	}
	old, err := loadInode(o.tx, ino)
	if err != nil || old == nil && next == nil {
		return err
	}
	if next == nil {
		if needed, err := o.needsSaving(old.Volume, v, true); !needed {
			return err
		}
	}
	var before, after *Inode
	if old != nil && o.contains(o.snapshotsOf(old.Volume).state.Epoch, old) {
		before = old
	}
	if hasName(next) || next != nil && o.keepsBuckets(o.snapshotsOf(next.Volume).state.Epoch) && o.contains(0, next) {
		after = next
	}
	switch {
	case sameInSnapshots(before, after):
		return nil
	case before != nil:
		return o.saveNamed(old)
	}
	s := &saved{}
	if old == nil && next.Attr.Type == ashlar.TypeDir {
		volume, err := savedVolume(o.tx, ino)
		if s.NewDir = volume == 0; err != nil {
			return err
		}
	}
	o.snapshotCache.owner = 0
	o.storeSaved(next.Volume, o.snapshotsOf(next.Volume).state.Epoch, v, s)
	return nil
}

// saveNamed saves the stored record of an inode for the newest snapshot.
func (o snapshotOp) saveNamed(old *Inode) error {
	state := &o.snapshotsOf(old.Volume).state
	s := &saved{Present: true, Value: key.EncodeSize(state.snapshotRecord(old), 128)}
	if hasData(old) {
		var err error
		if s.Data, err = o.addDataReference(old.Attr.Inode); err != nil {
			return err
		}
	}
	o.storeSaved(old.Volume, state.Epoch, key.VersionedOf(key.Inode(old.Attr.Inode)), s)
	return nil
}

// liveFlags are the flags that describe the live file only.
const liveFlags = ashlar.Denied | ashlar.Held

// snapshotRecord returns a live inode without the fields that snapshots do not keep.
func (s *snapshotState) snapshotRecord(live *Inode) *Inode {
	i := *live
	i.Object, i.Cutting = wire.Object{Gen: 1, Layout: ashlar.Layout{ChunkSize: live.Object.Layout.ChunkSize}}, false
	i.Attr.Project = 0
	i.Attr.Flags &^= liveFlags
	if i.Attr.Type == ashlar.TypeFile {
		i.Attr.Flags &^= ashlar.WriteOnce
	}
	if i.Attr.Inode == s.Dir {
		i.Entries -= uint64(s.Entries)
		i.Attr.Nlink -= s.Subdirs
	}
	return &i
}

// sameInSnapshots reports whether two records of an inode look the same in a snapshot, apart from
// the access time. nil is an absent inode.
func sameInSnapshots(a, b *Inode) bool {
	if a == nil || b == nil {
		return a == b
	}
	var none snapshotState
	x, y := none.snapshotRecord(a), none.snapshotRecord(b)
	x.Attr.Atime = y.Attr.Atime
	return hasData(a) == hasData(b) && bytes.Equal(key.EncodeSize(x, 128), key.EncodeSize(y, 128))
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
func (o snapshotOp) snapshotVolume(ino ashlar.Inode) (ashlar.VolumeID, error) {
	i, err := loadInode(o.tx, ino)
	switch {
	case err != nil:
		return 0, err
	case i != nil && o.snapshotsOf(i.Volume).state.Epoch == 0:
		return 0, nil
	case i == nil || !o.contains(o.snapshotsOf(i.Volume).state.Epoch, i):
		return savedVolume(o.tx, ino)
	case i.Attr.Type != ashlar.TypeDir:
		return i.Volume, nil
	}
	var s saved
	if value, ok := o.alreadySaved(&o.snapshotsOf(i.Volume).state, key.VersionedOf(key.Inode(ino))); ok && key.Decode(value, &s) == nil && s.NewDir {
		return 0, nil
	}
	return i.Volume, nil
}

// saveEntry saves a dentry, a cookie, a link or an extended attribute.
func (o snapshotOp) saveEntry(k, value []byte) error {
	if c, ino := &o.snapshotCache, key.Owner(k); c.owner != ino {
		volume, err := o.snapshotVolume(ino)
		if err != nil {
			return err
		}
		c.owner, c.ownerVolume = ino, volume
	}
	if volume := o.snapshotCache.ownerVolume; volume != 0 {
		return o.saveValue(volume, k, value)
	}
	return nil
}

// saveValue saves a key other than an inode for the newest snapshot of a volume.
func (o snapshotOp) saveValue(volume ashlar.VolumeID, k, value []byte) error {
	v := key.VersionedOf(k)
	old, present := o.tx.Get(k)
	old = slices.Clone(old)
	if !present && value == nil || present && bytes.Equal(old, value) || leadsToSnapshot(v.Kind(), old) || leadsToSnapshot(v.Kind(), value) {
		return nil
	}
	needed, err := o.needsSaving(volume, v, value == nil)
	if needed {
		o.storeSaved(volume, o.snapshotsOf(volume).state.Epoch, v, &saved{Present: present, Value: old})
	}
	return err
}

// leadsToSnapshot reports whether a value is a snapshot's entry in /.snapshots. No snapshot contains those.
func leadsToSnapshot(kind key.Kind, value []byte) bool {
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
