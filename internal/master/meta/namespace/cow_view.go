package namespace

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

// The keys of a snapshot's inodes are not stored. A Tx answers them with GetInSnapshot and
// ScanInSnapshot, so that all code that reads the namespace can read snapshots too.

// valueAt returns the value of a key as of a snapshot: the first one saved from that snapshot on, or else
// the live one. Snapshot 0 is the live volume. isLive tells which of the two the result is.
func valueAt(tx key.Tx, v key.Versioned, snapshot uint64) (s saved, isLive bool, err error) {
	found := false
	if snapshot != 0 {
		lo, hi := key.SavedFrom(v, snapshot)
		tx.Scan(lo, hi, func(k, value []byte) bool {
			found, err = true, decodeSaved(k, value, &s)
			return false
		})
	}
	if !found {
		if value, ok := tx.Get(v.Key()); ok && !LeadsToSnapshot(v.Kind(), value) {
			s = saved{Present: true, Value: slices.Clone(value)}
		}
	}
	return s, !found, err
}

// ValueAt returns the value of a key as of a snapshot, or of the live volume for 0. It returns nil for an absent key.
func (ss SnapshotStore) ValueAt(v key.Versioned, snapshot uint64) ([]byte, error) {
	s, _, err := valueAt(ss.op.Tx, v, snapshot)
	return s.Value, err
}

func decodeSaved(k, value []byte, s *saved) error {
	if err := key.Decode(value, s); err != nil {
		return ashlar.E("read metadata", ashlar.Corrupt, key.String(k), err)
	}
	s.Value = slices.Clone(s.Value)
	return nil
}

// PastInode is an inode as of a snapshot, with the numbers of the live volume.
type PastInode struct {
	*Inode // as snapshotRecord returns it; nil if the snapshot lacks the inode
	// Data is its data version. It is the inode's own number for live data that has no version yet,
	// and 0 for no data.
	Data ashlar.Inode
}

// Named returns p if the inode is in the directory tree, and otherwise an absent inode.
func (p PastInode) Named() PastInode {
	if !HasName(p.Inode) {
		return PastInode{}
	}
	return p
}

// InodeAt returns an inode as of a snapshot, or of the live volume for snapshot 0.
func (ss SnapshotStore) InodeAt(ino ashlar.Inode, snapshot uint64) (PastInode, error) {
	s, isLive, err := valueAt(ss.op.Tx, key.VersionedOf(key.Inode(ino)), snapshot)
	if err != nil || !s.Present {
		return PastInode{}, err
	}
	i, err := decodeInode(ino, s.Value)
	switch {
	case err != nil || isLive && !ss.Contains(snapshot, i) || !HasName(i) && !ss.KeepsBuckets(snapshot):
		return PastInode{}, err
	case !isLive:
		return PastInode{i, s.Data}, nil
	}
	p := PastInode{Inode: ss.State(i.Volume).snapshotRecord(i)}
	if HasData(i) {
		p.Data, err = ss.DataVersion(ino)
	}
	return p, err
}

// DataVersion returns the PastInode.Data of a live file with data.
func (ss SnapshotStore) DataVersion(ino ashlar.Inode) (ashlar.Inode, error) {
	data, err := ss.sharedData(ino)
	return cmp.Or(data, ino), err
}

// dataOwner returns the inode that has the layer of a past file: a holder, or the live file.
func (ss SnapshotStore) dataOwner(p PastInode) (*Inode, error) {
	i, err := LoadInode(ss.op.Tx, p.Data)
	if i == nil && err == nil {
		i, err = LoadInode(ss.op.Tx, p.Attr.Inode)
	}
	if i == nil && err == nil {
		err = ashlar.E(ss.op.Name, ashlar.Corrupt, key.String(key.Retained(p.Data)), nil)
	}
	return i, err
}

// volumeOfInode returns the volume of an inode that exists or that a snapshot has saved, otherwise 0.
func volumeOfInode(tx key.Tx, ino ashlar.Inode) (ashlar.VolumeID, error) {
	i, err := LoadInode(tx, key.Live(ino))
	switch {
	case err != nil:
		return 0, err
	case i != nil:
		return i.Volume, nil
	}
	return savedVolume(tx, key.Live(ino))
}

// VolumeOfInode returns the volume of an inode, also in a snapshot that is being deleted. It returns 0 if
// the inode is unknown or its record is damaged.
func VolumeOfInode(tx key.Tx, ino ashlar.Inode) ashlar.VolumeID {
	volume, _ := volumeOfInode(tx, ino) // every operation on the inode reports the damage
	return volume
}

