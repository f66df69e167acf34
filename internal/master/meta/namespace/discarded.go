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
	// Path is set if the operation could bring back a file that another protocol has removed. It has the
	// directory entries that lead to the object, up to the first missing one, and the volume's rollback record.
	Path [][]byte
	// Pruned has the implicit directories that the operation removes, the deepest first.
	Pruned []PrunedDirectory
	// FormerBucket is the directory entry of a bucket that the operation deletes.
	FormerBucket []byte
}

// PrunedDirectory is a directory that was removed with its last object.
type PrunedDirectory struct {
	Inode ashlar.Inode
	Entry []byte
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

func (d *Discarded) creates(s *slot) {
	if d != nil {
		d.Object, d.Creates = ObjectName{s.dirs[0].Attr.Inode, s.key}, true
		d.setPath(s)
	}
}

// setPath must be called before fit adds directories to the slot.
func (d *Discarded) setPath(s *slot) {
	if d == nil {
		return
	}
	d.Path = append(d.Path[:0], key.Rollback(s.dirs[0].Volume)) // a rollback also removes objects that have no entry
	for n, dir := range s.dirs {
		name := s.name
		if n < len(s.names) {
			name = s.names[n]
		}
		d.Path = append(d.Path, key.Dentry(dir.Attr.Inode, name))
	}
}

func (d *Discarded) prunes(parent ashlar.Inode, name string, dir ashlar.Inode) {
	if d != nil {
		d.Pruned = append(d.Pruned, PrunedDirectory{dir, key.Dentry(parent, name)})
	}
}

func (d *Discarded) deletesBucket(parent ashlar.Inode, name string) {
	if d != nil {
		d.FormerBucket = key.Dentry(parent, name)
	}
}

func (d *Discarded) deletes(bucket ashlar.Inode, name string) {
	if d != nil {
		d.Object, d.Deletes = ObjectName{bucket, name}, true
	}
}

// OnPath reports whether a key can be in Discarded.Path.
func OnPath(k []byte) bool {
	kind := key.KindOf(k)
	return kind == key.KindDentry || kind == key.KindRollback
}

// Discardable reports whether a key can be in Discarded.Keys, or belongs to an inode.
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
