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

// AddKey adds a key to d.Keys.
func (d *Discarded) AddKey(k []byte) {
	if d != nil {
		d.Keys = append(d.Keys, k)
	}
}

func (d *Discarded) addVolume(id ashlar.VolumeID, root ashlar.Inode) {
	if d != nil {
		d.Volume, d.Inodes = id, append(d.Inodes, root)
	}
}
