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
	// Object is the S3 object whose versions or uploads the operation changes. It need not exist.
	Object ObjectName
	// Creates reports that the operation could undo a deletion of Object. Deletes reports that it is one.
	Creates, Deletes bool
}

// ObjectName identifies an S3 object by its bucket's root directory and its key.
type ObjectName struct {
	Bucket ashlar.Inode
	Key    string
}

func (d *Discarded) changesUpload(bucket ashlar.Inode, name string) {
	if d != nil {
		d.Object = ObjectName{bucket, name}
	}
}

func (d *Discarded) creates(bucket ashlar.Inode, name string) {
	if d != nil {
		d.Object, d.Creates = ObjectName{bucket, name}, true
	}
}

func (d *Discarded) deletes(bucket ashlar.Inode, name string) {
	if d != nil {
		d.Object, d.Deletes = ObjectName{bucket, name}, true
	}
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

func (d *Discarded) addInode(ino ashlar.Inode) {
	if d != nil {
		d.Inodes = append(d.Inodes, ino)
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
