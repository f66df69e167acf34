package namespace

import (
	"bytes"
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
		if value, ok := tx.Get(v.Key()); ok && !leadsToSnapshot(v.Kind(), value) {
			s = saved{Present: true, Value: slices.Clone(value)}
		}
	}
	return s, !found, err
}

func decodeSaved(k, value []byte, s *saved) error {
	if err := key.Decode(value, s); err != nil {
		return ashlar.E("read metadata", ashlar.Corrupt, key.String(k), err)
	}
	s.Value = slices.Clone(s.Value)
	return nil
}

// pastInode is an inode as of a snapshot, with the numbers of the live volume.
type pastInode struct {
	*Inode // as snapshotRecord returns it; nil if the snapshot lacks the inode
	// data is its data version. It is the inode's own number for live data that has no version yet,
	// and 0 for no data.
	data ashlar.Inode
}

// named returns p if the inode is in the directory tree, and otherwise an absent inode.
func (p pastInode) named() pastInode {
	if !hasName(p.Inode) {
		return pastInode{}
	}
	return p
}

// inodeAt returns an inode as of a snapshot, or of the live volume for snapshot 0.
func (o snapshotOp) inodeAt(ino ashlar.Inode, snapshot uint64) (pastInode, error) {
	s, isLive, err := valueAt(o.tx, key.VersionedOf(key.Inode(ino)), snapshot)
	if err != nil || !s.Present {
		return pastInode{}, err
	}
	i, err := decodeInode(ino, s.Value)
	switch {
	case err != nil || isLive && !o.contains(snapshot, i) || !hasName(i) && !o.keepsBuckets(snapshot):
		return pastInode{}, err
	case !isLive:
		return pastInode{i, s.Data}, nil
	}
	p := pastInode{Inode: o.snapshotsOf(i.Volume).state.snapshotRecord(i)}
	if hasData(i) {
		if p.data, err = o.sharedData(ino); p.data == 0 {
			p.data = ino
		}
	}
	return p, err
}

// dataOwner returns the inode that has the layer of a past file: a holder, or the live file.
func (o snapshotOp) dataOwner(p pastInode) (*Inode, error) {
	i, err := loadInode(o.tx, p.data)
	if i == nil && err == nil {
		i, err = loadInode(o.tx, p.Attr.Inode)
	}
	if i == nil && err == nil {
		err = ashlar.E(o.name, ashlar.Corrupt, key.String(key.Retained(p.data)), nil)
	}
	return i, err
}

// volumeOfInode returns the volume of an inode that exists or that a snapshot has saved, otherwise 0.
func volumeOfInode(tx key.Tx, ino ashlar.Inode) (ashlar.VolumeID, error) {
	i, err := loadInode(tx, key.Live(ino))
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

// snapshotOf returns the ready snapshot that an inode number belongs to, or nil.
func (o snapshotOp) snapshotOf(ino ashlar.Inode) (*Snapshot, error) {
	volume, err := volumeOfInode(o.tx, ino)
	if err != nil {
		return nil, err
	}
	s := &Snapshot{Volume: volume}
	if ok, err := key.Load(o.tx, key.Snapshot(s.Volume, ashlar.PartitionOf(ino)), s); !ok || s.Phase != SnapshotReady {
		return nil, err
	}
	return s, nil
}

// GetInSnapshot is Tx.Get for a key of which key.InSnapshot is true.
func GetInSnapshot(tx key.Tx, k []byte) (value []byte, ok bool, err error) {
	o, ino := &op{tx: tx, name: "read snapshot"}, key.Live(key.Owner(k))
	s, err := o.snapshots().snapshotOf(key.Owner(k))
	if s == nil {
		return nil, false, err
	}
	if key.KindOf(k) == key.KindInode {
		i, err := o.snapshots().snapshotInode(s, ino)
		if i == nil {
			return nil, false, err
		}
		return key.EncodeSize(i, 160), true, o.damage
	}
	past, _, err := valueAt(tx, key.VersionedOf(key.WithOwner(k, ino)), s.ID)
	if err != nil || !past.Present {
		return nil, false, err
	}
	value, err = s.translate(key.KindOf(k), past.Value)
	return value, err == nil, err
}

// snapshotInode returns an inode as clients see it in a snapshot, or nil.
func (o snapshotOp) snapshotInode(s *Snapshot, ino ashlar.Inode) (*Inode, error) {
	p, err := o.inodeAt(ino, s.ID)
	if p.Inode == nil || err != nil {
		return nil, err
	}
	i := p.Inode
	if p.data != 0 {
		owner, err := o.dataOwner(p)
		if err != nil {
			return nil, err
		}
		i.Object, i.Cutting = owner.Object, owner.Cutting
	}
	i.Attr.Gen = uint32(s.ID) // a slot is reused, but a file handle is not
	named := hasName(i)
	if i.Attr.Type == ashlar.TypeFile && o.keepsBuckets(s.ID) {
		i.Attr.Nlink += o.holdAt(ino, s.ID).Entries
	}
	switch {
	case !named:
		i.Parent, i.Cookie = 0, 0
	case isVolumeRoot(i) && s.Session == 0:
		i.Parent, i.Cookie = o.snapshotsOf(s.Volume).state.Dir, s.Cookie
	case ino != key.Live(ashlar.Inode(s.ID)): // the snapshot's symbolic link is in the live /.snapshots
		i.Parent = s.inode(i.Parent)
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
	*ino = s.inode(*ino)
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
	o, owner := &op{tx: tx, name: "read snapshot"}, key.Owner(lo)
	s, err := o.snapshots().snapshotOf(owner)
	if s == nil {
		return err
	}
	from := key.WithOwner(lo, key.Live(owner))
	for size := scanPageMin; from != nil; size = min(2*size, scanPageMax) {
		var page map[string]saved
		if page, from, err = pageAt(tx, from, s.ID, size); err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(page)) {
			k := key.WithOwner([]byte(name), owner)
			if bytes.Compare(k, hi) >= 0 {
				return nil
			}
			value, err := s.translate(key.KindOf(k), page[name].Value)
			if err != nil || !fn(k, value) {
				return err
			}
		}
	}
	return nil
}

// pageAt returns the values that a snapshot has for the next keys of an inode and kind. It reads at most
// size live keys and size saved ones. next is the key to continue from, or nil at the end.
func pageAt(tx key.Tx, from []byte, snapshot uint64, size int) (page map[string]saved, next []byte, err error) {
	page = map[string]saved{}
	_, hi := key.Range64(key.KindOf(from), key.Owner(from))
	n := 0
	tx.Scan(from, hi, func(k, value []byte) bool {
		if n++; n > size {
			next = slices.Clone(k)
			return false
		}
		page[string(k)] = saved{Present: !leadsToSnapshot(key.KindOf(k), value), Value: slices.Clone(value)}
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
		page[string(k)], last = s, k
		return err == nil
	})
	maps.DeleteFunc(page, func(k string, s saved) bool { return !s.Present || next != nil && k >= string(next) })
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
