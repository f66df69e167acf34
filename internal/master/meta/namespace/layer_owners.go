package namespace

import (
	"cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

// This file finds the files that use a layer.

// LayerOwners returns the files that show the data of a layer. No index leads from a layer outside a
// stack to its file, so it tries the hints. An empty result proves nothing: see [SearchOwners].
func LayerOwners(tx key.Tx, id ashlar.LayerID, hints ...ashlar.Inode) (owners []ashlar.Inode, err error) {
	for queue := []ashlar.LayerID{id}; len(queue) > 0; queue = queue[1:] {
		var l Layer
		if _, err := key.Load(tx, key.Layer(queue[0]), &l); err != nil {
			return nil, err
		}
		if queue = append(queue, l.Children...); l.Inode != 0 {
			owners = append(owners, l.Inode)
		}
	}
	if len(owners) > 0 {
		return owners, nil
	}
	// The number of a file's first layer follows the number of its inode.
	for _, ino := range append([]ashlar.Inode{ashlar.Inode(id - 1)}, hints...) {
		var i Inode
		if ok, err := key.Load(tx, key.Inode(ino), &i); err != nil {
			return nil, err
		} else if ok && i.Object.Layer == id {
			return []ashlar.Inode{ino}, nil
		}
	}
	return nil, nil
}

// SearchOwners reads all inodes, and returns for each of some layers a file that shows its data, or 0.
// It ends early if interrupted returns an error.
func SearchOwners(tx key.Tx, layers []ashlar.LayerID, interrupted func() error) (_ map[ashlar.LayerID]ashlar.Inode, err error) {
	found := map[ashlar.LayerID]ashlar.Inode{}
	for _, id := range layers {
		owners, err := LayerOwners(tx, id)
		if err != nil {
			return nil, err
		}
		found[id] = cmp.Or(owners...)
	}
	lo, hi := key.Range(key.VolumePartition, key.KindInode)
	tx.Scan(lo, hi, func(k, v []byte) bool {
		var i Inode
		if err = key.Decode(v, &i); err != nil {
			err = ashlar.E("read metadata", ashlar.Corrupt, key.String(k), err)
			return false
		}
		if _, wanted := found[i.Object.Layer]; wanted {
			found[i.Object.Layer] = ashlar.Inode(key.Tail64(k, 0))
		}
		err = interrupted()
		return err == nil
	})
	return found, err
}