// SnapshotOf returns the ready snapshot that an inode number belongs to, or nil.
func (ss SnapshotStore) SnapshotOf(ino ashlar.Inode) (*Snapshot, error) {
	volume, err := volumeOfInode(ss.op.Tx, ino)
	if err != nil {
		return nil, err
	}
	s := &Snapshot{Volume: volume}
	if ok, err := key.Load(ss.op.Tx, key.Snapshot(s.Volume, ashlar.PartitionOf(ino)), s); !ok || s.Phase != SnapshotReady {
		return nil, err
	}
	return s, nil
}

// GetInSnapshot is Tx.Get for a key of which key.InSnapshot is true.
func GetInSnapshot(tx key.Tx, k []byte) (value []byte, ok bool, err error) {
	o, ino := &Op{Tx: tx, Name: "read snapshot"}, key.Live(key.Owner(k))
	s, err := o.Snapshots().SnapshotOf(key.Owner(k))
	if s == nil {
		return nil, false, err
	}
	if key.KindOf(k) == key.KindInode {
		i, err := o.Snapshots().snapshotInode(s, ino)
		if i == nil {
			return nil, false, err
		}
		return key.EncodeSize(i, 160), true, o.Damage
	}
	past, _, err := valueAt(tx, key.VersionedOf(key.WithOwner(k, ino)), s.ID)
	if err != nil || !past.Present {
		return nil, false, err
	}
	value, err = s.translate(key.KindOf(k), past.Value)
	return value, err == nil, err
}

// snapshotInode returns an inode as clients see it in a snapshot, or nil.
func (ss SnapshotStore) snapshotInode(s *Snapshot, ino ashlar.Inode) (*Inode, error) {
	p, err := ss.InodeAt(ino, s.ID)
	if p.Inode == nil || err != nil {
		return nil, err
	}
	i := p.Inode
	if p.Data != 0 {
		owner, err := ss.dataOwner(p)
		if err != nil {
			return nil, err
		}
		i.Object, i.LayerChanging = owner.Object, owner.LayerChanging
	}
	i.Attr.Gen = uint32(s.ID) // a slot is reused, but a file handle is not
	named := HasName(i)
	if i.Attr.Type == ashlar.TypeFile && ss.KeepsBuckets(s.ID) {
		i.Attr.Nlink += ss.ProtectionAt(ino, s.ID).Entries
	}
	switch {
	case !named:
		i.Parent, i.Cookie = 0, 0
	case IsVolumeRoot(i) && s.Session == 0:
		i.Parent, i.Cookie = ss.State(s.Volume).Dir, s.Cookie
	case ino != key.Live(ashlar.Inode(s.ID)): // the snapshot's symbolic link is in the live /.snapshots
		i.Parent = s.number(i.Parent)
	}
	return i, nil
}

// translate returns the value of a dentry or a cookie with the inode number that it has in the snapshot.
func (s *Snapshot) translate(kind key.Kind, value []byte) ([]byte, error) {
	var r key.Record
	var ino *ashlar.Inode
	switch kind {
	case key.KindDentry:
		d := new(Dentry)
		r, ino = d, &d.Inode
	case key.KindCookie:
		l := new(Listed)
		r, ino = l, &l.Inode
	default:
		return value, nil
	}
	if err := key.Decode(value, r); err != nil {
		return nil, ashlar.E("read snapshot", ashlar.Corrupt, "", err)
	}
	*ino = s.number(*ino)
	return key.EncodeSize(r, len(value)), nil
}

// The number of keys that a scan reads at a time doubles between these bounds.
const (
	scanPageMin = 16
	scanPageMax = 1024
)

// ScanInSnapshot is Tx.Scan for a lower bound of which key.InSnapshot is true. It covers the keys of
// one inode and kind.
func ScanInSnapshot(tx key.Tx, lo, hi []byte, fn func(k, v []byte) bool) error {
	o, owner := &Op{Tx: tx, Name: "read snapshot"}, key.Owner(lo)
	s, err := o.Snapshots().SnapshotOf(owner)
	if s == nil {
		return err
	}
	from := key.WithOwner(lo, key.Live(owner))
	for size := scanPageMin; from != nil; size = min(2*size, scanPageMax) {
		var page map[string][]byte
		if page, from, err = PageAt(tx, from, s.ID, size); err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(page)) {
			k := key.WithOwner([]byte(name), owner)
			if bytes.Compare(k, hi) >= 0 {
				return nil
			}
			value, err := s.translate(key.KindOf(k), page[name])
			if err != nil || !fn(k, value) {
				return err
			}
		}
	}
	return nil
}

