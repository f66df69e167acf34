package namespace

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

// xattrsAtOnce is how many bytes of extended attributes the deletion of an inode saves for snapshots. A
// journal deletes hundreds of inodes in one log entry.
const xattrsAtOnce = 256

// deleteXattrs deletes the extended attributes of a destroyed inode. If snapshots would have to save more
// than limit bytes, it leaves the rest to DeleteLeftXattrs. It returns the bytes deleted.
func (ss SnapshotStore) deleteXattrs(ino ashlar.Inode, limit int) (size int) {
	volume := ashlar.VolumeID(0)
	if ss.used() {
		var err error
		if volume, err = savedVolume(ss.op.Tx, ino); err != nil {
			ss.op.Damage = err
		}
	}
	var gone [][]byte
	lo, hi := key.Range64(key.KindXattr, ino)
	ss.op.Tx.Scan(lo, hi, func(k, v []byte) bool {
		if size += len(k) + len(v); volume != 0 && size > limit {
			return false
		}
		gone = append(gone, slices.Clone(k))
		return true
	})
	for _, k := range gone {
		ss.op.DeleteKey(k)
	}
	if volume != 0 && size > limit {
		key.StoreMark(ss.op.Tx, key.LeftXattrs(ino))
	}
	return size
}

// DeleteLeftXattrs deletes some extended attributes of destroyed inodes, and reports whether more may be left.
func DeleteLeftXattrs(tx key.Tx) (more bool, err error) {
	o := &Op{Tx: tx, Name: "delete extended attributes"}
	lo, hi := key.Range(key.VolumePartition, key.KindLeftXattrs)
	keys, size := ScanKeys(tx, lo, hi, scanPageMax), 0
	for n := 0; n < len(keys) && size < BatchBytes; n++ {
		tx.Delete(keys[n])
		size += o.Snapshots().deleteXattrs(key.Owner(keys[n]), BatchBytes-size)
	}
	return len(keys) > 0, o.Damage
}

// copySomeXattrs copies as many extended attributes as a batch can hold. Access control lists sort early.
func (ss SnapshotStore) copySomeXattrs(from, to *Inode) {
	lo, hi := key.Range64(key.KindXattr, from.Attr.Inode)
	size := 0
	for _, k := range ScanKeys(ss.op.Tx, lo, hi, XattrsMax+len(uncountedXattrs)) {
		value, _ := ss.op.Tx.Get(k)
		if size += len(k) + len(value); size > 2*BatchBytes {
			return
		}
		name := key.VersionedOf(k).Name()
		ss.op.SetKey(key.Xattr(to.Attr.Inode, name), slices.Clone(value))
		to.Xattrs++
		if to.Attr.Flags |= aclFlags[name]; name == capability {
			to.Attr.Flags |= ashlar.HasCapability
		}
	}
}
