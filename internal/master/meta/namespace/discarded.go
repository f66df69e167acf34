package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

// Discarded collects the data that an operation deletes or supersedes, if its request does not name
// a file (wire.UsesPosition). The leader checks the operation's precondition against it (I-7).
// A nil *Discarded collects nothing.
type Discarded struct {
	Inodes []ashlar.Inode
	// Keys has the directory entries that lead to the inodes, and the records of uploads and parts.
	Keys [][]byte
	// Volume is set if a live volume is deleted. Inodes then has its root.
	Volume ashlar.VolumeID
}

// Discardable reports whether a key can be in a Discarded.
func Discardable(k []byte) bool {
	kind := key.KindOf(k)
	return kind == key.KindInode || kind == key.KindDentry || kind == key.KindUpload || kind == key.KindPart || kind == key.KindDeletedVolume
}

func (d *Discarded) addKey(k []byte) {
	if d != nil {
		d.Keys = append(d.Keys, k)
	}
}

func (d *Discarded) addVolume(id ashlar.VolumeID, root ashlar.Inode) {
	if d != nil {
		d.Volume, d.Inodes = id, append(d.Inodes, root)
	}
}

// addVersions ignores nil versions and delete markers.
func (d *Discarded) addVersions(s *slot, versions ...*version) {
	for _, v := range versions {
		if d == nil || v == nil || v.inode == nil {
			continue
		}
		d.Inodes = append(d.Inodes, v.inode.Attr.Inode)
		if v.at == atPath || v.at == inFolder {
			for n, name := range s.names { // renaming a directory gives the key an unchanged inode
				d.addKey(key.Dentry(s.dirs[n].Attr.Inode, name))
			}
		}
	}
}
