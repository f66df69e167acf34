package namespace

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

// This file has the reads that a measurement of the used space needs.

// Images returns the files of all images.
func Images(tx key.Tx) (all []*ImageFiles, err error) {
	lo, hi := key.DocumentRange(imageDocuments)
	tx.Scan(lo, hi, func(k, v []byte) bool {
		var image *ImageFiles
		if image, err = decodeImage(k, v); image != nil {
			all = append(all, image)
		}
		return err == nil
	})
	return all, err
}

// IndexEntries returns the number of old versions and unmapped objects that refer to a file.
func IndexEntries(tx key.Tx, i *Inode) (uint32, error) {
	o := &op{tx: tx}
	entries := o.holdOf(i).Entries
	return entries, o.damage
}

// IndexedFile returns the bucket's root and the file in a record of the kind key.KindVersion or
// key.KindUnmapped. The file is 0 for a delete marker.
func IndexedFile(k, v []byte) (root, file ashlar.Inode, err error) {
	if key.KindOf(k) == key.KindUnmapped {
		var ino key.Number
		err = key.Decode(v, &ino)
		return key.Owner(k), ashlar.Inode(ino), err
	}
	var old oldVersion
	err = key.Decode(v, &old)
	return key.Owner(k), old.Inode, err
}

// SoleSnapshots maps each saved data version of a file to the only snapshot that has it, or to 0 if
// none or several have it. snapshots has the IDs of the volume's snapshots in ascending order.
func SoleSnapshots(tx key.Tx, file ashlar.Inode, snapshots []uint64) (_ map[ashlar.Inode]uint64, err error) {
	sole, holders := map[ashlar.Inode]uint64{}, map[ashlar.Inode]int{}
	lo, hi := key.SavedFrom(key.VersionedOf(key.Inode(file)), 0)
	tx.Scan(lo, hi, func(k, value []byte) bool {
		var s saved
		if err = decodeSaved(k, value, &s); err != nil {
			return false
		}
		_, id := key.SavedParts(k)
		n, _ := slices.BinarySearch(snapshots, id+1) // the value applies to the snapshots since the previous value
		if s.Data != 0 && n > 0 {
			if holders[s.Data] += n; holders[s.Data] == 1 {
				sole[s.Data] = snapshots[0]
			} else {
				sole[s.Data] = 0
			}
		}
		snapshots = snapshots[n:]
		return true
	})
	return sole, err
}