// PageAt returns the values that a snapshot has for the next keys of an inode and kind. It reads at most
// size live keys and size saved ones. next is the key to continue from, or nil at the end.
func PageAt(tx key.Tx, from []byte, snapshot uint64, size int) (page map[string][]byte, next []byte, err error) {
	page = map[string][]byte{} // nil for an absent key
	_, hi := key.Range64(key.KindOf(from), key.Owner(from))
	n := 0
	tx.Scan(from, hi, func(k, value []byte) bool {
		if n++; n > size {
			next = slices.Clone(k)
			return false
		}
		if !LeadsToSnapshot(key.KindOf(k), value) {
			page[string(k)] = slices.Clone(value)
		}
		return true
	})
	var last []byte // the key whose saved value was taken last
	lo, hi := key.SavedOnward(key.VersionedOf(from))
	n = 0
	tx.Scan(lo, hi, func(savedKey, value []byte) bool {
		v, id := key.SavedParts(savedKey)
		k := v.Key()
		if next != nil && bytes.Compare(k, next) >= 0 {
			return false
		}
		if id < snapshot || bytes.Equal(k, last) || bytes.Compare(k, from) < 0 {
			return true
		}
		if n++; n > size {
			next = k
			return false
		}
		var s saved
		err = decodeSaved(savedKey, value, &s)
		page[string(k)], last = s.Value, k
		return err == nil
	})
	maps.DeleteFunc(page, func(k string, value []byte) bool { return value == nil || next != nil && k >= string(next) })
	return page, next, err
}

// snapshotReader is the result of WithSnapshots.
type snapshotReader struct {
	key.Tx
	fail func(error)
}

// WithSnapshots returns a Tx that can also read the keys of snapshots. It reports damaged records to fail.
func WithSnapshots(tx key.Tx, fail func(error)) key.Tx { return snapshotReader{tx, fail} }

func (r snapshotReader) Get(k []byte) ([]byte, bool) {
	if !key.InSnapshot(k) {
		return r.Tx.Get(k)
	}
	value, ok, err := GetInSnapshot(r.Tx, k)
	if err != nil {
		r.fail(err)
	}
	return value, ok
}

func (r snapshotReader) Scan(lo, hi []byte, fn func(k, v []byte) bool) {
	if !key.InSnapshot(lo) {
		r.Tx.Scan(lo, hi, fn)
	} else if err := ScanInSnapshot(r.Tx, lo, hi, fn); err != nil {
		r.fail(err)
	}
}

// SameContent reports whether two states of a file have the same bytes. An ETag does not prove this, because
// a restore can give it to other bytes.
func SameContent(a, b PastInode) bool {
	return a.Inode != nil && b.Inode != nil && a.Attr.Size == b.Attr.Size && (a.Attr.Version == b.Attr.Version || a.Data == b.Data)
}

// KeepsBuckets reports whether a snapshot has the buckets of its volume. Snapshot 0 is the live volume.
func (ss SnapshotStore) KeepsBuckets(snapshot uint64) bool {
	if snapshot == 0 {
		return true
	}
	first, ok, err := key.LoadNumber(ss.op.Tx, key.BucketSnapshots())
	ss.op.Damage = cmp.Or(ss.op.Damage, err)
	return ok && snapshot >= first
}

// LoadAt reads a record as of a snapshot. A damaged record fails the operation.
func (ss SnapshotStore) LoadAt(k []byte, snapshot uint64, r key.Record) bool {
	s, _, err := valueAt(ss.op.Tx, key.VersionedOf(k), snapshot)
	if err == nil && s.Present {
		if err = key.Decode(s.Value, r); err != nil {
			err = ashlar.E("read metadata", ashlar.Corrupt, key.String(k), err)
		}
	}
	ss.op.Damage = cmp.Or(ss.op.Damage, err)
	return err == nil && s.Present
}

// ProtectionAt returns the protection record of an inode as of a snapshot, or the zero value.
func (ss SnapshotStore) ProtectionAt(ino ashlar.Inode, snapshot uint64) (h Protection) {
	ss.LoadAt(key.Protection(ino), snapshot, &h)
	return h
}

// Contains reports whether a snapshot, or the live volume for 0, has a name or an index entry for a stored inode.
// The inode must not have been saved for the snapshot.
func (ss SnapshotStore) Contains(snapshot uint64, i *Inode) bool {
	return HasName(i) || i != nil && i.Attr.Flags&ashlar.Held != 0 && ss.KeepsBuckets(snapshot) && ss.ProtectionAt(i.Attr.Inode, snapshot).Entries > 0
}
